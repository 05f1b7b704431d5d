import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Tokens in a fleet", .timeLimit(.minutes(5)))
struct TokenSimulationTests {
    /// What a node answers to whoever comes with a token, or with a certificate.
    private static func status(
        _ number: Int, _ simulation: SimulatedCluster, _ token: AccessSecret?, certificate: PeerCertificate? = nil
    ) async throws -> Int {
        let node = try simulation.node(number)
        let request = HTTPRequest("GET", "/v1/policy", bearer: token?.text, certificate: certificate)
        return await HTTPAPI(node: node, access: node.access.control).respond(to: request).status
    }

    private static func wait(
        for status: Int, _ token: AccessSecret, on nodes: ClosedRange<Int>, _ simulation: SimulatedCluster
    ) async throws {
        try await simulation.wait(until: "nodes \(nodes) answer \(status)", within: .seconds(30)) {
            for node in nodes where try await Self.status(node, simulation, token) != status { return false }
            return true
        }
    }

    private static func token(_ role: CertificateRole, on node: Node) async throws -> (
        token: AccessToken, secret: AccessSecret
    ) {
        try await CommandPrincipal.$current.withValue("certificate:admin") {
            try await node.createToken(role, name: "", queues: [], lifetime: nil)
        }
    }

    private static func inFleet(
        seed: UInt64, _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        let certificates = try TestCertificates(nodes: 1...5)
        try await withSimulation(
            seed: seed, nodes: 5, workflows: [],
            configure: {
                $0.certificates = NodeCertificates(folder: certificates.folder.path, node: $0.id.rawValue)
            }, body)
    }

    @Test("every node takes a token, and refuses it within a second of its revocation, also after a quiet time")
    func revocation() async throws {
        for seed in Simulation.seeds(3) {
            try await Self.inFleet(seed: seed) { simulation in
                let (token, secret) = try await Self.token(.reader, on: simulation.node(1))
                try await Self.wait(for: 200, secret, on: 1...5, simulation)
                await simulation.advance(by: .seconds(60))
                for node in 1...5 { #expect(try await Self.status(node, simulation, secret) == 200, "node \(node)") }
                #expect(try await simulation.node(4).revokeToken(token.id))
                await simulation.advance(by: .seconds(1))
                for node in 1...5 { #expect(try await Self.status(node, simulation, secret) == 401, "node \(node)") }
                #expect(try await !simulation.node(2).revokeToken(token.id), "there is none any more")
            }
        }
    }

    @Test("a node that is cut off refuses all tokens after ten seconds and takes certificates, until it hears again")
    func deafness() async throws {
        for seed in Simulation.seeds(3) {
            try await Self.inFleet(seed: seed) { simulation in
                let (token, secret) = try await Self.token(.reader, on: simulation.node(1))
                try await Self.wait(for: 200, secret, on: 1...5, simulation)
                let lost = try await Int(
                    simulation.node(1).running().managementGroup.membership().leader?.rawValue ?? 1)
                simulation.partition([lost], from: (1...5).filter { $0 != lost })
                await simulation.advance(by: .seconds(5))
                #expect(try await Self.status(lost, simulation, secret) == 200, "so long nothing may be said to it")
                let other = lost % 5 + 1
                #expect(try await simulation.node(other).revokeToken(token.id))
                await simulation.advance(by: .seconds(7))
                #expect(try await Self.status(lost, simulation, secret) == 503)
                let cluster = try await simulation.node(lost).running().identity.cluster
                let alice = PeerCertificate.client("alice", .reader, cluster: cluster)
                #expect(try await Self.status(lost, simulation, nil, certificate: alice) == 200)
                simulation.heal()
                try await simulation.wait(until: "it hears again", within: .seconds(30)) {
                    let status = try await Self.status(lost, simulation, secret)
                    #expect(status != 200, "the token is revoked")
                    return status == 401
                }
            }
        }
    }

    @Test("a fleet with a node of an earlier version has no tokens, until that is upgraded")
    func upgrade() async throws {
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.configure = { $0.featureLevel = 1 }
            for _ in 1...3 { simulation.addNode(workflows: []) }
            try await simulation.untilFormed()
            simulation.configure = nil
            for node in 1...3 {
                let error = await #expect(throws: NodeError.self) {
                    try await Self.token(.reader, on: simulation.node(1))
                }
                #expect(error?.code == .refused && error?.message.contains("upgrade") == true)
                await simulation.stop(node)
                simulation.restart(node)
                try await simulation.untilFormed()
            }
            try await simulation.wait(until: "a token is made", within: .seconds(20)) {
                (try? await Self.token(.reader, on: simulation.node(1))) != nil
            }
        }
    }

    // MARK: Who did it

    /// The commands that became part of a log, with their principals.
    private final class Commands: GroupObserver, @unchecked Sendable {
        // Unchecked: touched on the simulation's thread only.
        private(set) var all: Set<Command> = []
        func replica(
            _ replica: ReplicaIdentity, boot: UInt64, stepped core: borrowing Raft, into effects: FlotillaRaft.Effects
        ) {
            for entry in effects.committed {
                if let command = try? Command(decoding: entry.payload) { all.insert(command) }
            }
        }
    }

    private static let quick = Workflow<Int, Int>("quick", version: 1) { input, context in
        try await context.step("double") { _ in input * 2 }
    }

    @Test(
        "commands say in whose name they were asked for, also by way of another node; what a run records says nothing")
    func principals() async throws {
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            let commands = Commands()
            simulation.observer = commands
            for _ in 1...7 { simulation.addNode(workflows: [Self.quick]) }
            try await simulation.untilFormed()
            try await simulation.node(1).running().manage([.beginMigration])
            for number in 1...7 {
                let started = try await CommandPrincipal.$current.withValue("certificate:node\(number)") {
                    try await simulation.node(number).start(Self.quick, id: "run-\(number)", input: number)
                }
                #expect(try await started.result() == 2 * number)
                let history = try await simulation.node(1).wholeHistory(of: "run-\(number)")
                #expect(history.deeds?.map(\.principal) == ["certificate:node\(number)"])
            }
            let named = commands.all.filter { !$0.principal.isEmpty && $0.kind == .workflow }
            #expect(Set(named.map(\.principal)) == Set((1...7).map { "certificate:node\($0)" }))
            #expect(commands.all.allSatisfy { $0.ownerEpoch == 0 || $0.principal.isEmpty })
        }
    }
}
