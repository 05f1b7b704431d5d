import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

@Suite struct CancellationTests {
    private let world = Semantics.World()

    private func cancel(_ body: @escaping @Sendable (WorkflowContext) async throws -> Void) async throws {
        let workflow = Semantics.workflow("subject", body)
        try await Semantics.play(workflow) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status(after: 30) == .cancelled)
            try await replay(history: try await simulation.node(1).wholeHistory(of: "run"), against: workflow)
        }
    }

    @Test("a background branch does not absorb the cancellation of a run")
    func background() async throws {
        try await cancel { context in
            async let _: Void = context.sleep(for: .minutes(10))
            async let quote: Void = world.step("quote", context, seconds: 5)
            try await quote
            try await world.step("pay", context)
        }
        #expect(world.effects == ["quote"])
    }

    @Test("the loser of a race does not absorb the cancellation of a run")
    func race() async throws {
        try await cancel { context in
            try await world.step("quote", context, seconds: 5)
            try await withThrowingTaskGroup(of: Void.self) { race in
                race.addTask {
                    async let nested: Void = context.sleep(for: .minutes(10))
                    try await nested
                }
                race.addTask {}
                try await race.next()
                race.cancelAll()
            }
            try await world.step("pay", context)
        }
        #expect(world.effects == ["quote"])
    }

    @Test("every branch hears once, a running step finishes first, and the cleanup of branches and their parent runs")
    func everyBranch() async throws {
        try await cancel { context in
            do {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for name in ["a", "b"] {
                        group.addTask {
                            do { try await context.sleep(for: .hours(1), name: name) } catch {
                                try await world.step("clean \(name)", context)
                                throw error
                            }
                        }
                    }
                    group.addTask { try await world.step("slow", context, seconds: 5) }
                    try await group.waitForAll()
                }
            } catch {
                try await world.step("clean all", context)
                throw error
            }
        }
        #expect(world.effects.sorted() == ["clean a", "clean all", "clean b", "slow"])
    }

    @Test("a cancelled map lets its running steps finish and starts no further item")
    func map() async throws {
        try await cancel { context in
            _ = try await context.map(Array(0..<6), concurrency: 2) { number in
                if number == 0 { try await context.sleep(for: .hours(1)) }
                try await world.step("item \(number)", context, seconds: 5)
            }
        }
        #expect(world.effects == ["item 1"])
    }

    @Test("a shield holds a cancellation back until the next call after it")
    func shield() async throws {
        try await cancel { context in
            try await context.shielded {
                try await context.sleep(for: .seconds(5))
                try await world.step("inside", context)
            }
            try await world.step("after", context)
        }
        #expect(world.effects == ["inside"])
    }

    @Test("a timeout ends a backoff at its deadline, and the same happens in a replay")
    func timeout() async throws {
        let workflow = Semantics.workflow { context in
            var policy = RetryPolicy(attempts: nil)
            policy.delay = .minutes(1)
            let start = try await context.now()
            do {
                try await context.withTimeout(.seconds(5)) {
                    try await context.step("flaky", retry: policy) { _ in throw Semantics.Declined() }
                }
            } catch let error as WorkflowError {
                world.add(
                    "\(error.code) after \((try await context.now().nanoseconds - start.nanoseconds) / 100_000_000)")
            }
            _ = try await context.receive(Semantics.proceed)
        }
        try await Semantics.play(workflow) { simulation in
            await simulation.advance(by: .seconds(5))
            try await simulation.redeploy()
        }
        #expect(world.effects == ["timedOut after 50", "timedOut after 50"])
    }

    @Test(
        "a race loser that is cancelled while it records a failed attempt gets the same error at the same point in a replay"
    )
    func loserRecords() async throws {
        let workflow = Semantics.workflow { context in
            let outcomes = context.variable([String]())
            async let slow: Void = {
                try await context.sleep(for: .seconds(1))
                outcomes.update { $0.append("sleep") }
            }()
            _ = try await context.branches(
                until: 1, { try await context.step("cache") { _ in } },
                {
                    try await context.step("database", retry: RetryPolicy(attempts: 5)) { step in
                        try await step.clock.sleep(for: .microseconds(100))
                        throw Semantics.Declined()
                    }
                })
            outcomes.update { $0.append("race") }
            try await slow
            world.add(outcomes.value.joined(separator: ", "))
            _ = try await context.receive(Semantics.proceed)
        }
        try await Semantics.play(workflow) { try await $0.redeploy() }
        #expect(world.effects == ["race, sleep", "race, sleep"])
    }

    @Test("a scope compensates when a sibling fails, when it times out, and when a step throws CancellationError")
    func compensation() async throws {
        let workflow = Semantics.workflow { context in
            _ = try await context.map(["flight", "hotel"]) { name in
                try await world.book(name, context) {
                    try await context.sleep(for: name == "flight" ? .hours(1) : .seconds(1))
                    throw Semantics.Declined()
                }
            }
            _ = try? await context.withTimeout(.seconds(1)) {
                try await world.book("car", context) { try await context.sleep(for: .hours(1)) }
            }
            try await world.book("train", context) {
                try await context.step("confirm") { _ in throw CancellationError() }
            }
        }
        #expect(try await Semantics.finalStatus(of: workflow) == .failed)
        let refunds = world.effects.filter { $0.hasPrefix("refund") }
        #expect(refunds == ["refund hotel", "refund flight", "refund car", "refund train"])
    }

    @Test("a step that was running when its node crashed is finished and compensated, although the run is cancelled")
    func crashInStep() async throws {
        let workflow = Semantics.workflow { context in
            try await context.compensating { scope in
                try await world.step("charge", context, seconds: 5)
                scope.undo("refund") { _ in world.add("refund") }
                try await world.step("ship", context)
            }
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.control("run", .cancel)
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 10) == .cancelled)
        }
        #expect(world.effects == ["charge", "refund"])
    }
}
