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

@Suite("The end of a run's grace period", .timeLimit(.minutes(5)))
struct GracePeriodTests {
    private static let options = StartOptions(timeout: .seconds(5), gracePeriod: .seconds(5))
    private let effects = Notes()

    private func order(shippingFor seconds: Int) -> Workflow<Int, Int> {
        Workflow("order", version: 1) { [effects] _, context in
            try await context.compensating { scope in
                try await context.step("charge") { _ in effects.add("charge") }
                scope.undo("refund") { _ in effects.add("refund") }
                try await context.step("ship") { try await $0.clock.sleep(for: .seconds(seconds)) }
                return 0
            }
        }
    }

    @Test("a hung step is cut off, and the earlier steps are undone", arguments: [false, true])
    func hungStep(isEncrypted: Bool) async throws {
        let order = order(shippingFor: 900)
        let codec = try AESGCMCodec(keys: [("k", [UInt8](repeating: 1, count: 32))])
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            if isEncrypted { $0.codec = PayloadCoding([codec]) }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order.strict()], configure: configure) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(12))
            let run = try await node.describe("r")
            #expect(run.info.status == .terminated && run.info.reason == "timed out after 5s")
            #expect(run.warnings?.contains { $0.hasPrefix("step ship#0 has outlasted") } == true)
            #expect(try await node.running().failedRuns.totals["order"] == 1)
            await QueueSamples.expect(.wrongState) { try await node.control("r", .retry) }
        }
        #expect(effects.lines == ["charge", "refund"])
    }

    @Test("a run that completes in time is not reported as failed")
    func completes() async throws {
        let order = order(shippingFor: 7)
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            _ = try await node.start(order, id: "r", input: 0, options: Self.options).result()
            #expect(try await node.running().failedRuns.totals["order"] == 0)
        }
    }

    @Test("a retry gets the answer to a request that was delivered after the timeout")
    func lateAnswer() async throws {
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            _ = try await context.child(QueueSamples.held, id: "c", input: 0, whenParentEnds: .abandon)
            return 1
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.admission.workflowsByType = ["held": 1] }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, QueueSamples.held], configure: configure) {
            simulation in
            let node = try simulation.node(1)
            try await node.start(QueueSamples.held, id: "first", input: 0)
            try await node.start(parent, id: "p", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(8))
            try await node.finish("first")
            await simulation.advance(by: .seconds(15))
            #expect(try await node.describe("p").steps.contains { $0.name.hasPrefix("$child/") })
            try await node.control("p", .retry)
            #expect(try await simulation.result(of: "p", as: Int.self, timeout: .seconds(30)) == 1)
        }
    }

    @Test("a step that is cancelled beside a cancelled branch leaves a warning")
    func sibling() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            async let capture: Void = context.step("capture") { try await $0.clock.sleep(for: .seconds(900)) }
            _ = try await context.receive(QueueSamples.go)
            try await capture
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(9))
            #expect(try await node.describe("r").warnings?.first?.hasPrefix("step capture#0 was cancelled") == true)
        }
    }
}
