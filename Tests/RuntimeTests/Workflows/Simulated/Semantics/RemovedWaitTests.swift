import Flotilla
import FlotillaIO
import FlotillaRuns
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Deploys after which a wait or a value could take the record of another with the same name.
@Suite struct RemovedWaitTests: Deploying {
    private let world = Semantics.World()
    private static let paid = WorkflowSignal<Int>("paid")

    @Test("a sleep does not take the timer of a removed one with the same duration, and starts once that is accepted")
    func equalSleep() async throws {
        @Sendable func code(hasFirst: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasFirst { try await context.sleep(for: .seconds(20)) }
                try await world.step("reserve", context)
                _ = try await context.receive(Semantics.proceed)
                try await context.sleep(for: .seconds(20))
                try await world.step("charge", context)
            }
            return [workflow]
        }
        try await play(code(hasFirst: true)) { simulation in
            await simulation.advance(by: .seconds(25))
            try await deploy(code(hasFirst: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(1))
            #expect(try await pauseReason(simulation).contains("came earlier in the run than this code's timer"))
            try await accept(simulation)
            #expect(world.effects == ["reserve"])
            #expect(try await simulation.status(after: 25) == .completed)
        }
    }

    @Test("a recorded timeout keeps its own deadline after an earlier one with the same duration is removed")
    func equalTimeout() async throws {
        @Sendable func code(hasFirst: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let charge: @Sendable () async throws -> Void = { try await world.step("charge", context) }
                if hasFirst { try await context.withTimeout(.seconds(60), charge) } else { try await charge() }
                try await context.sleep(for: .seconds(50))
                try await context.withTimeout(.seconds(60)) { _ = try await context.receive(Semantics.proceed) }
            }
            return [workflow]
        }
        try await play(code(hasFirst: true)) { simulation in
            await simulation.advance(by: .seconds(52))
            try await deploy(code(hasFirst: false), simulation)
            #expect(try await simulation.status(after: 20) == .running)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("a loop that replays in another order neither pauses nor sleeps again", arguments: [false, true])
    func reorderedLoop(hasKeys: Bool) async throws {
        @Sendable func code(_ items: [String]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                for item in items {
                    if hasKeys {
                        _ = try await context.step("send", key: item) { _ in item }
                    } else {
                        try await world.step("send-\(item)", context)
                    }
                    if item == "a" || !hasKeys { try await context.sleep(for: .seconds(20)) }
                }
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code(["a", "b", "c"])) { simulation in
            await simulation.advance(by: .seconds(65))
            try await deploy(code(["c", "b", "a"]), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("a step that is added between expired waits does not make their limits look longer")
    func addedToPolling() async throws {
        @Sendable func code(reminds: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                while try await context.receive(Self.paid, within: .seconds(20)) == nil {
                    if reminds { try await world.step("remind", context) }
                }
            }
            return [workflow]
        }
        try await play(code(reminds: false)) { simulation in
            await simulation.advance(by: .seconds(62))
            try await deploy(code(reminds: true), simulation)
            try await simulation.signal("run", Self.paid, 1)
            #expect(try await simulation.status() == .completed)
        }
    }

    /// Reminds after each of the short waits, and cancels the order after a long one.
    private func dunning(_ limits: [Int?], isCondition: Bool) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            func wait(_ seconds: Int) async throws {
                if isCondition {
                    _ = try await context.condition("paid", within: .seconds(seconds)) { false }
                } else {
                    _ = try await context.receive(Self.paid, within: .seconds(seconds))
                }
            }
            try await world.step("invoice", context)
            for limit in limits {
                if let limit { try await wait(limit) }
                try await world.step("remind", context)
            }
            try await wait(100)
            try await world.step("cancel", context)
        }
        return [workflow]
    }

    @Test(
        "a long wait does not expire with the record of a removed one", arguments: [[nil, nil], [5]], [false, true])
    func expiredWait(limits: [Int?], isCondition: Bool) async throws {
        try await play(dunning([5, 5], isCondition: isCondition)) { simulation in
            await simulation.advance(by: .seconds(15))
            try await deploy(dunning(limits, isCondition: isCondition), simulation)
            #expect(try await pauseReason(simulation).contains("ends this code's wait at once, as expired"))
        }
        #expect(world.effects == ["invoice", "remind", "remind"])
    }

    @Test("waits that have expired stay expired after their limits are raised", arguments: [false, true])
    func longerLimits(isCondition: Bool) async throws {
        try await play(dunning([5, 5], isCondition: isCondition)) { simulation in
            await simulation.advance(by: .seconds(15))
            try await deploy(dunning([60, 60], isCondition: isCondition), simulation)
            #expect(try await simulation.status(after: 100) == .completed)
        }
        #expect(world.effects == ["invoice", "remind", "remind", "cancel"])
    }

    @Test(
        "a false condition does not pass with the record of another of its name", arguments: [[false, true], [false]])
    func reorderedConditions(predicates: [Bool]) async throws {
        @Sendable func code(_ predicates: [Bool]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                for holds in predicates { try await context.condition("ready") { holds } }
                try await world.step("ship", context)
            }
            return [workflow]
        }
        try await play(code([true, false])) { simulation in
            #expect(try await check(code(predicates), simulation) == [.pauses])
            try await deploy(code(predicates), simulation)
            #expect(try await pauseReason(simulation).contains("this code's predicate is false"))
        }
        #expect(world.effects.isEmpty)
    }

