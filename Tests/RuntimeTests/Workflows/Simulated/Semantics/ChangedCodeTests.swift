import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct ChangedCodeTests {
    private let world = Semantics.World()

    enum Source: CaseIterable { case signal, update, child, object, checkpoint }

    private func code<Item: Codable & Sendable>(_ source: Source, _ item: Item) -> [any RegisterableWorkflow] {
        let child = Workflow("child", version: 1) { (_: WorkflowContext) in item }
        let read = ObjectMethod<Int, Item>("read")
        let object = DurableObject("shelf", version: 1, initial: 0).on(read) { (_: inout Int, _: Int) in item }
        let workflow = Semantics.workflow { context in
            switch source {
            case .signal: _ = try await context.receive(WorkflowSignal<Item>("item"))
            case .update: try await context.receive(WorkflowUpdate<Item, Int>("item")).reply(1)
            case .child: _ = try await context.child(child).result()
            case .object: _ = try await context.call(object, "a", read, 0)
            case .checkpoint:
                try await context.checkpoint("item", item)
                _ = try await context.checkpoint("item", as: Item.self)
            }
            try await world.step("pay", context)
            _ = try await context.receive(Semantics.proceed)
        }
        return [workflow, child, object]
    }

    @Test(
        "a run pauses if a deploy cannot decode what it has used, and resumes under matching code",
        arguments: Source.allCases)
    func changedType(source: Source) async throws {
        let (before, after) = (code(source, Semantics.Before()), code(source, Semantics.After()))
        try await withSimulation(seed: 1, nodes: 1, workflows: before) { simulation in
            try await simulation.submit(Semantics.workflow { _ in }, id: "run")
            try await simulation.signal("run", WorkflowSignal("item"), Semantics.Before())
            if source == .update {
                _ = try await simulation.update(
                    "run", WorkflowUpdate<_, Int>("item"), Semantics.Before(), updateID: "u")
            }
            await simulation.advance(by: .seconds(2))
            try await simulation.redeploy(after)
            #expect(try await simulation.status() == .paused)
            try await simulation.redeploy(before)
            try await simulation.control("run", .resume)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["pay"])
    }

    @Test("a rejected signal does not restart the timeout, and stays rejected under code that could decode it")
    func rejection() async throws {
        @Sendable func waiting<Item: Codable & Sendable>(for type: Item.Type) -> Workflow<NoInput, NoOutput> {
            Semantics.workflow { context in
                world.add("\(try await context.receive(WorkflowSignal<Item>("item"), within: .seconds(10)) != nil)")
                _ = try await context.receive(Semantics.proceed)
            }
        }
        try await Semantics.play(waiting(for: Semantics.After.self)) { simulation in
            await simulation.advance(by: .seconds(6))
            try await simulation.signal("run", WorkflowSignal("item"), Semantics.Before())
            await simulation.advance(by: .seconds(3))
            #expect(world.effects == ["false"])
            try await simulation.redeploy([waiting(for: Semantics.Before.self)])
        }
        #expect(world.effects == ["false", "false"])
    }

    @Test(
        "patched is false for a run that was inside the old step or wait when its node crashed",
        arguments: [true, false])
    func patched(isWaiting: Bool) async throws {
        @Sendable func old(_ context: WorkflowContext) async throws {
            if isWaiting { _ = try await context.receive(Semantics.proceed, within: .seconds(8)) }
            try await world.step("old", context, seconds: 5)
        }
        let changed = Semantics.workflow { context in
            if try await context.patched("new") { try await world.step("new", context) } else { try await old(context) }
        }
        try await Semantics.play(Semantics.workflow("subject", old)) { simulation in
            try await simulation.redeploy([changed])
            #expect(try await simulation.status(after: 20) == .completed)
        }
        #expect(world.effects == ["old"])
    }

    @Test("a map over an array pauses the run if a replay passes other items")
    func otherItems() async throws {
        @Sendable func paying(_ people: [String]) -> Workflow<NoInput, NoOutput> {
            Semantics.workflow { context in
                _ = try await context.map(people) { try await world.step("pay \($0)", context) }
                _ = try await context.receive(Semantics.proceed)
            }
        }
        try await Semantics.play(paying(["ann", "bob"])) { simulation in
            try await simulation.redeploy([paying(["bob", "ann"])])
            #expect(try await simulation.status() == .paused)
        }
        #expect(world.effects.count == 2)
    }

    @Test(
        "runs that began under the old rules finish their cancellation, compensation and backoff during a rolling upgrade"
    )
    func upgrade() async throws {
        let workflow = Workflow("subject", version: 1) { (name: String, context: WorkflowContext) in
            var policy = RetryPolicy(attempts: 2)
            policy.delay = .seconds(20)
            try await context.compensating { scope in
                scope.undo("refund", retry: policy) { step in
                    guard step.attempt == 2 else { throw Semantics.Declined() }
                    world.add("refund \(name)")
                }
                if name == "cancelled" { try await context.sleep(for: .hours(1)) }
                if name == "failed" { throw Semantics.Declined() }
                try await context.step("ship", retry: policy) { if $0.attempt == 1 { throw Semantics.Declined() } }
            }
        }
        let older: @Sendable (inout NodeConfiguration) -> Void = { $0.featureLevel = 6 }
        try await withSimulation(seed: 1, nodes: 3, workflows: [workflow], configure: older) { simulation in
            for name in ["cancelled", "failed", "completed"] {
                try await simulation.submit(workflow, id: name, input: name)
            }
            await simulation.advance(by: .seconds(1))
            try await simulation.control("cancelled", .cancel)
            simulation.configure = nil
            for node in simulation.nodes {
                await simulation.stop(node)
                simulation.restart(node)
                try await simulation.untilFormed()
            }
            await simulation.advance(by: .seconds(30))
            try await simulation.submit(workflow, id: "new", input: "completed")
            for name in ["cancelled", "failed", "completed"] {
                let history = try await simulation.node(1).wholeHistory(of: name)
                #expect("\(history.info.status)" == name && history.semantics == 1)
            }
            #expect(try await simulation.node(1).history(of: "new").semantics == 2)
        }
        #expect(world.effects.sorted() == ["refund cancelled", "refund failed"])
    }
}
