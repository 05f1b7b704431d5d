import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct TranscriptTests: Deploying {
    private static let say = WorkflowSignal<String>("say")
    private let seen = Lock<[String]>([])

    private var chat: [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            let messages = context.transcript("messages", of: String.self)
            let text = try await context.receive(Self.say)
            if text == "!" { try await messages.clear() }
            try await messages.append([text])
            let all = try await messages.read().joined()
            try await context.step("model") { _ in seen.withLock { $0.append(all) } }
            try await context.sleep(for: .seconds(60))
            try await context.continueAsNew(0)
        }
        return [workflow]
    }

    private func say(_ letters: String, _ simulation: SimulatedCluster) async throws {
        for letter in letters {
            await simulation.advance(by: .seconds(70))
            try await simulation.signal("run", Self.say, "\(letter)")
            await simulation.advance(by: .seconds(2))
        }
    }

    @Test("a transcript has each item once after replays, and without its former executions")
    func survives() async throws {
        try await play(chat) { simulation in
            try await say("ab", simulation)
            try await deploy(chat, simulation)
            #expect(try await check(chat, simulation).isEmpty)
            try await simulation.node(1).prune("run~1")
            try await say("c!d", simulation)
            let former = try await simulation.node(1).history(of: "run~3")
            #expect(!former.events.contains { $0.name.contains("transcript/") })
        }
        #expect(seen.withLock { $0 } == ["a", "ab", "abc", "!", "!d"])
    }

    @Test("a fork inherits the transcript, and one of a former execution is refused")
    func fork() async throws {
        try await play(chat) { simulation in
            try await say("abc", simulation)
            try await simulation.node(1).fork("run", from: "model", id: "fork")
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).fork("run~2", from: "model")
            }
            #expect(error?.code == .wrongState)
            await simulation.advance(by: .seconds(2))
        }
        #expect(seen.withLock { $0 } == ["a", "ab", "abc", "abc"])
    }

    @Test("an item that does not decode pauses the run")
    func undecodable() async throws {
        let changed = Semantics.workflow { _ = try await $0.transcript("messages", of: Int.self).read() }
        try await play(chat) { simulation in
            try await say("ab", simulation)
            try await deploy([changed], simulation)
            #expect(try await pauseReason(simulation).contains("transcript 'messages'"))
        }
    }

    @Test("too many bytes and a use inside a step are refused, and change nothing")
    func refusals() async throws {
        let workflow = Semantics.workflow { context in
            let messages = context.transcript("messages", of: String.self)
            func append(_ count: Int) async throws {
                do {
                    try await messages.append([String(repeating: "x", count: count)])
                } catch let error as WorkflowError {
                    seen.withLock { $0.append("\(error.code)") }
                }
            }
            try await append(3 << 20)
            try await context.step("model") { _ in try await append(1) }
            let count = try await messages.read().count
            seen.withLock { $0.append("\(count)") }
        }
        try await play([workflow]) { _ in }
        #expect(seen.withLock { $0 } == ["resultTooLarge", "wrongState", "0"])
    }
}
