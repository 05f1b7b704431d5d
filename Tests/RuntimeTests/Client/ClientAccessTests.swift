import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaActors
@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("The gate, on every request of the client", .timeLimit(.minutes(2)))
struct ClientAccessTests {
    /// A node that requires TLS and credentials.
    private struct Secured {
        var node: Node
        var address: String

        /// - Parameter role: nil sends no credentials.
        func client(_ role: CertificateRole?, _ body: (FlotillaClient) async throws -> Void) async throws {
            var token: String?
            if let role {
                token = try await CommandPrincipal.$current.withValue("certificate:root") {
                    try await node.createToken(role, name: "ann", queues: role == .worker ? ["q"] : [], lifetime: nil)
                }.secret.text
            }
            let loop = try await node.running().core.loop
            while !node.access.hearing.isFresh(at: loop.now) { try await loop.sleep(for: .milliseconds(10)) }
            let trust = ClientCertificates(authorities: node.configuration.certificates?.authorities ?? "")
            try await withFlotillaClient([address], certificates: trust, token: token, body)
        }

        func audit() async throws -> [JSONValue] {
            await node.access.control.audit?.finish()
            return try String(contentsOfFile: node.configuration.auditLog ?? "", encoding: .utf8).split(separator: "\n")
                .map { try JSONValue(parsing: Array($0.utf8)) }
        }
    }

    private func secured(_ body: @escaping @Sendable (Secured) async throws -> Void) async throws {
        let certificates = try TestCertificates(nodes: 1...1)
        var configuration = Shop.configuration
        configuration.certificates = NodeCertificates(folder: certificates.folder.path, node: 1)
        configuration.auditLog = "\(certificates.folder.path)/audit.log"
        try await Shop.run(configuration) { try await body(Secured(node: $0, address: $1)) }
        withExtendedLifetime(certificates) {}
    }

    @Test("every request admits the roles of its route and no others", arguments: CertificateRole.allCases + [nil])
    func roles(role: CertificateRole?) async throws {
        let routes = Requests.byName.keys.map { ($0, $0) } + [("start", "startRun"), ("result", "awaitResult")]
        try await secured { fleet in
            try await fleet.client(role) { client in
                for (name, route) in routes {
                    let need = try #require(RouteTable.all.route(named: route)).need
                    // An admitted request fails later, on its body.
                    let code = await thrownCode { try await client.request(name, [0xFF], isRepeatable: false) }
                    #expect(code != nil && (code != .rejected) == (role.map(need.admits) ?? !need.isGuarded), "\(name)")
                }
                let unknown = await thrownCode { try await client.request("dance", [], isRepeatable: false) }
                #expect(unknown == (role == nil ? .rejected : .unexpectedAnswer))
            }
        }
    }

    @Test("a writer cannot message a schedule's run, and a token alone completes its awakeable")
    func reserved() async throws {
        try await secured { fleet in
            try await fleet.node.createSchedule("daily", Schedule("doubling", everySeconds: 86_400))
            let id = "$schedule/daily"
            try await fleet.client(.writer) { client in
                #expect(await thrownCode { try await client.signal(id, Shop.item, 1) } == .rejected)
                #expect(await thrownCode { try await client.update(id, Shop.add, 1, updateID: "1") } == .rejected)
                #expect(await thrownCode { try await client.query(id, Shop.total, 1) } == .rejected)
            }
            #expect(
                try await fleet.audit().map { $0["path"]?.text }
                    == ["signalRun", "updateRun", "queryRun"].map { "\($0)/\(id)" })
            let token = try await Shop.token(of: "paid", fleet.node)
            try await fleet.client(nil) { try await $0.resolve(token, 3) }
            #expect(try await fleet.node.result(of: "paid", as: String.self) == "3")
        }
    }

    @Test("the history names who started, signalled and paused a run, and the audit log has the operator's changes")
    func audit() async throws {
        try await secured { fleet in
            try await fleet.client(.operator) { client in
                try await client.start(Shop.basket, id: "a")
                try await client.signal("a", Shop.item, 1)
                try await client.control("a", .pause)
                _ = try? await client.prune("nobody")
                try await client.createSchedule("daily", Schedule("doubling", everySeconds: 86_400))
                let history = try await client.wholeHistory(of: "a")
                #expect(history.deeds?.filter { $0.principal.hasSuffix(":ann") }.map(\.kind) == [.start, .pause])
                #expect(history.events.first { $0.kind == "message" }?.principal?.hasSuffix(":ann") == true)
            }
            let lines = try await fleet.audit()
            #expect(lines.map { $0["path"]?.text } == ["pauseRun/a", "createSchedule/daily"])
            #expect(lines.allSatisfy { $0["event"] == "changed" && $0["principal"]?.text?.hasSuffix(":ann") == true })
        }
    }

    @Test("no reply shows an awakeable's token to a reader", arguments: [CertificateRole.reader, .writer])
    func masking(role: CertificateRole) async throws {
        try await secured { fleet in
            let token = try await Shop.token(of: "a", fleet.node)
            try await fleet.node.start(Shop.failing, id: "failed", input: token, attributes: ["link": token])
            try await fleet.node.createSchedule("s", Schedule("failing", everySeconds: 86_400, input: .string(token)))
            try await fleet.client(role) { client in
                func text(_ values: [[UInt8]?]) -> String {
                    String(decoding: values.flatMap { $0 ?? [] }, as: UTF8.self)
                }
                let run = try await client.describe("a")
                var stream = client.stream(of: "a", as: String.self).makeAsyncIterator()
                let error = await #expect(throws: WorkflowError.self) {
                    try await client.result(of: "failed", as: Int.self)
                }
                let seen: [String?] = [
                    text(run.steps.map(\.value)), text(run.checkpoints.map(\.value)),
                    text(try await client.wholeHistory(of: "a").events.map(\.value)),
                    text(try await client.checkpoints("token", of: "a").checkpoints.map(\.value)),
                    text([try await client.describe("failed").input]), try await stream.next()?.value,
                    try await client.list(WorkflowFilter(type: "failing")).runs.first?.attributes["link"],
                    try await client.schedule("s").schedule.input.text, error?.message,
                    error?.cause(as: Shop.Declined.self)?.reason,
                ]
                for (place, text) in seen.enumerated() {
                    #expect(text?.contains("awk_") == true && text?.contains(token) == (role == .writer), "\(place)")
                }
            }
        }
    }
}
