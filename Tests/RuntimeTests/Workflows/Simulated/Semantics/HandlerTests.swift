import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct HandlerTests: Deploying {
    private let world = Semantics.World()
    private static let add = WorkflowSignal<Int>("add")
    private static let withdraw = WorkflowUpdate<Int, Int>("withdraw")

    private func account(limit: Int = 100, hasBug: Bool = false, waits: Bool = true) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            let balance = context.variable(100)
            let handlers: [MessageHandler] = [
                .on(Self.add) {
                    try await world.step("add \($0)", context, seconds: abs($0), failures: $0 < 0 ? 1 : 0)
                },
                .on(Self.withdraw, validator: { if $0 > min(limit, balance.value) { throw Semantics.Declined() } }) {
                    amount in
                    if hasBug || amount == 13 { throw Semantics.Declined(code: 13) }
                    balance.update { $0 -= amount }
                    try await world.step("pay \(amount)", context)
                    try await context.sleep(for: .seconds(amount))
                    return amount
                },
            ]
            try await context.withHandlers(handlers) {
                _ = try await context.receive(Semantics.proceed)
                if waits { try await context.waitForHandlers() }
            }
        }
        return [workflow]
    }

    private func withdraw(_ amount: Int, _ node: Node) async throws -> String {
        do {
            return "\(try await node.update("run", Self.withdraw, amount, updateID: "u\(amount)"))"
        } catch let error as WorkflowError {
            return "\(error.code) \(error.cause(as: Semantics.Declined.self)?.code ?? 0)"
        }
    }

    @Test("handlers run concurrently, and the function can wait for them across a crash")
    func concurrent() async throws {
        try await play(account()) { simulation in
            for seconds in [20, 1] { try await simulation.signal("run", Self.add, seconds) }
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .running)
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 30) == .completed)
            #expect(try await warnings(simulation) == "")
        }
        #expect(world.effects == ["add 1", "add 20"])
    }

    @Test("a refusal leaves no record on any node, also of an evicted run", arguments: [2, 120])
    func refusal(idle: Int) async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: account()) { simulation in
            try await simulation.submit(Semantics.workflow { _ in }, id: "run")
            await simulation.advance(by: .seconds(idle))
            for node in 1...3 { #expect(try await withdraw(101, simulation.node(node)) == "rejected 51") }
            #expect(try await simulation.node(1).history(of: "run").events.count { $0.kind == "message" } == 0)
            for node in 1...3 { #expect(try await withdraw(60, simulation.node(node)) == "60") }
            #expect(try await withdraw(13, simulation.node(2)) == "rejected 13")
        }
        #expect(world.effects == ["pay 60"])
    }

    @Test("a validator runs again at the receipt, and a replay keeps its verdicts")
    func changedValidator() async throws {
        try await play(account(limit: 70)) { simulation in
            try await simulation.control("run", .pause)
            for amount in [80, 60, 50] {
                try await simulation.node(1).startUpdate("run", Self.withdraw, amount, updateID: "u\(amount)")
            }
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(2))
            for limit in [1, 100] {
                #expect(try await check(account(limit: limit), simulation) == [])
                try await deploy(account(limit: limit), simulation)
            }
            #expect(try await simulation.node(1).result(of: "run", Self.withdraw, updateID: "u60") == 60)
            for amount in [80, 50] { #expect(try await withdraw(amount, simulation.node(1)) == "rejected 51") }
            let unknown = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).result(of: "run", Self.withdraw, updateID: "other")
            }
            #expect(unknown?.code == .notFound)
        }
        #expect(world.effects == ["pay 60"])
    }

    @Test("a bug in a deploy pauses the run instead of rejecting a half-done update")
    func bug() async throws {
        try await play(account()) { simulation in
            try await simulation.node(1).startUpdate("run", Self.withdraw, 60, updateID: "u60")
            await simulation.advance(by: .seconds(2))
            try await deploy(account(hasBug: true), simulation)
            #expect(try await pauseReason(simulation).contains("has failed during replay"))
            try await deploy(account(), simulation)
            #expect(try await withdraw(60, simulation.node(1)) == "60")
        }
        #expect(world.effects == ["pay 60"])
    }

    @Test("a handler that the function's end cuts off is reported to its sender and to operators")
    func unfinished() async throws {
        try await play(account(waits: false)) { simulation in
            try await simulation.node(1).startUpdate("run", Self.withdraw, 60, updateID: "u60")
            await simulation.advance(by: .seconds(2))
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
            #expect(try await withdraw(60, simulation.node(1)) == "wrongState 0")
            #expect(try await warnings(simulation).contains("the handler of update/withdraw#0 was cancelled"))
        }
    }

    @Test("the error of a signal's handler fails the run, and a retry finishes all handlers")
    func failure() async throws {
        try await play(account()) { simulation in
            for seconds in [5, -1] { try await simulation.signal("run", Self.add, seconds) }
            #expect(try await simulation.status() == .failed)
            try await simulation.control("run", .retry)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status(after: 10) == .completed)
            #expect(try await warnings(simulation) == "")
        }
        #expect(world.effects == ["add -1 failed", "add -1", "add 5"])
    }

    @Test("the handlers of a cancelled run still change its state, and start no step")
    func cancellation() async throws {
        let code = Semantics.workflow { context in
            let isConfirmed = context.variable(false)
            let handler = MessageHandler.on(Self.add) { _ in
                isConfirmed.set(true)
                try await world.step("late", context)
            }
            try await context.withHandlers([handler]) {
                do { try await context.sleep(for: .days(1)) } catch {
                    try await context.condition("confirmed") { isConfirmed.value }
                    try await world.step("cleanup", context)
                    throw error
                }
            }
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status() == .running)
            try await simulation.signal("run", Self.add, 1)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["cleanup"])
    }

    @Test("a handler can neither wait for itself nor continue as new", arguments: [false, true])
    func misuse(continues: Bool) async throws {
        let code = Semantics.workflow { context in
            let handler = MessageHandler.on(Self.add) { _ in
                if continues { try await context.continueAsNew(NoInput()) }
                try await context.waitForHandlers()
            }
            try await context.withHandlers([handler]) { try await context.sleep(for: .days(1)) }
        }
        try await play([code]) { simulation in
            try await simulation.signal("run", Self.add, 1)
            #expect(try await simulation.status() == .failed)
            #expect(try await simulation.node(1).describe("run").failure?.message.hasPrefix("a handler cannot") == true)
        }
    }

    @Test("a busy run handles each message once across continuations and crashes", arguments: UInt64(1)...3)
    func busy(seed: UInt64) async throws {
        let sum = Workflow("sum", version: 1) { (carried: [Int], context: WorkflowContext) -> [Int] in
            let seen = context.variable(carried)
            let note: @Sendable (Int) async throws -> Int = { value in
                let result = try await context.step("echo") { step in
                    try await step.clock.sleep(for: .milliseconds(value % 7 * 40))
                    return value
                }
                seen.update { $0.append(result) }
                return result
            }
            return try await context.withHandlers([
                .on(Self.add) { _ = try await note($0) }, .on(Self.withdraw, validator: { _ in }, note),
            ]) {
                try await context.condition("enough") { seen.value.count >= min(60, carried.count + 7) }
                try await context.waitForHandlers(stopping: true)
                if seen.value.count < 60 { try await context.continueAsNew(seen.value) }
                return seen.value.sorted()
            }
        }
        try await withSimulation(seed: seed, nodes: 3, workflows: [sum]) { simulation in
            try await simulation.submit(sum, id: "run", input: [])
            for value in stride(from: 0, to: 60, by: 2) {
                try await simulation.signal("run", Self.add, value)
                try await simulation.ask {
                    try await $0.startUpdate("run", Self.withdraw, value + 1, updateID: "u\(value)")
                }
                await simulation.advance(by: .milliseconds(50))
                guard value % 10 == 8 else { continue }
                simulation.crash(value % 3 + 1)
                simulation.restart(value % 3 + 1)
                try await simulation.untilFormed()
            }
            #expect(try await simulation.status(after: 30) == .completed)
            #expect(try await simulation.node(1).result(of: "run", as: [Int].self) == Array(0..<60))
            #expect(try await simulation.node(2).result(of: "run", Self.withdraw, updateID: "u4") == 5)
        }
    }

    @Test("a refused update lets no later message overtake the next update")
    func order() async throws {
        let code = Semantics.workflow { context in
            let handlers: [MessageHandler] = [
                .on(Self.add) { world.add("add \($0)") },
                .on(Self.withdraw, validator: { if $0 > 100 { throw Semantics.Declined() } }) { amount in
                    world.add("pay \(amount)")
                    return amount
                },
            ]
            try await context.withHandlers(handlers) { try await context.sleep(for: .days(1)) }
        }
        try await play([code]) { simulation in
            try await simulation.control("run", .pause)
            for amount in [101, 1] {
                try await simulation.node(1).startUpdate("run", Self.withdraw, amount, updateID: "u\(amount)")
            }
            try await simulation.signal("run", Self.add, 0)
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(3))
            #expect(try await check([code], simulation) == [])
        }
        // The check has replayed the run.
        #expect(world.effects == ["pay 1", "add 0", "pay 1", "add 0"])
    }

    @Test("a function that continues after a timeout rejects the updates that it has cut off")
    func timeout() async throws {
        let code = Semantics.workflow { context in
            let handler = MessageHandler.on(Self.withdraw) { _ in try await context.receive(Self.add) }
            try? await context.withTimeout(.seconds(9)) {
                try await context.withHandlers([handler]) { try await context.sleep(for: .days(1)) }
            }
            _ = try await context.receive(Semantics.proceed)
        }
        try await play([code]) { (simulation) throws in
            #expect(try await withdraw(1, simulation.node(1)) == "rejected 0")
            #expect(try await check([code], simulation) == [])
        }
    }

    @Test("a retry does not redo the step of a rejected update")
    func retriedRejection() async throws {
        let code = Semantics.workflow { context in
            let handler = MessageHandler.on(Self.withdraw) { amount in
                try await world.step("pay", context, failures: 1)
                return amount
            }
            try await context.withHandlers([handler]) { try await context.sleep(for: .seconds(4)) }
            throw Semantics.Declined()
        }
        try await play([code]) { simulation in
            #expect(try await withdraw(1, simulation.node(1)) == "rejected 51")
            #expect(try await simulation.status() == .failed)
            try await simulation.control("run", .retry)
            #expect(try await simulation.status() == .failed)
        }
        #expect(world.effects == ["pay failed"])
    }

    @Test("a lock that a failed handler has released is held again after a retry", arguments: [false, true])
    func retriedLock(isOwnError: Bool) async throws {
        @Sendable func code(hasBug: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let isLocked = context.variable(false)
                let handler = MessageHandler.on(Self.add) { number in
                    try await context.condition("unlocked") { !isLocked.value }
                    isLocked.set(true)
                    defer { isLocked.set(false) }
                    try await world.step("in \(number)", context, seconds: 1)
                    if hasBug { throw Semantics.Declined() }
                    try await world.step("out", context, seconds: 3, failures: isOwnError ? 0 : 1)
                }
                try await context.withHandlers([handler]) { try await context.sleep(for: .days(1)) }
            }
            return [workflow]
        }
        try await play(code(hasBug: isOwnError)) { simulation in
            for number in 1...2 {
                try await simulation.signal("run", Self.add, number)
                await simulation.advance(by: .milliseconds(100))
            }
            #expect(try await simulation.status(after: 10) == .failed)
            try await simulation.redeploy(code(hasBug: false))
            try await simulation.control("run", .retry)
            await simulation.advance(by: .seconds(20))
            try await deploy(code(hasBug: false), simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects.filter { $0 != "out failed" } == ["in 1", "out", "in 2", "out"])
    }

    @Test("a retry redoes a step of the function whose error has also rejected an update")
    func sharedFailure() async throws {
        let code = Semantics.workflow { context in
            let failure = context.variable((any Error)?.none)
            let handler = MessageHandler.on(Self.withdraw) { amount in
                if let error = failure.value { throw error }
                return amount
            }
            try await context.withHandlers([handler]) {
                do { try await world.step("pay", context, failures: 1) } catch {
                    failure.set(error)
                    try await context.sleep(for: .seconds(4))
                    throw error
                }
            }
        }
        try await play([code]) { simulation in
            #expect(try await withdraw(1, simulation.node(1)) == "rejected 51")
            #expect(try await simulation.status() == .failed)
            try await simulation.control("run", .retry)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["pay failed", "pay"])
    }

    @Test(
        "a run does not continue as new without a removed handler, and a rollback loses nothing",
        arguments: [false, true])
    func removed(isStrict: Bool) async throws {
        @Sendable func code(hasHandler: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                guard context.executionNumber == 1 else { return }
                let handler = MessageHandler.on(Self.add) { try await world.step("add \($0)", context, seconds: 1) }
                try await context.withHandlers(hasHandler ? [handler] : []) {
                    _ = try await context.receive(Semantics.proceed)
                    try await context.waitForHandlers(stopping: true)
                }
                try await context.continueAsNew(NoInput())
            }
            return [isStrict ? workflow.strict() : workflow]
        }
        try await play(code(hasHandler: true)) { simulation in
            try await simulation.signal("run", Self.add, 1)
            await simulation.advance(by: .seconds(5))
            try await deploy(code(hasHandler: false), simulation)
            try await simulation.signal("run", Self.add, 2)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(hasHandler: true), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["add 1", "add 2"])
    }

    @Test("a step that moves to the handler of a later message pauses the run", arguments: [false, true])
    func moved(isAccepted: Bool) async throws {
        @Sendable func code(threshold: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let handler = MessageHandler.on(Self.add) {
                    if $0 == threshold { try await world.step("bonus", context) }
                }
                try await context.withHandlers([handler]) { try await context.sleep(for: .days(1)) }
            }
            return [workflow]
        }
        try await play(code(threshold: 1)) { simulation in
            try await simulation.signal("run", Self.add, 1)
            await simulation.advance(by: .seconds(5))
            try await deploy(code(threshold: 2), simulation)
            try await simulation.signal("run", Self.add, 2)
            try #require(try await simulation.status() == .paused)
            if isAccepted { try await accept(simulation) } else { try await deploy(code(threshold: 1), simulation) }
            #expect(try await simulation.status() == .running)
        }
        #expect(world.effects.count == (isAccepted ? 2 : 1))
    }

    @Test("a fork from the step of one handler warns of what it takes from another", arguments: [0, 20])
    func fork(gap: Int) async throws {
        try await play(account()) { simulation in
            for seconds in [1, 5] {
                try await simulation.signal("run", Self.add, seconds)
                await simulation.advance(by: .seconds(gap))
            }
            await simulation.advance(by: .seconds(10))
            try await simulation.node(1).fork("run", from: "signal/add[0]/add 1", id: "fork")
            let warning = try await simulation.node(1).describe("fork").warnings?.first ?? ""
            #expect(warning.hasPrefix("this fork lacks " + (gap == 0 ? "signal/add[1]/add 5#0" : "signal/add#1")))
        }
    }

    @Test("a retry does not carry out an update that was rejected while the run was failing")
    func lateRejection() async throws {
        let code = Semantics.workflow { context in
            let handler = MessageHandler.on(Self.withdraw) { amount in
                do { try await world.step("pay", context, seconds: 9) } catch { throw Semantics.Declined() }
                return amount
            }
            try await context.withHandlers([handler]) {
                try await world.step("ship", context, seconds: 5, failures: 1)
                try await context.waitForHandlers()
            }
        }
        try await play([code]) { simulation in
            #expect(try await withdraw(1, simulation.node(1)) == "rejected 51")
            #expect(try await simulation.status() == .failed)
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(after: 30) == .completed)
        }
        #expect(world.effects == ["ship failed", "ship"])
    }

    @Test("a retry does not carry out an update that was rejected because its handler was cancelled")
    func retryAfterCancelledHandler() async throws {
        let workflow = Semantics.workflow { context in
            let handler = MessageHandler.on(Self.withdraw) { amount in
                try await world.step("hold", context, seconds: 30)
                try await world.step("pay", context)
                return amount
            }
            do {
                try await context.withHandlers([handler]) {
                    try await world.step("check", context, seconds: 10, failures: 1)
                    try await context.waitForHandlers()
                }
            } catch {
                try await context.sleep(for: .seconds(60))
                throw error
            }
        }
        try await play([workflow]) { simulation in
            #expect(try await withdraw(5, simulation.node(1)) == "rejected 0")
            await simulation.advance(by: .seconds(120))
            try await simulation.control("run", .retry)
            await simulation.advance(by: .seconds(120))
            #expect(try await simulation.status() != .running)
        }
        #expect(world.effects.count { $0 == "hold" } <= 1 && !world.effects.contains("pay"))
    }

    @Test("a retry pauses before it continues a rejected handler that was only waiting")
    func retryAfterWaitingHandler() async throws {
        let workflow = Semantics.workflow { context in
            let isChecked = context.variable(false)
            let handler = MessageHandler.on(Self.withdraw) { amount in
                try await context.condition("checked") { isChecked.value }
                try await world.step("pay", context)
                return amount
            }
            do {
                try await context.withHandlers([handler]) {
                    try await world.step("check", context, seconds: 10, failures: 1)
                    isChecked.set(true)
                    try await context.waitForHandlers()
                }
            } catch {
                try await context.sleep(for: .seconds(60))
                throw error
            }
        }
        try await play([workflow]) { simulation in
            #expect(try await withdraw(5, simulation.node(1)) == "rejected 0")
            await simulation.advance(by: .seconds(120))
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(after: 30) == .paused)
            #expect(!world.effects.contains("pay"))
            _ = try await simulation.ask { try await $0.resumeAccepting("run") }
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("after continue-as-new, an update's ID repeats its answer, and is refused for another update")
    func reusedID() async throws {
        let workflow = Semantics.workflow { context in
            try await context.withHandlers([.on(Self.withdraw) { $0 }]) {
                _ = try await context.receive(Semantics.proceed)
            }
            try await context.continueAsNew(0)
        }
        try await play([workflow]) { simulation in
            let node = try simulation.node(1)
            for _ in 0..<3 {
                #expect(try await withdraw(5, node) == "5")
                let error = await #expect(throws: WorkflowError.self) {
                    try await node.update("run", WorkflowUpdate<Int, Int>("refund"), 5, updateID: "u5")
                }
                #expect(error?.code == .conflict)
                try await simulation.signal("run", Semantics.proceed, 1)
                await simulation.advance(by: .seconds(2))
            }
        }
    }
}
