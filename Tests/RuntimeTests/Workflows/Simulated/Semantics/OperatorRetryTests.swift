import Flotilla
import FlotillaSimulation
import FlotillaWorkflows
import Testing

@testable import RuntimeTestSupport

@Suite struct OperatorRetryTests {
    private let world = Semantics.World()

    private func retry(
        after seconds: Int = 5, besides others: [any RegisterableWorkflow] = [],
        _ body: @escaping @Sendable (WorkflowContext) async throws -> Void
    ) async throws {
        try await Semantics.play(Semantics.workflow("subject", body), besides: others) { simulation in
            #expect(try await simulation.status(after: seconds) == .failed)
            try await simulation.redeploy()
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(after: 30) == .completed)
        }
    }

    @Test("a retry redoes the failure and the siblings that it cancelled, and nothing that had completed")
    func siblings() async throws {
        try await retry { context in
            _ = try await context.map([0, 1, 9]) {
                try await world.step("item \($0)", context, seconds: $0, failures: $0 == 1 ? 1 : 0)
            }
            .get()
        }
        #expect(world.effects == ["item 0", "item 1 failed", "item 1", "item 9"])
    }

    @Test("a retry after the fix of a branch's own error redoes the sibling that it cancelled")
    func ownError() async throws {
        struct Bug: Error {}
        let version = { @Sendable [world] (hasBug: Bool) in
            Semantics.workflow { context in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await world.step("ship", context, seconds: 9) }
                    group.addTask {
                        try await world.step("load", context, seconds: 1)
                        if hasBug { throw Bug() }
                    }
                    for try await _ in group {}
                }
            }
        }
        try await Semantics.play(version(true)) { simulation in
            #expect(try await simulation.status(after: 5) == .failed)
            try await simulation.redeploy([version(false)])
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(after: 30) == .completed)
        }
        #expect(world.effects == ["load", "ship"])
    }

    @Test("a failure that the code handled stays recorded, even if it came after the failure that ended the run")
    func handled() async throws {
        try await retry { context in
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await world.step("ship", context, failures: 1) }
                group.addTask {
                    do { try await world.step("card", context, seconds: 1, failures: 1) } catch {
                        try await world.step("invoice", context)
                    }
                }
                try await group.waitForAll()
            }
        }
        #expect(world.effects == ["ship failed", "card failed", "invoice", "ship"])
    }

    @Test("a redone call keeps its key after an earlier retry has changed the order of the calls")
    func reordered() async throws {
        @Sendable func charge(_ who: String, _ context: WorkflowContext, after seconds: Int = 0) async throws {
            if seconds > 0 { try await context.sleep(for: .seconds(seconds), name: who) }
            var call = StepCall(hosted: "charge", key: nil, policy: nil, runs: .atLeastOnce)
            call.arguments = Array(who.utf8)
            let receipt = try await context.step(call) { _ in
                world.add(who)
                guard world.effects.filter({ $0 == who }) != ["ann"] else { throw Semantics.Declined() }
                return who
            }
            if receipt != who { world.add("\(who) got \(receipt)") }
        }
        let workflow = Semantics.workflow { context in
            let failures = await withThrowingTaskGroup(of: Void.self) { group in
                var failures: [any Error] = []
                group.addTask { try await world.step("load", context, failures: 1) }
                group.addTask { try await charge("bob", context, after: 1) }
                // The other customers wait for a free slot.
                if case .failure(let error)? = await group.nextResult() { failures.append(error) }
                group.addTask {
                    var failure: (any Error)?
                    do { try await charge("ann", context) } catch { failure = error }
                    try await charge("cy", context, after: 2)
                    if let failure { throw failure }
                }
                while let result = await group.nextResult() {
                    if case .failure(let error) = result { failures.append(error) }
                }
                return failures
            }
            if let first = failures.first { throw first }
        }
        try await Semantics.play(workflow) { simulation in
            for _ in 0..<2 {
                #expect(try await simulation.status(after: 5) == .failed)
                try await simulation.control("run", .retry)
            }
            #expect(try await simulation.status(after: 30) == .completed)
        }
        #expect(world.effects == ["load failed", "ann", "bob", "cy", "load", "ann"])
    }

    @Test("the equal calls after a redone one keep their results, also in a later replay")
    func equalCalls() async throws {
        let workflow = Semantics.workflow { context in
            var (tickets, failures) = ([Int](), [any Error]())
            for _ in 0..<3 {
                var call = StepCall(hosted: "ticket", key: nil, policy: nil, runs: .atLeastOnce)
                call.arguments = Array("[]".utf8)
                do {
                    let ticket = try await context.step(call) { _ in
                        world.add("ticket")
                        guard world.effects.count > 1 else { throw Semantics.Declined() }
                        return world.effects.count
                    }
                    tickets.append(ticket)
                } catch { failures.append(error) }
            }
            if let first = failures.first { throw first }
            world.add("\(tickets)")
            try await context.sleep(for: .seconds(20))
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.control("run", .retry)
            #expect(try await simulation.status() == .running)
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 30) == .completed)
        }
        #expect(world.effects == ["ticket", "ticket", "ticket", "ticket", "[4, 2, 3]", "[4, 2, 3]"])
    }

    @Test("a retry after compensation is refused with a fork command that starts the scope over")
    func compensated() async throws {
        let workflow = Semantics.workflow { context in
            try await world.step("reserve", context)
            try await world.book("order", context) { try await world.step("ship", context, failures: 1) }
        }
        try await Semantics.play(workflow) { simulation in
            let error = await #expect(throws: WorkflowError.self) { try await simulation.control("run", .retry) }
            #expect(error?.message.hasSuffix("flotilla workflow fork run --from 'charge order#0'") == true)
            try await simulation.node(1).fork("run", from: "charge order", id: "again")
            #expect(try await simulation.status(of: "again") == .completed)
        }
        #expect(world.effects == ["reserve", "charge order", "ship failed", "refund order", "charge order", "ship"])
    }

    @Test("a scope that was compensated and handled does not prevent the retry of a later failure")
    func compensatedEarlier() async throws {
        try await retry { context in
            _ = try? await world.book("hotel", context) { try await world.step("confirm", context, failures: 1) }
            try await world.step("mail", context, failures: 1)
        }
        #expect(world.effects == ["charge hotel", "confirm failed", "refund hotel", "mail failed", "mail"])
    }

    @Test("a retry does not redo a step that a handled timeout cancelled after the failure")
    func handledTimeout() async throws {
        try await retry { context in
            async let shipped: Void = world.step("ship", context, failures: 1)
            _ = try? await context.withTimeout(.seconds(1)) { try await world.step("quote", context, seconds: 9) }
            try await shipped
        }
        #expect(world.effects == ["ship failed", "ship"])
    }

    @Test("a retry starts a timeout over, however long ago the run failed")
    func timeout() async throws {
        try await retry(after: 60) { context in
            try await context.withTimeout(.seconds(10)) {
                try await world.step("ship", context, seconds: 2, failures: 1)
            }
        }
        #expect(world.effects == ["ship failed", "ship"])
    }

    @Test("a fork from a step that a timeout cancelled starts that timeout over", arguments: ["ship", "mail"])
    func forkAfterTimeout(step: String) async throws {
        let workflow = Semantics.workflow { context in
            try await world.step("reserve", context)
            let seconds = world.effects.contains("gave up") ? 0 : 9
            do {
                try await context.withTimeout(.seconds(1)) {
                    async let mailed: Void = world.step("mail", context, seconds: seconds)
                    try await world.step("ship", context, seconds: seconds)
                    try await mailed
                }
            } catch {
                try await world.step("gave up", context)
                throw error
            }
        }
        try await Semantics.play(workflow) { simulation in
            #expect(try await simulation.status(after: 5) == .failed)
            try await simulation.node(1).fork("run", from: step, id: "again")
            #expect(try await simulation.status(of: "again") == .completed)
        }
        #expect(world.effects.sorted() == ["gave up", "mail", "reserve", "ship"])
    }

    @Test(
        "a retry continues a failed child and the children that its failure closed",
        arguments: [ParentClosePolicy.terminate, .cancel])
    func children(policy: ParentClosePolicy) async throws {
        let child = Workflow("child", version: 1) { (number: Int, context: WorkflowContext) in
            try await world.step("begin \(number)", context)
            try await context.sleep(for: .seconds(number))
            try await world.step("end \(number)", context, failures: number == 1 ? 1 : 0)
        }
        try await retry(besides: [child]) { context in
            _ = try await context.map([1, 20]) {
                try await context.child(child, input: $0, whenParentEnds: policy).result()
            }.get()
        }
        #expect(world.effects.sorted() == ["begin 1", "begin 20", "end 1", "end 1 failed", "end 20"])
    }

    @Test("a retry calls an object again that rejected the call")
    func object() async throws {
        let take = ObjectMethod<Int, Int>("take")
        let stock = DurableObject("stock", version: 1, initial: 0).on(take) { (_: inout Int, _: Int) in
            world.add("take")
            guard world.effects.count > 1 else { throw Semantics.Declined() }
            return 1
        }
        try await retry(besides: [stock]) { context in _ = try await context.call(stock, "a", take, 1) }
        #expect(world.effects == ["take", "take"])
    }
}
