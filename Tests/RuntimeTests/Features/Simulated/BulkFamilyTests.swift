import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Bulk operations on parents and their queued children", .timeLimit(.minutes(5)))
struct BulkFamilyTests {
    @Test(
        "ending both starts no child, and lets no parent take its fallback",
        arguments: [BulkAction.cancel, .terminate], [false, true])
    func parentsFirst(action: BulkAction, isByID: Bool) async throws {
        let effects = Lock<[String]>([])
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.step("pay") { _ in effects.withLock { $0.append("pay") } }
            try await context.sleep(for: .seconds(3_600))
            return 0
        }
        let order = Workflow<Int, Int>("order", version: 1) { number, context in
            do {
                return try await context.child(payment, id: "c\(number)", input: 0, options: StartOptions(queue: "q"))
                    .result()
            } catch {
                if try await context.isCancelled() { throw error }
                try await context.step("fallback") { _ in effects.withLock { $0.append("fallback") } }
                return 1
            }
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [order, payment]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(concurrency: 1))
            for number in 0..<8 { try await node.start(order, id: "p\(number)", input: number) }
            await simulation.advance(by: .seconds(2))
            let ids = (0..<8).flatMap { ["c\($0)", "p\($0)"] }
            var request = BulkRequest(action, WorkflowFilter())
            (request.rate, request.ids) = (4, isByID ? ids : nil)
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).failures.isEmpty)
            await simulation.advance(by: .seconds(5))
            for id in ids {
                #expect(
                    try await node.describe(id).info.status == (action == .cancel ? .cancelled : .terminated), "\(id)")
            }
        }
        #expect(effects.withLock { $0 } == ["pay"])
    }

    @Test("ending only the parents starts none of their queued children", arguments: [BulkAction.cancel, .terminate])
    func onlyParents(action: BulkAction) async throws {
        let payments = Lock(0)
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.step("pay") { _ in payments.withLock { $0 += 1 } }
            return try await context.receive(QueueSamples.go)
        }
        let order = Workflow<Int, Int>("order", version: 1) { number, context in
            try await context.child(payment, id: "c\(number)", input: 0, options: StartOptions(queue: "q")).result()
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [order, payment]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(concurrency: 1))
            for number in 0..<4 { try await node.start(order, id: "p\(number)", input: number) }
            await simulation.advance(by: .seconds(2))
            var request = BulkRequest(action, WorkflowFilter(type: "order"))
            request.rate = 1
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).failures.isEmpty)
            await simulation.advance(by: .seconds(5))
            for number in 0..<4 { #expect(try await node.describe("c\(number)").info.status == .terminated) }
        }
        #expect(payments.withLock { $0 } == 1)
    }

    @Test("a second cancellation spares the children that clean up after the first")
    func cleanup() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            _ = try? await context.receive(QueueSamples.go)
            return try await context.child(QueueSamples.held, id: "refund", input: 0).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, QueueSamples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "p", input: 0)
            for refused in [[], ["refund"]] {
                await simulation.advance(by: .seconds(2))
                let request = BulkRequest(.cancel, WorkflowFilter())
                #expect(try await node.bulk.wait(for: node.bulk.start(request).id).failures.map(\.id) == refused)
            }
            #expect(try await node.describe("refund").info.status == .running)
        }
    }

    @Test("a cancellation spares the cleanup that has outlived its parent, and no earlier child")
    func abandonedCleanup() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            _ = try await context.child(QueueSamples.held, id: "charge", input: 0, whenParentEnds: .abandon)
            do { return try await context.receive(QueueSamples.go) } catch {
                _ = try await context.child(QueueSamples.held, id: "refund", input: 0, whenParentEnds: .abandon)
                throw error
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, QueueSamples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "p", input: 0, options: StartOptions(timeout: .seconds(2)))
            await simulation.advance(by: .seconds(5))
            let operation = try await node.bulk.wait(for: node.bulk.start(BulkRequest(.cancel, WorkflowFilter())).id)
            #expect(operation.done == 1 && operation.failures.map(\.id) == ["refund"])
        }
    }

    @Test("a cancellation spares a shielded child of a run that is failing")
    func shieldedCleanup() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            _ = try await context.shielded {
                try await context.child(QueueSamples.held, id: "refund", input: 0).result()
            }
            throw QueueSamples.Refusal()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, QueueSamples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "p", input: 0)
            await simulation.advance(by: .seconds(2))
            let request = BulkRequest(.cancel, WorkflowFilter())
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).failures.map(\.id) == ["refund"])
            await simulation.advance(by: .seconds(2))
            #expect(try await node.describe("refund").info.status == .running)
        }
    }

    @Test("a child whose parent has taken a fallback is retried only if the filter names its type")
    func fallback() async throws {
        let payment = Workflow<Int, Int>("payment", version: 1) { _, _ in throw QueueSamples.Refusal() }
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            (try? await context.child(payment, id: "c", input: 0).result()) ?? 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, payment]) { simulation in
            let node = try simulation.node(1)
            _ = try await node.start(order, id: "p", input: 0).result()
            for type in [nil, "payment"] {
                await simulation.advance(by: .seconds(1))
                let request = BulkRequest(.retry, WorkflowFilter(type: type))
                #expect(try await node.bulk.wait(for: node.bulk.start(request).id).done == (type == nil ? 0 : 1))
            }
        }
    }

    @Test("a child that starts during a cancellation is cancelled with its parent")
    func lateChild() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { number, context in
            try await context.sleep(for: .seconds(2))
            return try await context.child(QueueSamples.held, id: "c\(number)", input: 0).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, QueueSamples.held]) { simulation in
            let node = try simulation.node(1)
            for number in 0..<6 { try await node.start(order, id: "p\(number)", input: number) }
            var request = BulkRequest(.cancel, WorkflowFilter())
            request.rate = 1
            _ = try await node.bulk.wait(for: node.bulk.start(request).id)
            await simulation.advance(by: .seconds(3))
            #expect(try await node.describe("c5").info.status == .cancelled)
        }
    }

    @Test("a cancellation reaches a child that its parent's retry is about to reopen")
    func pendingRetry() async throws {
        let (effects, isDown) = (Notes(), Lock(true))
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.step("check") { try await $0.clock.sleep(for: .seconds(10)) }
            try await context.step("charge") { _ in effects.add("charge") }
            return 0
        }
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            let child = try await context.child(payment, id: "c", input: 0, whenParentEnds: .cancel)
            try await context.sleep(for: .seconds(1))
            try await context.step("ship") { _ in if isDown.withLock({ $0 }) { throw QueueSamples.Refusal() } }
            return try await child.result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, payment]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "p", input: 0)
            await simulation.advance(by: .seconds(3))
            isDown.withLock { $0 = false }
            try await node.control("p", .retry)
            let request = BulkRequest(.cancel, WorkflowFilter(type: "payment"))
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).done == 1)
            await simulation.advance(by: .seconds(30))
            #expect(try await node.describe("c").info.status == .cancelled)
        }
        #expect(effects.lines.isEmpty)
    }

    @Test("the queued child of a cancelled parent stays delayed through a long hold and a long pause")
    func longIncident() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.child(QueueSamples.held, id: "c", input: 0, options: StartOptions(queue: "q")).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, QueueSamples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(concurrency: 0))
            try await node.start(order, id: "p", input: 0)
            await simulation.advance(by: .seconds(2))
            try await node.holdFleet()
            try await node.control("p", .pause)
            _ = try await node.bulk.wait(for: node.bulk.start(BulkRequest(.cancel, WorkflowFilter(type: "order"))).id)
            try await node.setQueue("q", .init(concurrency: 1))
            await simulation.skip(.seconds(900))
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(5))
            await simulation.skip(.seconds(900))
            await simulation.advance(by: .seconds(5))
            try await node.control("p", .resume)
            await simulation.advance(by: .seconds(5))
            let child = try await node.describe("c")
            #expect(child.info.status == .terminated && child.epoch == 0)
        }
    }
}
