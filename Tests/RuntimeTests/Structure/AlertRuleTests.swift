import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import RuntimeTestSupport

/// What `promtool` cannot check: that the rules fit the metrics and the runbooks. A rule with a wrong name never fires.
@Suite("The alert rules for Prometheus")
struct AlertRuleTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized

    private let rules: String
    private let runbooks: String

    init() throws {
        func read(_ path: String) throws -> String {
            try String(contentsOf: Self.root.appendingPathComponent(path), encoding: .utf8)
        }
        (rules, runbooks) = (try read("packaging/prometheus/alerts.yml"), try read("docs/operations/runbooks.md"))
    }

    @Test("every metric that a rule names is exported, with the labels that the rule selects")
    func metrics() async throws {
        let response = await HTTPAPI(node: FakeNode()).respond(to: HTTPRequest("GET", "/metrics"))
        let samples = String(decoding: response.body, as: UTF8.self).split(separator: "\n")
        let selectors = rules.matches(of: /(flotilla_\w+)(\{[^}]*\})?/)
        #expect(selectors.count > 10)
        for selector in selectors {
            let sample = try #require(
                samples.first { $0.prefix { $0 != "{" && $0 != " " } == selector.1 }, "\(selector.1) is not exported")
            for label in (selector.2 ?? "").matches(of: /(\w+)[=!~]+"/) {
                #expect(sample.contains("\(label.1)=\""), "\(selector.0)")
            }
        }
    }

    @Test("rules select only codes that exist, and the catch-all rule leaves out exactly those with a rule")
    func codes() {
        let own = Set(rules.matches(of: /code="(\w+)"/).map { String($0.1) })
        let excluded = rules.matches(of: /code!~"([^"]+)"/).flatMap { $0.1.split(separator: "|").map(String.init) }
        #expect(!own.isEmpty && own.isSubset(of: FleetProblem.Code.allCases.map(\.rawValue)))
        #expect(own == Set(excluded))
    }

    @Test("every rule and every problem code names a runbook entry that exists")
    func runbookEntries() {
        let entries = runbooks.split(separator: "\n").filter { $0.hasPrefix("## ") }.map {
            "docs/operations/runbooks.md#" + $0.dropFirst(3).lowercased().replacing(" ", with: "-")
        }
        let named = rules.matches(of: /runbook: (\S+)/).map { String($0.1) }
        #expect(named.count == rules.ranges(of: "- alert: ").count)
        #expect(Set(named + FleetProblem.Code.allCases.map(\.runbook)).subtracting(entries).isEmpty)
        for code in FleetProblem.Code.allCases { #expect(runbooks.contains("| `\(code.rawValue)` |"), "\(code)") }
    }
}
