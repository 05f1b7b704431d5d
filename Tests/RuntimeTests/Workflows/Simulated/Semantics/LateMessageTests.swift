import Flotilla
import FlotillaIO
import FlotillaRouting
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Messages that arrive while nothing executes their run.
@Suite struct LateMessageTests: Deploying {
    private let world = Semantics.World()
    private static let accept = WorkflowSignal<Int>("accept")

    private static func isAccepted(_ form: String, _ context: WorkflowContext) async throws -> Bool {
        let limit = Duration.seconds(10)
        if form == "limit" { return try await context.receive(accept, within: limit) != nil }
        if form == "timeout" {
            return (try? await context.withTimeout(limit) { try await context.receive(accept) }) != nil
        }
        let count = Lock(0)
        async let _: Void = {
            while true {
                _ = try await context.receive(accept)
                count.withLock { $0 += 1 }
            }
        }()
        let holds: @Sendable () -> Bool = { count.withLock { $0 > 0 } }
        if form == "condition" { return try await context.condition("accepted", within: limit, holds) }
        return (try? await context.withTimeout(limit) { try await context.condition("accepted", holds) }) != nil
    }

    @Test(
        "a message wins against a deadline only if it came first",
        arguments: ["limit", "timeout", "condition", "both"],
        [false, true])
    func offer(form: String, isInTime: Bool) async throws {
        let code = [
            Semantics.workflow { context in
                try await world.step(try await Self.isAccepted(form, context) ? "accepted" : "expired", context)
                _ = try await context.receive(Semantics.proceed)
            }
        ]
        try await play(code) { simulation in
            try await simulation.control("run", .pause)
            if isInTime { try await simulation.signal("run", Self.accept, 1) }
            await simulation.advance(by: .seconds(20))
            try await simulation.signal("run", Self.accept, 2)
            #expect(try await check(code, simulation) == [])
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(2))
            try await deploy(code, simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == [isInTime ? "accepted" : "expired"])
    }

    @Test("a late message loses while the run also waits for a child")
    func besideChild() async throws {
        let child = Semantics.workflow("child") { _ = try await $0.receive(Semantics.proceed) }
        let parent = Semantics.workflow { context in
            async let _ = context.child(child, input: NoInput()).result()
            try await world.step(try await Self.isAccepted("limit", context) ? "accepted" : "expired", context)
        }
        try await play([parent, child]) { simulation in
            try await simulation.control("run", .pause)
            await simulation.advance(by: .seconds(20))
            try await simulation.signal("run", Self.accept, 1)
            try await simulation.control("run", .resume)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["expired"])
    }

    @Test("children that have ended in time win against an overdue timeout")
    func timelyChildren() async throws {
        let child = Semantics.workflow("child") { try await $0.sleep(for: .seconds(5)) }
        let parent = Semantics.workflow { context in
            try await context.withTimeout(.seconds(10)) {
                let first = try await context.child(child, id: "a")
                let second = try await context.child(child, id: "b")
                for started in [first, second] { _ = try await started.result() }
            }
        }
        try await play([parent, child]) { simulation in
            try await simulation.control("run", .pause)
            await simulation.advance(by: .seconds(20))
            try await simulation.control("run", .resume)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("a late completion loses against the wait's limit if its awakeable has a longer one")
    func awakeable() async throws {
        let token = Lock("")
        let code = Semantics.workflow { context in
            let offer = try await context.awakeable("offer", as: Int.self, within: .seconds(100))
            token.withLock { $0 = offer.token }
            try await world.step(try await offer.value(within: .seconds(10)) != nil ? "accepted" : "expired", context)
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .pause)
            await simulation.advance(by: .seconds(20))
            try await simulation.node(1).running().router.complete(
                token.withLock { $0 }, value: Array("1".utf8), reason: "", type: nil)
            try await simulation.control("run", .resume)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["expired"])
    }

    @Test("a message wins against a cancellation only if it came first", arguments: [false, true])
    func cancellation(isInTime: Bool) async throws {
        try await play([Semantics.workflow { _ = try await $0.receive(Semantics.proceed) }]) { simulation in
            try await simulation.control("run", .pause)
            if isInTime { try await simulation.signal("run", Semantics.proceed, 1) }
            try await simulation.control("run", .cancel)
            try await simulation.signal("run", Semantics.proceed, 2)
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(2))
            #expect(try await simulation.status() == (isInTime ? .completed : .cancelled))
        }
    }

