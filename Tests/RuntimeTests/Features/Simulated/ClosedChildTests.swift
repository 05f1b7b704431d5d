import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Children that their parent's end has closed", .timeLimit(.minutes(5)))
struct ClosedChildTests {
    private typealias Samples = QueueSamples

    @Test(
        "a child outlasts successful runs, and its parent's retry restores its delay",
        arguments: [ParentClosePolicy.terminate, .cancel])
    func delayed(policy: ParentClosePolicy) async throws {
        let isDown = Lock(true)
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            let child = try await context.child(
                Samples.quick, id: "c", input: 0, options: StartOptions(delay: .seconds(60)), whenParentEnds: policy)
            try await context.step("check") { _ in if isDown.withLock({ $0 }) { throw Samples.Refusal() } }
            return try await child.result()
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            ($0.retention, $0.failedRetention) = (WorkflowRetention(age: nil, count: 3), .forever)
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, Samples.quick], configure: configure) {
            simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            for number in 0..<6 {
                await simulation.advance(by: .seconds(6))
                try await node.start(Samples.quick, id: "r\(number)", input: 0)
            }
            isDown.withLock { $0 = false }
            try await node.control("p", .retry)
            await simulation.advance(by: .seconds(10))
            #expect(try await node.describe("c").info.isQueued)
            await simulation.advance(by: .seconds(20))
            #expect(try await node.describe("p").info.status == .completed)
        }
    }

    @Test(
        "a child that completes despite its parent's cancellation leaves a warning", arguments: [0, 10], [false, true])
    func completed(cleanupSeconds: Int, cancelsChild: Bool) async throws {
        let child = Workflow<Int, Int>("inner", version: 1) { _, context in
            try await context.step("charge") { try await $0.clock.sleep(for: .seconds(5)) }
            return 0
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.compensating { scope in
                scope.undo("release") { try await $0.clock.sleep(for: .seconds(cleanupSeconds)) }
                return try await context.child(child, id: "c", input: 0, whenParentEnds: .cancel).result()
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, child]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(2))
            if cancelsChild { try await node.control("c", .cancel) }
            try await node.control("p", .cancel)
            await simulation.advance(by: .seconds(15))
            let warnings = try await node.describe(cleanupSeconds == 0 ? "c" : "p").warnings
            #expect(warnings?.contains { $0.contains("has completed") } == true)
        }
    }

    @Test("a child that compensates for its own failure finishes that when its parent times out")
    func compensating() async throws {
        let effects = Notes()
        let child = Workflow<Int, Int>("inner", version: 1) { _, context in
            try await context.compensating { scope in
                scope.undo("refund") { _ in effects.add("refund") }
                scope.undo("release") { try await $0.clock.sleep(for: .seconds(9)) }
                return try await context.step("ship") { _ -> Int in throw Samples.Refusal() }
            }
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.child(child, input: 0).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, child]) { simulation in
            try await simulation.node(1).start(parent, id: "p", input: 0, options: StartOptions(timeout: .seconds(5)))
            await simulation.advance(by: .seconds(15))
        }
        #expect(effects.lines == ["refund"])
    }

    @Test("a retry revives no child once the parent has failed again, and the next retry does")
    func withdrawnRetry() async throws {
        let isDown = Lock(true)
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            let child = try await context.child(Samples.tidy, id: "c", input: 20, whenParentEnds: .cancel)
            try await context.sleep(for: .seconds(1))
            try await context.step("ship") { _ in if isDown.withLock({ $0 }) { throw Samples.Refusal() } }
            return try await child.result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, Samples.tidy]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(3))
            for fails in [true, false] {
                isDown.withLock { $0 = fails }
                try await node.control("p", .retry)
                await simulation.advance(by: .seconds(60))
                #expect(try await node.describe("c").info.execution == (fails ? 1 : 2))
            }
        }
    }

    @Test("a parent's retry keeps the order of its queued children", arguments: [ParentClosePolicy.terminate, .cancel])
    func retriedInOrder(policy: ParentClosePolicy) async throws {
        let (effects, isDown) = (Notes(), Lock(true))
        let child = Workflow<Int, Int>("inner", version: 1) { number, context in
            try await context.sleep(for: .seconds(3))
            try await context.step("charge") { _ in effects.add("\(number)") }
            return 0
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            let options = StartOptions(queue: "q")
            for number in 0..<8 {
                _ = try await context.child(
                    child, name: "c\(9 - number)", input: number, options: options, whenParentEnds: policy)
            }
            try await context.step("check") { _ in if isDown.withLock({ $0 }) { throw Samples.Refusal() } }
            return try await context.child(child, input: 8, options: options).result()
        }
        try await withSimulation(seed: 1, workflows: [parent, child]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", WorkflowQueueLimits(concurrency: 1))
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(10))
            isDown.withLock { $0 = false }
            try await node.control("p", .retry)
            await simulation.advance(by: .seconds(40))
        }
        #expect(effects.lines == (0...8).map { "\($0)" })
    }
}
