import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// The tokens of awakeables in the checkpoints and streams that a fork inherits.
@Suite struct ForkedTokenTests {
    private static func coding(_ id: String) -> PayloadCoding {
        let key = [UInt8](repeating: id.utf8.first ?? 0, count: 32)
        return PayloadCoding([ZstandardCodec()] + [try? AESGCMCodec(keys: [id: key], current: id)].compactMap { $0 })
    }

    /// Passes a token to a step, and returns the answer. Forks start at the step "sent".
    private static func asking(_ publish: @escaping @Sendable (String, WorkflowContext) async throws -> Void)
        -> Workflow<NoInput, String>
    {
        Workflow("asking", version: 1) { (_: NoInput, context: WorkflowContext) -> String in
            let answer = try await context.awakeable("answer", as: String.self)
            try await context.step("publish") { _ in try await publish(answer.token, context) }
            try await context.step("sent") { _ in }
            return try await answer.value()
        }
    }

    private static let publishing = asking { token, context in
        try await context.checkpoint("link", token)
        try await context.emit(token)
    }

    private static func link(of id: String, _ simulation: SimulatedCluster) async throws -> String {
        try await simulation.node(1).checkpoint("link", of: id, as: String.self)
    }

    @Test("encrypted tokens lead to the fork, and stay encrypted")
    func encrypted() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.codec = Self.coding("a") }
        try await Semantics.play(Self.publishing, configure: configure) { simulation in
            let node = try simulation.node(1)
            _ = try await node.fork("run", from: "sent", id: "the fork")
            let tokens = [try await Self.link(of: "run", simulation), try await Self.link(of: "the fork", simulation)]
            try await simulation.resolve(tokens[1], "new")
            try await simulation.resolve(tokens[0], "old")
            #expect(try await simulation.result(of: "the fork", as: String.self) == "new")
            #expect(try await simulation.result(of: "run", as: String.self) == "old")
            #expect(try await node.stream(of: "the fork", as: String.self).reduce("") { $0 + $1.value } == tokens[1])
            let disk = try simulation.disk(1)
            for file in disk.files {
                #expect(!String(decoding: disk.contents(of: file) ?? [], as: UTF8.self).contains(tokens[1]), "\(file)")
            }
        }
    }

    @Test("a node that cannot decrypt a value refuses the fork, and makes it once it has the key")
    func missingKey() async throws {
        let key = Lock("a")
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.codec = Self.coding(key.withLock { $0 }) }
        try await Semantics.play(Self.publishing, configure: configure) { simulation in
            key.withLock { $0 = "b" }
            try await simulation.redeploy()
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).fork("run", from: "sent", id: "fork")
            }
            try #require(error?.code == .unknownPayloadKey)
            #expect(error?.message.contains("cannot fork 'run'") == true)
            key.withLock { $0 = "a" }
            try await simulation.redeploy()
            #expect(try await !simulation.node(1).fork("run", from: "sent", id: "fork").existed)
            try await simulation.resolve(try await Self.link(of: "fork", simulation), "new")
            #expect(try await simulation.result(of: "fork", as: String.self) == "new")
        }
    }

    @Test("a token leads to the fork whatever text surrounds it", arguments: ["run", "run1", "run12"])
    func surrounded(source: String) async throws {
        @Sendable func texts(_ token: String) -> [String] {
            ["", "x", "-1", "_ok", "page", token].map { token + $0 } + ["awk_" + token]
        }
        let workflow = Self.asking { token, context in
            try await context.checkpoint("link", token)
            try await context.checkpoint("texts", texts(token))
            try await context.checkpoint("cut", String(token.dropLast()))
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            try await simulation.submit(workflow, id: source, input: NoInput())
            await simulation.advance(by: .seconds(2))
            let node = try simulation.node(1)
            _ = try await node.fork(source, from: "sent", id: "fork")
            let (old, new) = (try await Self.link(of: source, simulation), try await Self.link(of: "fork", simulation))
            #expect(old != new)
            #expect(try await node.checkpoint("texts", of: "fork", as: [String].self) == texts(new))
            #expect(try await node.checkpoint("cut", of: "fork", as: String.self) == String(old.dropLast()))
        }
    }

    @Test("values count with the fork's longer tokens in its size limit", arguments: [false, true])
    func growth(isStream: Bool) async throws {
        let workflow = Self.asking { token, context in
            let tokens = [String](repeating: token, count: 1_000)
            for _ in 0..<12 {
                if isStream { try await context.emit(tokens) } else { try await context.checkpoint("links", tokens) }
            }
        }
        try await Semantics.play(workflow) { simulation in
            let (node, id) = (try simulation.node(1), String(repeating: "f", count: 512))
            _ = try await node.fork("run", from: "sent", id: id)
            let warnings = try await node.describe(id).warnings ?? []
            #expect(warnings.joined().contains("too large") == isStream)
            guard !isStream else { return }
            let token = try #require(try await node.checkpoint("links", of: id, as: [String].self).last)
            try await simulation.resolve(token, "new")
            #expect(try await simulation.result(of: id, as: String.self) == "new")
        }
    }
}