    @Test("a renamed uuid pauses a strict run, and gives another run a warning", arguments: [false, true])
    func renamedValue(isStrict: Bool) async throws {
        @Sendable func code(_ name: String) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                _ = try await context.uuid(name)
                try await world.step("charge", context)
                _ = try await context.receive(Semantics.proceed)
            }
            return [isStrict ? workflow.strict() : workflow.definition]
        }
        try await play(code("")) { simulation in
            try await deploy(code("payment"), simulation)
            let text = try await isStrict ? pauseReason(simulation) : warnings(simulation)
            #expect(text.contains("$uuid/payment") && text.contains("new before"))
        }
    }

    @Test("removing the first of several sleeps in a row does not shorten the last", arguments: [[60], [1, 60]])
    func sleepsInARow(middle: [Int]) async throws {
        @Sendable func sleeps(_ durations: [Duration]) -> [any RegisterableWorkflow] {
            [Semantics.workflow { for duration in durations { try await $0.sleep(for: duration) } }]
        }
        let kept = (middle + [100]).map { Duration.seconds($0) }
        try await play(sleeps([.milliseconds(200)] + kept)) { simulation in
            try await deploy(sleeps(kept), simulation)
            #expect(try await simulation.status(after: 145) == .running)
            #expect(try await simulation.status(after: 15) == .completed)
        }
    }

    @Test(
        "a long wait does not get the deadline of a removed one that was open",
        arguments: ["sleep", "signal", "condition"], [false, true])
    func openWait(kind: String, isStrict: Bool) async throws {
        @Sendable func code(hasFirst: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                func wait(_ seconds: Int) async throws {
                    switch kind {
                    case "sleep": try await context.sleep(for: .seconds(seconds))
                    case "signal": _ = try await context.receive(Self.paid, within: .seconds(seconds))
                    default: _ = try await context.condition("paid", within: .seconds(seconds)) { false }
                    }
                }
                if hasFirst { try await wait(30) }
                try await world.step("remind", context)
                try await wait(100)
                try await world.step("cancel", context)
            }
            return [isStrict ? workflow.strict() : workflow.definition]
        }
        try await play(code(hasFirst: true)) { simulation in
            try await deploy(code(hasFirst: false), simulation)
            if isStrict { try await accept(simulation) }
            try #require(try await simulation.status() == .paused && world.effects == ["remind"])
            try await accept(simulation)
            try await deploy(code(hasFirst: false), simulation)
            if kind == "sleep" { #expect(try await simulation.status(after: 60) == .running) }
            #expect(try await simulation.status(after: 50) == .completed)
        }
        #expect(world.effects == ["remind", "cancel"])
    }

    @Test(
        "a step that is added before a wait with about the same limit does not pause", arguments: [false, true],
        [50, 100, 110])
    func similarWait(isSleep: Bool, seconds: Int) async throws {
        @Sendable func code(isNew: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                async let other: Void = context.sleep(for: .seconds(40), name: "other")
                if isNew { try await world.step("audit", context) }
                let limit = Duration.seconds(isNew ? seconds : 100)
                if isSleep {
                    try await context.sleep(for: limit)
                } else {
                    _ = try await context.receive(Self.paid, within: limit)
                }
                try await other
            }
            return [workflow]
        }
        try await play(code(isNew: false)) { simulation in
            if !isSleep { await simulation.advance(by: .seconds(45)) }
            try await deploy(code(isNew: true), simulation)
            #expect(try await simulation.status(after: 100) == .completed)
        }
    }

    @Test("a rollback completes a run whose sleeps have run ahead of a removed child")
    func sleepsAheadOfChild() async throws {
        let child = Semantics.workflow("child") { try await $0.sleep(for: .seconds(20)) }
        @Sendable func code(hasChild: Bool) -> [any RegisterableWorkflow] {
            let parent = Semantics.workflow { context in
                guard context.executionNumber == 1 else { return }
                if hasChild { _ = try await context.child(child, input: NoInput()).result() }
                for length in [100, 200] { try await context.sleep(for: .milliseconds(length)) }
                try await context.continueAsNew(NoInput())
            }
            return [parent, child]
        }
        try await play(code(hasChild: true)) { simulation in
            try await deploy(code(hasChild: false), simulation)
            #expect(try await pauseReason(simulation).contains("continues as new"))
            try await deploy(code(hasChild: true), simulation)
            await simulation.advance(by: .seconds(30))
            #expect(try await pauseReason(simulation) == "completed")
        }
    }

    @Test("a rollback completes a run that has got past a removed child of one branch", arguments: [false, true])
    func waitsAheadOfChild(isStrict: Bool) async throws {
        let child = Workflow<Int, NoInput>("child", version: 1) { seconds, context in
            try await context.sleep(for: .seconds(seconds))
            return NoInput()
        }
        @Sendable func code(hasChild: Bool) -> [any RegisterableWorkflow] {
            let parent = Semantics.workflow { context in
                try await withThrowingDiscardingTaskGroup { group in
                    if hasChild { group.addTask { _ = try await context.child(child, input: 20).result() } }
                    try await context.sleep(for: .seconds(3))
                }
                _ = try await context.receive(Semantics.proceed)
                try await context.sleep(for: .seconds(1))
                _ = try await context.child(child, input: 1).result()
            }
            return [isStrict ? parent.strict() : parent, child]
        }
        try await play(code(hasChild: true)) { simulation in
            try await simulation.signal("run", Semantics.proceed, 1)
            try await deploy(code(hasChild: false), simulation)
            await simulation.advance(by: .seconds(3))
            #expect(try await pauseReason(simulation).contains("came earlier in the run"))
            try await deploy(code(hasChild: true), simulation)
            await simulation.advance(by: .seconds(30))
            #expect(try await pauseReason(simulation) == "completed")
        }
    }

    @Test("a write that takes the record of a removed one gives a warning", arguments: [false, true])
    func removedWrite(isRemoved: Bool) async throws {
        @Sendable func code(_ values: [String]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                for value in values { try await context.emit(value) }
                _ = try await context.receive(Semantics.proceed)
                try await context.emit("done")
            }
            return [workflow]
        }
        try await play(code(["a", "b"])) { simulation in
            try await deploy(code(isRemoved ? ["a"] : ["a", "b"]), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
            #expect(try await warnings(simulation).contains("was not stored") == isRemoved)
        }
    }

    @Test("an open wait does not get the message of a removed one", arguments: [false, true])
    func openLaterWait(isMessageEarly: Bool) async throws {
        @Sendable func code(waitsTwice: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if isMessageEarly { try await context.sleep(for: .seconds(5)) }
                if waitsTwice { _ = try await context.receive(Semantics.proceed) }
                try await world.step("quote", context)
                try await world.step("pay \(try await context.receive(Semantics.proceed))", context)
            }
            return [workflow]
        }
        try await play(code(waitsTwice: true)) { simulation in
            try await simulation.signal("run", Semantics.proceed, 1, from: ("test", 1))
            await simulation.advance(by: .seconds(10))
            try await deploy(code(waitsTwice: false), simulation)
            try #require(try await pauseReason(simulation).contains("would get its message again"))
            try await simulation.signal("run", Semantics.proceed, 2, from: ("test", 2))
            try await deploy(code(waitsTwice: true), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["quote", "pay 2"])
    }
}
