import FlotillaAPI
import FlotillaFleet
import FlotillaIO
import Foundation
import Testing

@testable import FlotillaCommands
@testable import FlotillaValues

/// The pages of docs/reference that are derived from the code. `make reference` writes them.
@Suite("Generated reference pages")
struct ReferenceTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized
    /// Everything below this line of a page is generated.
    private static let marker = "<!-- Generated from the code by `make reference`. Do not edit below this line. -->\n"

    /// The Swift files of Sources/Runtime by path, in the order of their paths.
    private static let sources: [(path: String, text: String)] = {
        let folder = root.appendingPathComponent("Sources/Runtime").path
        let paths = ((try? FileManager.default.subpathsOfDirectory(atPath: folder)) ?? []).filter {
            $0.hasSuffix(".swift")
        }
        return paths.sorted().map { ($0, (try? String(contentsOfFile: "\(folder)/\($0)", encoding: .utf8)) ?? "") }
    }()

    private func check(_ page: String, _ generated: String) throws {
        let file = Self.root.appendingPathComponent("docs/reference/\(page).md")
        let text = try String(contentsOf: file, encoding: .utf8)
        let marker = try #require(text.range(of: Self.marker))
        let current = String(text[..<marker.upperBound]) + generated
        if ProcessInfo.processInfo.environment["FLOTILLA_DOCS"] == "write" {
            return try current.write(to: file, atomically: true, encoding: .utf8)
        }
        let isCurrent = text == current
        #expect(isCurrent, "docs/reference/\(page).md is stale: run 'make reference'")
    }

    private func table(_ header: [String], _ rows: [[String]]) -> String {
        let lines = ([header, header.map { _ in "---" }] + rows).map { row in
            "| " + row.map { $0.replacingOccurrences(of: "|", with: "\\|") }.joined(separator: " | ") + " |\n"
        }
        return "\n" + lines.joined()
    }

    /// Help text as Markdown, in which a bare dollar sign or angle bracket could be markup.
    private func prose(_ text: String) -> String {
        text.replacingOccurrences(of: "$", with: "\\$").replacingOccurrences(of: "<", with: "\\<")
            .replacingOccurrences(of: "*", with: "\\*")
    }

    /// The capture groups of each match.
    private func matches(_ pattern: String, in text: String) throws -> [[String]] {
        let string = NSString(string: text)
        let found = try NSRegularExpression(pattern: pattern).matches(
            in: text, range: NSRange(location: 0, length: string.length))
        return found.map { match in (1..<match.numberOfRanges).map { string.substring(with: match.range(at: $0)) } }
    }

    private func matches(_ pattern: String, under folders: String...) throws -> [[String]] {
        try Self.sources.filter { source in folders.contains { source.path.hasPrefix($0) } }.flatMap {
            try matches(pattern, in: $0.text)
        }
    }

    @Test("commands.md lists every command and option")
    func commands() throws {
        let connection = ([APIClient.option] + APIClient.connectionOptions).map(\.help)
        func rows(_ options: [CommandDescription.Option]) -> String {
            options.isEmpty
                ? "" : table(["Option", "Meaning"], options.map { ["`\($0.term)`", prose($0.explanation)] })
        }
        var page = "\n## Connection options\n" + rows([APIClient.option] + APIClient.connectionOptions)
        for (heading, commands) in CommandTable(workflows: []).sections {
            page += "\n## \(heading)\n"
            for command in commands.map(\.description) {
                let options = command.optionSections.flatMap(\.options)
                page += "\n### `\(([command.name] + command.arguments).joined(separator: " "))`\n\n"
                page += prose(command.summary) + command.aliases.map { " Alias: `\($0)`." }.joined()
                if options.contains(where: { $0.help == APIClient.connectionOptions[0].help }) {
                    page += " Takes the [connection options](#connection-options)."
                }
                page +=
                    command.name == NodeRunCommand.description.name
                    ? " See its [options](configuration.md).\n"
                    : "\n" + rows(options.filter { !connection.contains($0.help) })
            }
        }
        try check("commands", page)
    }

    @Test("configuration.md lists every setting of a node")
    func configuration() throws {
        let sections = NodeRunCommand.description.optionSections.map { heading, options in
            let rows = options.map {
                ["`\($0.term)`", "`\(NodeSettings.variable(of: $0.name))`", prose($0.explanation)]
            }
            return "\n## \(heading)\n" + table(["Option", "Environment variable", "Meaning"], rows)
        }
        try check("configuration", sections.joined())
    }

    /// The cases of a public `Code` enum, with their documentation comments.
    private func codes(in file: String) throws -> [[String]] {
        let body = try #require(try matches(#"(?s)public enum Code\b(.*?)\n    \}"#, under: file).first)[0]
        let cases = try matches(#"((?: */// ?.*\n)+) *case (\w+)"#, in: body)
        let all = try matches(#"\n *(case) "#, in: body)
        #expect(cases.count == all.count, "a code in \(file) has no comment")
        return cases.map { found in
            let words = found[0].split(whereSeparator: \.isWhitespace).filter { $0 != "///" }
            return ["`\(found[1])`", words.joined(separator: " ")]
        }
    }

    @Test("errors.md lists every error code, HTTP problem type and fleet problem")
    func errors() throws {
        let found = try matches(
            #"(?:Problem|self\.init)\(\s*"([a-z-]+)",\s*"([^"]+)",\s*status: (\d+)"#, under: "API", "Features", "Proxy")
        #expect(found.count > 15)
        let types = Set(found.map { [$0[2], "`urn:flotilla:\($0[0])`", $0[1]] }).sorted {
            $0.lexicographicallyPrecedes($1)
        }
        let problems = FleetProblem.Code.allCases.map { code in
            ["[`\(code.rawValue)`](..\(code.runbook.dropFirst("docs".count)))", code.remedy]
        }
        var page = "\n## HTTP problem types\n" + table(["Status", "`type`", "`title`"], types)
        page += "\n## `WorkflowError.Code`\n" + table(["Code", "Meaning"], try codes(in: "Values/WorkflowError.swift"))
        page += "\n## `NodeError.Code`\n" + table(["Code", "Meaning"], try codes(in: "Values/NodeError.swift"))
        page += "\n## Fleet problems\n" + table(["Code and runbook", "First step"], problems)
        try check("errors", page)
    }

    /// A running node omits the families that have no samples, so they are read from the sources.
    @Test("metrics.md lists every metric")
    func metrics() throws {
        let name = #"\(\s*"(flotilla_\w+)",\s*"#
        var found = try matches(#"\.(gauge|counter)s?"# + name + #""([^"]+)""#, under: "").map {
            [$0[1], $0[0], $0[2]]
        }
        found += try matches(#"\.family"# + name + #"\.(\w+),\s*"([^"]+)""#, under: "")
        found += try matches(#"NodeCounter\(\s*name: "(\w+)",\s*help:\s*"([^"]+)""#, under: "").map {
            ["flotilla_\($0[0])_total", "counter", $0[1]]
        }
        found += try matches(#"\("(\w+)", "([^"]+)", \{"#, under: "API/Metrics.swift").map {
            ["flotilla_group_\($0[0])", "gauge", $0[1]]
        }
        let names = Set(found.map { $0[0] })
        let functions = try matches(#"@_cdecl\("(\w+)""#, under: "")
        for literal in try matches(#""(flotilla_\w*[a-z])""#, under: "") where !functions.contains(literal) {
            #expect(names.contains(literal[0]), "\(literal[0]) is declared in a way that this test does not recognize")
        }
        func section(_ heading: String, isProxy: Bool) -> String {
            let rows = found.filter { $0[0].hasPrefix("flotilla_proxy_") == isProxy }.sorted { $0[0] < $1[0] }
            return "\n## \(heading)\n"
                + table(["Metric", "Type", "Meaning"], rows.map { ["`\($0[0])`", $0[1], $0[2]] })
        }
        try check("metrics", section("Nodes", isProxy: false) + section("Proxy", isProxy: true))
    }

    @Test("every phrase that is translated for display is still written by the code, byte for byte")
    func storedWording() {
        // Long literals are written in pieces.
        let folders = ["Runs/", "Fleet/", "Features/Services/Planning/"]
        let texts = Self.sources.filter { folders.contains(where: $0.path.hasPrefix) }.map { source in
            NSString(string: source.text.replacingOccurrences(of: #""\s+\+ ""#, with: "", options: .regularExpression))
        }
        for wording in [StoredWording.refusals, .traps, .management, .services] {
            for (phrase, display) in wording.phrases {
                let isWritten = texts.contains { $0.range(of: phrase, options: .literal).length > 0 }
                #expect(isWritten, "'\(phrase)' is in replicated state and must not be reworded")
                #expect(wording.display("(\(phrase))") == "(\(display))")
            }
        }
    }
}
