import Flotilla
import FlotillaSimulation
import Foundation
import Testing

@testable import RuntimeTestSupport

@Suite struct StepRuleTests {
    private let world = Semantics.World()

    @Test(
        "calls inside a step use none of the function's occurrences, and calls that wait for others are refused at once"
    )
    func insideStep() async throws {
        let workflow = Semantics.workflow { context in
            let inner: String = try await context.step("outer", retry: RetryPolicy(attempts: nil)) { _ -> String in
                try await context.sleep(for: .milliseconds(1))
                return try await context.step("inner") { _ in try await context.uuid() }
            }
            _ = try await context.receive(Semantics.proceed)
            world.add("\(try await context.uuid() == inner) \(try await context.step("inner") { _ in "second" })")
            try await context.step("waits", retry: RetryPolicy(attempts: nil)) { _ in
                _ = try await context.receive(Semantics.proceed)
            }
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.redeploy()
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .failed)
            #expect(try await simulation.node(1).describe("run").failure?.message.contains("move the call out") == true)
        }
        #expect(world.effects == ["false second"])
    }

    @Test("a step and the function can emit to one stream, and a replay repeats and skips none of the values")
    func streaming() async throws {
        let workflow = Semantics.workflow { context in
            for round in 1...2 {
                try await context.emit("before \(round)")
                try await context.step("generate") { _ in for token in ["a", "b"] { try await context.emit(token) } }
                _ = try await context.receive(Semantics.proceed)
            }
            try await context.emit("end")
        }
        try await Semantics.play(workflow) { simulation in
            for _ in 1...2 {
                try await simulation.redeploy()
                try await simulation.signal("run", Semantics.proceed, 1)
                await simulation.advance(by: .seconds(1))
            }
            let node = try simulation.node(1)
            let values = try await node.stream(of: "run", as: String.self).reduce(into: []) { $0.append($1.value) }
            #expect(values == ["before 1", "a", "b", "before 2", "a", "b", "end"])
            try await replay(history: try await node.wholeHistory(of: "run"), against: workflow)
        }
    }

    @Test("keyed steps and maps over sets pay everyone once, although the run is evicted between them")
    func keys() async throws {
        let people = Set("abcdefghijkl".map(String.init))
        let workflow = Workflow("subject", version: 1) { (people: Set<String>, context: WorkflowContext) in
            for person in people {
                try await context.step("pay", key: person) { _ in world.add(person) }
                try await context.sleep(for: .seconds(30))
            }
            _ = try await context.map(people, concurrency: 1) { person in
                try await context.step("thank") { _ in world.add(person.uppercased()) }
                try await context.sleep(for: .seconds(30))
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            try await simulation.submit(workflow, id: "run", input: people)
            await simulation.advance(by: .seconds(2))
            // Equal sets are the same start.
            for _ in 0..<5 { try await simulation.submit(workflow, id: "run", input: Set(people.shuffled())) }
            #expect(try await simulation.status(after: 750) == .completed)
        }
        #expect(world.effects.sorted() == people.sorted().map { $0.uppercased() } + people.sorted())
    }

    @Test("more concurrent calls of one name than a run keeps in memory all return")
    func manyAtOnce() async throws {
        let workflow = Semantics.workflow { context in
            try await withThrowingTaskGroup(of: String.self) { group in
                for _ in 0..<50 { group.addTask { try await context.uuid() } }
                for try await uuid in group { world.add(uuid) }
            }
        }
        let small: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.stepsInMemory = 4 }
        try await Semantics.play(workflow, configure: small) { simulation async throws in
            #expect(try await simulation.status() == .completed)
        }
        #expect(Set(world.effects).count == 50)
    }

    @Test("a result that cannot be recorded fails the step after one attempt")
    func unrecordable() async throws {
        let workflow = Semantics.workflow { context in
            _ = try await context.step("charge", retry: RetryPolicy(attempts: 5)) { _ in
                world.add("charge")
                return Double.nan
            }
        }
        #expect(try await Semantics.finalStatus(of: workflow) == .failed)
        #expect(world.effects == ["charge"])
    }

    @Test("the last error of a retried step reaches the code, the parent and the client as its own type")
    func cause() async throws {
        let child = Semantics.workflow("child") { context in
            try await context.step("charge", retry: RetryPolicy(attempts: 2)) {
                throw Semantics.Declined(code: $0.attempt)
            }
        }
        let parent = Semantics.workflow { _ = try await $0.child(child).result() }
        try await Semantics.play(parent, besides: [child]) { simulation in
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.result(of: "run", as: NoOutput.self)
            }
            #expect(error?.cause(as: Semantics.Declined.self) == Semantics.Declined(code: 2))
        }
    }

    @Test("an at-most-once step is retried after a definite failure, and not after a crash")
    func atMostOnce() async throws {
        let workflow = Semantics.workflow { context in
            try await context.step("charge", retry: RetryPolicy(attempts: 5), runs: .atMostOnce) { step in
                world.add("attempt \(step.attempt)")
                if step.attempt == 1 { throw Semantics.Declined() }
                try await step.clock.sleep(for: .seconds(5))
            }
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.redeploy()
            #expect(try await simulation.node(1).describe("run").failure?.type == "WorkflowError.outcomeUnknown")
        }
        #expect(world.effects == ["attempt 1", "attempt 2"])
    }

    enum Interruption: CaseIterable { case stop, pause, pauseAndResume }

    @Test(
        "a running step finishes during an orderly stop or a pause, and the next one waits",
        arguments: Interruption.allCases)
    func gracePeriod(interruption: Interruption) async throws {
        let workflow = Semantics.workflow { context in
            try await context.step("charge", runs: .atMostOnce) { try await $0.clock.sleep(for: .seconds(5)) }
            try await world.step("ship", context)
        }
        for nodes in [1, 3] {
            let shipped = world.effects.count
            try await withSimulation(seed: 1, nodes: nodes, workflows: [workflow]) { simulation in
                try await simulation.submit(workflow, id: "run")
                await simulation.advance(by: .seconds(1))
                if interruption == .stop, let owner = try await simulation.owner(of: "run") {
                    await simulation.stop(owner)
                    simulation.restart(owner)
                } else {
                    try await simulation.control("run", .pause)
                    #expect(try await simulation.status(after: interruption == .pause ? 20 : 1) == .paused)
                    #expect(world.effects.count == shipped)
                    try await simulation.control("run", .resume)
                }
                #expect(try await simulation.status(after: 10) == .completed)
            }
        }
        #expect(world.effects == ["ship", "ship"])
    }

    @Test("a map goes on while enough successes are reachable, and throws when they are not")
    func until() async throws {
        let workflow = Semantics.workflow { context in
            for needed in 1...4 {
                let votes = try await context.map([1, 2, 3], concurrency: 1, until: needed) { voter in
                    try await context.step("vote") { _ in if voter == 1 { throw Semantics.Declined() } }
                }
                world.add("\((try? votes.get().count) ?? -1)")
            }
        }
        #expect(try await Semantics.finalStatus(of: workflow) == .completed)
        #expect(world.effects == ["1", "2", "-1", "-1"])
    }

    @Test("a run that reuses a pruned workflow ID gets a child of its own")
    func childID() async throws {
        let child = Semantics.workflow("child") { try await world.step("work", $0) }
        let parent = Semantics.workflow { _ = try await $0.child(child).result() }
        try await Semantics.play(parent, besides: [child]) { simulation in
            try await simulation.node(1).prune("run")
            _ = try await simulation.submit(parent, id: "run").result()
        }
        #expect(world.effects == ["work", "work"])
    }

    @Test(
        "an object keeps its recorded state, refuses a call that spoils it, and moves to a new version at the next call"
    )
    func object() async throws {
        let add = ObjectMethod<Double, Double>("add")
        @Sendable func sum(version: Int) -> DurableObject<Double> {
            DurableObject("sum", version: version, initial: 0.0).on(add) { (sum: inout Double, divisor: Double) in
                world.add("call")
                sum += Double(version) / divisor
                return divisor
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [sum(version: 1)]) { simulation in
            _ = try await simulation.node(1).call(sum(version: 1), "a", add, 1)
            await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).call(sum(version: 1), "a", add, 0)
            }
            try await simulation.redeploy([sum(version: 2)])
            _ = try await simulation.node(1).call(sum(version: 2), "a", add, 1)
            #expect(try await simulation.node(1).state(of: sum(version: 2), "a") == 3)
        }
        #expect(world.effects.count == 3)
    }

    @Test("dates convert to recorded times and back, and a workflow can sleep until one")
    func dates() async throws {
        let date = Date(timeIntervalSince1970: 1_800_000_000.25)
        #expect(WallTime(date).nanoseconds == 1_800_000_000_250_000_000 && Date(WallTime(date)) == date)
        #expect(WallTime(Date.distantFuture).nanoseconds == .max && Duration.days(1.5) == .hours(35) + .minutes(60))
        let workflow = Semantics.workflow { try await $0.sleep(until: try await $0.now().date + 10) }
        try await Semantics.play(workflow) { simulation async throws in
            #expect(try await simulation.status(after: 7) == .running)
            #expect(try await simulation.status(after: 2) == .completed)
        }
    }
}
