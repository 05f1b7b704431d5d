import Flotilla
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

/// Deploys while a run is in its cleanup, which code that ends early calls too.
@Suite struct UnwindingTests: Deploying {
    private struct Bug: Error {}

    private static let release = WorkflowSignal<Int>("release")
    private let world = Semantics.World()

    private func withCleanup(_ context: WorkflowContext, _ body: () async throws -> Void) async throws {
        var failure: (any Error)?
        do { try await body() } catch { failure = error }
        try await context.shielded { try await context.sleep(for: .seconds(100), name: "cleanup") }
        if let failure { throw failure }
    }

    @Test("an error before a recorded call pauses the run after its cleanup", arguments: [false, true])
    func error(isSaga: Bool) async throws {
        @Sendable func code(hasBug: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                func work() async throws {
                    try await withCleanup(context) {
                        if hasBug { throw Bug() }
                        _ = try await context.receive(Semantics.proceed)
                    }
                }
                try await world.step("charge", context)
                guard isSaga else { return try await work() }
                try await context.compensating { scope in
                    scope.undo("refund") { _ in world.add("refund") }
                    try await work()
                }
            }
            return [workflow]
        }
        try await play(code(hasBug: false)) { simulation in
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(2))
            try await deploy(code(hasBug: true), simulation)
            try #require(try await simulation.status(after: 120) == .paused)
            try await deploy(code(hasBug: false), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["charge"])
    }

    @Test("a run that has begun to continue as new does not complete instead")
    func continuation() async throws {
        @Sendable func code(continues: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                guard context.executionNumber == 1 else { return try await world.step("next", context) }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask {
                        try await withCleanup(context) {
                            if continues { _ = try await context.receive(Self.release) }
                        }
                    }
                    if continues { try await context.continueAsNew(NoInput()) }
                    try await group.waitForAll()
                }
            }
            return [workflow]
        }
        try await play(code(continues: true)) { simulation in
            try await deploy(code(continues: false), simulation)
            try #require(try await simulation.status(after: 120) == .paused)
            try await deploy(code(continues: true), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["next"])
    }

    @Test("an undo step does not take the record of another one of its name", arguments: [1, 3])
    func sharedName(changed: Int) async throws {
        @Sendable func code(count: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    for item in 0..<count {
                        scope.undo("release") { step in
                            try await step.clock.sleep(for: .seconds(60))
                            world.add("release \(item)")
                        }
                    }
                    throw Bug()
                }
            }
            return [workflow]
        }
        try await play(code(count: 2)) { simulation in
            try await deploy(code(count: changed), simulation)
            try #require(try await pauseReason(simulation).contains("undo steps of that name"))
            try await deploy(code(count: 2), simulation)
            #expect(try await simulation.status(after: 150) == .failed)
        }
        #expect(world.effects == ["release 1", "release 0"])
    }

    @Test("an undo step after a keyed step does not take the record of another one", arguments: [1, 2])
    func afterKeyedSteps(count: Int) async throws {
        @Sendable func code(count: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    for item in 0..<2 {
                        _ = try await context.step("reserve", key: item) { _ in item }
                        guard item < count else { continue }
                        scope.undo("release") { try await $0.clock.sleep(for: .seconds(60)) }
                    }
                    throw Bug()
                }
            }
            return [workflow]
        }
        try await play(code(count: count)) { simulation in
            try await deploy(code(count: 3 - count), simulation)
            try #require(try await pauseReason(simulation).contains("undo steps of that name"))
            try await deploy(code(count: count), simulation)
            #expect(try await simulation.status(after: 150) == .failed)
        }
    }

    @Test("the pause for an early error names the step that its handler has run")
    func handlerStep() async throws {
        @Sendable func code(hasBug: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasBug {
                    try await world.step("refund", context)
                    throw Bug()
                }
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code(hasBug: false)) { simulation in
            try await deploy(code(hasBug: true), simulation)
            #expect(try await pauseReason(simulation).contains("step refund#0 has run as an added call"))
        }
    }

    @Test("a loop that drops its cancellation is reported, unlike shielded cleanup", arguments: [false, true])
    func droppedCancellation(isShielded: Bool) async throws {
        let code = Semantics.workflow { context in
            try? await context.sleep(for: .seconds(100))
            guard isShielded else { return try await context.sleep(for: .seconds(100)) }
            try await context.shielded { try await context.sleep(for: .seconds(100)) }
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(2))
            #expect(try await warnings(simulation).contains("has caught its cancellation") != isShielded)
        }
    }

    @Test("an undo step does not take the record of a removed step")
    func removedStep() async throws {
        @Sendable func code(hasStep: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasStep { try await world.step("notify", context) }
                _ = try await context.receive(Semantics.proceed)
                try await context.compensating { scope in
                    scope.undo("notify") { _ in world.add("apologize") }
                    throw Bug()
                }
            }
            return [workflow]
        }
        try await play(code(hasStep: true)) { simulation in
            try await deploy(code(hasStep: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(hasStep: true), simulation)
            #expect(try await simulation.status() == .failed)
        }
        #expect(world.effects == ["notify", "apologize"])
    }

    @Test(
        "a run that has begun an undo step does not end without it", arguments: ["fails", "continues", "step", "outer"])
    func abandonedUndo(change: String) async throws {
        @Sendable func code(isChanged: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                guard context.executionNumber == 1 else { return }
                try await context.compensating { outer in
                    if change == "outer" { outer.undo("refund") { _ in world.add("outer") } }
                    try await withCleanup(context) {
                        guard !isChanged else { return }
                        try await world.book("a", context) { throw Bug() }
                    }
                    if change == "step" { return try await world.step("refund", context) }
                    if change == "continues" { try await context.continueAsNew(NoInput()) }
                    throw Bug()
                }
            }
            return [workflow]
        }
        try await play(code(isChanged: false)) { simulation in
            try await deploy(code(isChanged: true), simulation)
            #expect(try await simulation.status(after: 120) == .paused)
        }
        #expect(world.effects == ["charge a", "refund a"])
    }

    @Test("a retry continues as new with a version that has been registered since the failure")
    func unknownVersion() async throws {
        let first = Semantics.workflow { try await $0.continueAsNew(NoInput(), version: 2) }
        let second = Workflow("subject", version: 2) { (_: NoInput, _: WorkflowContext) in 0 }
        try await play([first]) { simulation in
            try #require(try await simulation.status() == .failed)
            try await simulation.redeploy([first, second])
            try await simulation.control("run", .retry)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("a run that completes without a step that its cancellation has skipped says so", arguments: [false, true])
    func skippedStep(isRepeated: Bool) async throws {
        let code = Semantics.workflow { context in
            try await world.step("ship", context, seconds: 5)
            for _ in 0..<(isRepeated ? 2 : 1) { try? await world.step("capture", context) }
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status(after: 10) == .completed)
            #expect(try await warnings(simulation).contains("skipped step capture#0") != isRepeated)
        }
    }

    @Test("a cancellation that an earlier execution has dropped is still reported")
    func cancellationBeforeContinuation() async throws {
        let code = Semantics.workflow { context in
            try? await context.sleep(for: .seconds(100))
            try await context.continueAsNew(NoInput())
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status(after: 250) == .running)
            #expect(try await warnings(simulation).contains("has caught its cancellation"))
        }
    }

    @Test("a timeout that a deploy has widened and raised does not expire at its old deadline", arguments: [1, 50])
    func widenedTimeout(old: Int) async throws {
        @Sendable func code(isWide: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.withTimeout(.seconds(isWide ? 200 : old)) {
                    try await world.step("charge", context)
                    if isWide { _ = try await context.receive(Semantics.proceed) }
                }
                if !isWide { _ = try await context.receive(Semantics.proceed) }
            }
            return [workflow]
        }
        try await play(code(isWide: false)) { simulation in
            try await deploy(code(isWide: true), simulation)
            #expect(try await simulation.status(after: 100) == .running)
            #expect(try await simulation.status(after: 110) == .failed)
        }
    }

    @Test(
        "a cancellation at an added step does not skip the undo before a wait", arguments: [false, true], [false, true])
    func cancelledBeforeWait(sleeps: Bool, isStrict: Bool) async throws {
        @Sendable func code(audits: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    try await world.step("pay", context)
                    if audits { try await world.step("audit", context) }
                    scope.undo("refund") { _ in world.add("refund") }
                    if sleeps { try await context.sleep(for: .seconds(100)) }
                    _ = try await context.receive(Semantics.proceed)
                }
            }
            return [isStrict ? workflow.strict() : workflow]
        }
        try await play(code(audits: false)) { simulation in
            try await simulation.control("run", .pause)
            try await simulation.control("run", .cancel)
            try await deploy(code(audits: true), simulation)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(audits: false), simulation)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["pay", "refund"])
    }

    @Test("an interrupted undo step keeps its idempotency key if its loop has another order")
    func reorderedUndo() async throws {
        @Sendable func code(_ items: String...) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    for item in items {
                        _ = try await context.step("book", key: item) { _ in 0 }
                        scope.undo("refund") { step in
                            if item == "b" { try await step.clock.sleep(for: .seconds(60)) }
                            world.add("\(item) \(step.idempotencyKey.suffix(1))")
                        }
                    }
                    throw Bug()
                }
            }
            return [workflow]
        }
        try await play(code("a", "b", "c")) { simulation in
            try await deploy(code("c", "b", "a"), simulation)
            #expect(try await simulation.status(after: 100) == .failed)
        }
        #expect(world.effects == ["c 0", "b 1", "a 2"])
    }
}
