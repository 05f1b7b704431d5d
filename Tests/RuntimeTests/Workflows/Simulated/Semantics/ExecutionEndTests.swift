import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct ExecutionEndTests {
    private let world = Semantics.World()

    private static func describe(_ id: String = "run", _ simulation: SimulatedCluster) async throws
        -> WorkflowDescription
    {
        try await simulation.ask { try await $0.describe(id) }
    }

    @Test(
        "continueAsNew waits for the undo steps of the other branches, also across a crash", arguments: [false, true])
    func continuation(crashes: Bool) async throws {
        let code = Semantics.workflow { context in
            guard context.executionNumber == 1 else { return try await world.step("next", context) }
            async let _: Void = context.compensating { scope in
                scope.undo("release") { step in
                    try await step.clock.sleep(for: .seconds(3))
                    world.add("release")
                }
                try await context.sleep(for: .seconds(60), name: "hold")
            }
            try await world.book("own", context) {
                try await context.sleep(for: .seconds(1))
                try await context.continueAsNew(NoInput())
            }
        }
        try await Semantics.play(code) { simulation in
            if crashes { try await simulation.redeploy() }
            #expect(try await simulation.status(after: 10) == .completed)
        }
        #expect(world.effects == ["charge own", "release", "next"])
    }

    @Test("an update that was received and not answered fails when the run continues as new")
    func openUpdate() async throws {
        let change = WorkflowUpdate<Int, Int>("change")
        let code = Semantics.workflow { context in
            _ = try await context.receive(change)
            try await world.step("received", context)
            try await context.continueAsNew(NoInput())
        }
        try await Semantics.play(code) { simulation in
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.update("run", change, 1, updateID: "u")
            }
            #expect(error?.message.contains("before it answered") == true, "\(String(describing: error))")
        }
        #expect(world.effects == ["received"])
    }

    @Test(
        "a signal-with-start that an ending run never reads starts one successor, unless the run is cancelled",
        arguments: [false, true])
    func successor(isCancelled: Bool) async throws {
        let code = Semantics.workflow { context in
            if let number = try await context.receive(Semantics.proceed, within: .seconds(1)) {
                try await world.step("got \(number)", context)
            }
            try await world.step("flush", context, seconds: 3)
        }
        try await Semantics.play(code) { simulation in
            var options = StartOptions()
            options.reuseID = .always
            try await simulation.node(1).signalWithStart(
                code, id: "run", input: NoInput(), signal: Semantics.proceed, 7, options: options)
            if isCancelled { try await simulation.control("run", .cancel) }
            await simulation.advance(by: .seconds(20))
            let run = try await Self.describe("run", simulation)
            #expect(run.info.status.isFinished)
            #expect((run.warnings?.first?.contains("without receiving 1 of") == true) == isCancelled)
        }
        #expect(world.effects == (isCancelled ? ["flush"] : ["flush", "got 7", "flush"]))
    }

    @Test(
        "a step in doubt keeps its retry policy despite a cancellation, so that its effect is undone",
        arguments: [false, true])
    func inDoubt(hasSibling: Bool) async throws {
        @Sendable func order(_ context: WorkflowContext) async throws {
            try await context.compensating { scope in
                try await context.step("charge", retry: RetryPolicy(attempts: 5)) { step in
                    world.add("try")
                    if world.effects.count == 1 { try await step.clock.sleep(for: .seconds(60)) }
                    if world.effects.count < 4 { throw Semantics.Declined() }
                }
                scope.undo("refund") { _ in world.add("refund") }
                _ = try await context.receive(Semantics.proceed)
            }
        }
        let code = Semantics.workflow { context in
            guard hasSibling else { return try await order(context) }
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await order(context) }
                group.addTask { try await context.sleep(for: .seconds(600)) }
                for try await _ in group {}
            }
        }
        try await Semantics.play(code) { simulation in
            if hasSibling { try await simulation.control("run", .pause) }
            try await simulation.control("run", .cancel)
            try await simulation.redeploy()
            if hasSibling { try await simulation.control("run", .resume) } else { try await simulation.redeploy() }
            #expect(try await simulation.status(after: 60) == .cancelled)
        }
        #expect(world.effects == ["try", "try", "try", "try", "refund"])
    }

    @Test("no step starts in a run that was cancelled after its node had stopped in order")
    func orderlyStop() async throws {
        let code = Semantics.workflow { context in
            try await world.step("first", context, seconds: 4)
            try await world.step("second", context)
        }
        try await Semantics.play(code) { simulation in
            try await simulation.control("run", .pause)
            await simulation.advance(by: .seconds(5))
            try await simulation.control("run", .cancel)
            await simulation.stop(1)
            simulation.restart(1)
            try await simulation.untilFormed()
            _ = try? await simulation.control("run", .resume)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["first"])
    }

    @Test("a run whose final error wraps its cancellation ends as cancelled")
    func wrappedCancellation() async throws {
        struct OrderFailed: Error { var cause: any Error }
        let code = Semantics.workflow { context in
            do { _ = try await context.receive(Semantics.proceed) } catch { throw OrderFailed(cause: error) }
        }
        try await Semantics.play(code) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status() == .cancelled)
        }
    }

    @Test("a condition returns only while its predicate holds")
    func condition() async throws {
        let code = Semantics.workflow { context in
            let free = context.variable(0)
            try await withThrowingDiscardingTaskGroup { group in
                for name in ["a", "b"] {
                    group.addTask {
                        try await context.condition(name) { free.value > 0 }
                        free.update { $0 -= 1 }
                        try await world.step("left \(free.value)", context)
                    }
                }
                for _ in 1...2 {
                    try await context.sleep(for: .seconds(1))
                    free.update { $0 += 1 }
                }
            }
        }
        try await Semantics.play(code) { simulation in
            try await simulation.redeploy()
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["left 0", "left 0"])
    }

    @Test("a fork keeps the children before its step with their IDs, and what earlier steps emitted")
    func fork() async throws {
        let child = Semantics.workflow("child") { try await world.step("child", $0) }
        let code = Workflow("subject", version: 1) { (_: NoInput, context: WorkflowContext) -> String in
            let started = try await context.child(child)
            try await context.emit("begin")
            for name in ["a", "b"] {
                try await context.step(name) { step in
                    try await step.clock.sleep(for: .milliseconds(200))
                    try await context.emit(name)
                }
            }
            try await context.emit("end")
            _ = try await started.result()
            return started.workflowID
        }
        try await Semantics.play(code, besides: [child]) { simulation in
            _ = try await simulation.ask { try await $0.fork("run", from: "b", id: "fork") }
            #expect(try await simulation.result(of: "fork", as: String.self) == "run/child/0")
            var emitted: [String] = []
            for try await event in try simulation.node(1).stream(of: "fork", as: String.self) {
                emitted.append(event.value)
            }
            #expect(emitted == ["begin", "a", "b", "end"])
        }
        #expect(world.effects == ["child"])
    }

    @Test("a retried fork starts a child of its own in place of a failed one that it has inherited")
    func retriedFork() async throws {
        let child = Semantics.workflow("child") { try await world.step("child", $0, failures: 1) }
        let code = Workflow("subject", version: 1) { (_: NoInput, context: WorkflowContext) -> String in
            async let sibling: Void = world.step("sibling", context, seconds: 1)
            let started = try await context.child(child)
            do {
                _ = try await started.result()
            } catch {
                try await sibling
                throw error
            }
            try await sibling
            return started.workflowID
        }
        try await Semantics.play(code, besides: [child]) { simulation in
            _ = try await simulation.ask { try await $0.fork("run", from: "sibling", id: "fork") }
            #expect(try await simulation.status(of: "fork") == .failed)
            try await simulation.control("fork", .retry)
            #expect(try await simulation.result(of: "fork", as: String.self) == "fork/child/0")
        }
        #expect(world.effects == ["child failed", "sibling", "sibling", "child"])
    }

    @Test("a step that fails while its node stops runs again, and its saga is not undone")
    func failureDuringShutdown() async throws {
        let code = Semantics.workflow { context in
            try await world.book("room", context) { try await world.step("ship", context, seconds: 5, failures: 1) }
        }
        try await Semantics.play(code) { simulation in
            await simulation.stop(1)
            simulation.restart(1)
            try await simulation.untilFormed()
            #expect(try await simulation.status(after: 10) == .completed)
        }
        #expect(world.effects == ["charge room", "ship failed", "ship"])
    }
}
