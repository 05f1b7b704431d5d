import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct RunFactTests: Deploying {
    private let world = Semantics.World()

    @Test("the hint to continue as new changes at the same call in a replay")
    func longHistory() async throws {
        let code = Semantics.workflow { context in
            async let isLong: Void = context.condition("long") { context.shouldContinueAsNew }
            var count = 0
            while !context.shouldContinueAsNew { count += try await context.step("count") { _ in 1 } }
            try await isLong
            world.add("\(count)")
            _ = try await context.receive(Semantics.proceed)
        }
        try await play([code]) { simulation in
            await simulation.advance(by: .seconds(60))
            try await deploy([code], simulation)
        }
        #expect(world.effects == ["1999", "1999"])
    }

    @Test("a client waits for a checkpoint, also of an earlier execution, but not past the run's end")
    func checkpoint() async throws {
        let code = Semantics.workflow { context in
            try await context.sleep(for: .seconds(60))
            guard context.executionNumber == 1 else { return }
            try await context.checkpoint("url", "first")
            try await context.sleep(for: .seconds(1))
            try await context.checkpoint("url", "second")
            try await context.continueAsNew(NoInput())
        }
        try await play([code]) { (simulation) throws in
            func read(_ key: String, of id: String = "run", timeout: Duration? = nil) async throws -> String {
                do {
                    return try await simulation.node(1).checkpoint(key, of: id, as: String.self, timeout: timeout)
                } catch let error as WorkflowError { return "\(error.code)" }
            }
            #expect(try await read("url", timeout: .seconds(1)) == "timedOut")
            #expect(try await read("url", of: "nobody") == "notFound")
            #expect(try await read("url") == "first")
            #expect(try await read("other") == "wrongState")
            #expect(try await read("url") == "second")
        }
    }

    private struct Throttled: RetryAfterError { var retryAfter: Duration? }

    @Test("an error's own delay outlasts the policy's maximum and a crash")
    func retryAfter() async throws {
        let code = Semantics.workflow { context in
            try await context.step("call", retry: RetryPolicy(attempts: 2)) {
                if $0.attempt == 1 { throw Throttled(retryAfter: .seconds(100)) }
            }
        }
        try await play([code]) { simulation in
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 85) == .running)
            #expect(try await simulation.status(after: 15) == .completed)
        }
    }

    @Test("a fork has the facts of its source")
    func fork() async throws {
        let child = Semantics.workflow("child") { context in
            try await context.step("note") { _ in
                world.add("\(context.parentID ?? "") \(context.startedAt.nanoseconds)")
            }
        }
        try await play([Semantics.workflow { _ = try await $0.child(child, id: "child").result() }, child]) {
            simulation in
            try await simulation.node(1).fork("child", from: "note", id: "fork")
            #expect(try await simulation.status(of: "fork") == .completed)
        }
        #expect(
            world.effects.count == 2 && world.effects.first == world.effects.last
                && world.effects.first?.hasPrefix("run ") == true)
    }
}