    @Test("a message that arrives while the cancellation is being recorded does not overtake it", arguments: 0..<8)
    func duringRecord(delay: Int) async throws {
        try await play([Semantics.workflow { _ = try await $0.receive(Semantics.proceed) }]) { simulation in
            try await simulation.control("run", .pause)
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(5))
            async let resumed: Void = { _ = try await simulation.control("run", .resume) }()
            await simulation.advance(by: .microseconds(50 << delay))
            // The run may have ended by now.
            _ = try? await simulation.signal("run", Semantics.proceed, 1)
            try await resumed
            #expect(try await simulation.status() == .cancelled)
        }
    }

    @Test("an overdue timer lets the step for a timely message finish", arguments: [false, true], [false, true])
    func timelyStep(continues: Bool, isStrict: Bool) async throws {
        @Sendable func handle(_ context: WorkflowContext) async throws {
            while true { try await world.step("book \(try await context.receive(Self.accept))", context, seconds: 1) }
        }
        let workflow = Semantics.workflow { context in
            if continues, context.executionNumber == 1 {
                async let _: Void = handle(context)
                try await context.sleep(for: .seconds(10))
                try await context.continueAsNew(NoInput())
            } else if !continues {
                try? await context.withTimeout(.seconds(10)) { try await handle(context) }
            }
            try await handle(context)
        }
        let code: [any RegisterableWorkflow] = [isStrict ? workflow.strict() : workflow]
        try await play(code) { simulation in
            try await simulation.control("run", .pause)
            for number in 1...2 { try await simulation.signal("run", Self.accept, number) }
            await simulation.advance(by: .seconds(20))
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(5))
            try await deploy(code, simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["book 1", "book 2"])
    }

    /// Handles each message with two steps until its deadline.
    private func listener(seconds: Int = 1) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    while true {
                        let number = try await context.receive(Self.accept)
                        try await world.step("book \(number)", context, seconds: seconds)
                        try await world.step("mail \(number)", context)
                    }
                }
                try await context.sleep(for: .seconds(10))
                group.cancelAll()
            }
            try await world.step("close", context)
            _ = try await context.receive(Semantics.proceed)
        }
        return [workflow]
    }

    @Test(
        "an overdue timer waits for the handlers of timely messages, and not for a late one", arguments: [false, true])
    func backlog(hasLateMessage: Bool) async throws {
        try await play(listener()) { simulation in
            try await simulation.control("run", .pause)
            for number in 1...2 { try await simulation.signal("run", Self.accept, number) }
            await simulation.advance(by: .seconds(20))
            if hasLateMessage { try await simulation.signal("run", Self.accept, 3) }
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(3))
            #expect(world.effects.last == "close")
            try await deploy(listener(), simulation)
            #expect(try await pauseReason(simulation) == "running")
            #expect(try await warnings(simulation) == "")
        }
        #expect(world.effects == ["book 1", "mail 1", "book 2"] + (hasLateMessage ? [] : ["mail 2"]) + ["close"])
    }

    @Test("a crash in the handler of a timely message does not let the timer overtake the next one")
    func crashInBacklog() async throws {
        try await play(listener(seconds: 2)) { simulation in
            try await simulation.control("run", .pause)
            for number in 1...2 { try await simulation.signal("run", Self.accept, number) }
            await simulation.advance(by: .seconds(20))
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(1))
            simulation.crash(1)
            simulation.restart(1)
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(10))
        }
        #expect(world.effects == ["book 1", "mail 1", "book 2", "mail 2", "close"])
    }

    @Test("a handler that hangs delays an overdue timer only by the time that was left, with a warning")
    func hungBacklog() async throws {
        try await play(listener(seconds: 900)) { simulation in
            try await simulation.control("run", .pause)
            for number in 1...2 { try await simulation.signal("run", Self.accept, number) }
            await simulation.advance(by: .seconds(20))
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(12))
            #expect(try await warnings(simulation).contains("a message to 'accept' could not be delivered"))
        }
        #expect(world.effects == ["close"])
    }

    @Test("an overdue timeout lets an earlier timer lead to a timely message", arguments: [0, 8])
    func behindTimer(delay: Int) async throws {
        let code = Semantics.workflow { context in
            try await context.withTimeout(.seconds(20)) {
                try await context.sleep(for: .seconds(6))
                try await world.step("remind", context, seconds: 5)
                _ = try await context.receive(Self.accept)
            }
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .pause)
            await simulation.advance(by: .seconds(delay))
            try await simulation.signal("run", Self.accept, 1)
            await simulation.advance(by: .seconds(30))
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(6))
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["remind"])
    }

    @Test("a cancellation that skips the handler of an error is reported", arguments: [0, 1])
    func skippedHandler(failures: Int) async throws {
        let code = Semantics.workflow { context in
            do {
                try await world.step("ship", context, seconds: 6, failures: failures)
            } catch {
                try await world.step("refund", context)
            }
            try await world.step("mail", context)
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(8))
            #expect(try await simulation.status() == .cancelled)
            #expect(try await warnings(simulation).contains("has skipped step") == (failures == 1))
        }
    }

    @Test("a message whose step a later message cancels before its start is reported")
    func unhandled() async throws {
        let code = Semantics.workflow { context in
            async let _: Void = {
                while true { try await world.step("book \(try await context.receive(Self.accept))", context) }
            }()
            _ = try await context.receive(Semantics.proceed)
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .pause)
            try await simulation.signal("run", Self.accept, 1)
            try await simulation.signal("run", Semantics.proceed, 1)
            try await simulation.control("run", .resume)
            #expect(try await simulation.status() == .completed)
            #expect(try await warnings(simulation).contains("received and not handled"))
        }
        #expect(world.effects == [])
    }

    @Test("a replay that pauses consumes no message", arguments: [false, true])
    func pausedReplay(throwsError: Bool) async throws {
        @Sendable func code(isBad: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { while true { _ = try await context.receive(Self.accept) } }
                    try await world.book("a", context) {
                        if isBad, throwsError { throw Semantics.Declined() }
                        try await world.step(isBad ? "renamed" : "pack", context)
                    }
                    _ = try await context.receive(Semantics.proceed)
                    group.cancelAll()
                }
                for _ in 1...2 { try await world.step("late \(try await context.receive(Self.accept))", context) }
            }
            return [workflow.strict()]
        }
        try await play(code(isBad: false)) { simulation in
            try await simulation.control("run", .pause)
            try await simulation.signal("run", Semantics.proceed, 0)
            for number in 1...2 { try await simulation.signal("run", Self.accept, number) }
            try await deploy(code(isBad: true), simulation)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(isBad: false), simulation)
            #expect(try await pauseReason(simulation) == "completed")
        }
        #expect(world.effects == ["charge a", "pack", "late 1", "late 2"])
    }
}
