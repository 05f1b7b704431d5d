import Flotilla
import FlotillaNode
import FlotillaSimulation
import FlotillaValues

/// Sends signals to workflows whose executions keep ending, and checks that each is handled exactly once. Touched on the
/// simulation's thread only.
final class MessageLedger: @unchecked Sendable {
    // Unchecked: see above.
    private static let item = WorkflowSignal<Int>("item")

    private var sent: [Int] = []
    private var count = 0
    /// The idempotency keys under which each signal was handled.
    private var handled: [Int: Set<String>] = [:]

    private func handle(_ number: Int, _ context: WorkflowContext) async throws {
        try await context.step("handle") { [self] step in
            handled[number, default: []].insert(step.idempotencyKey)
            try await step.clock.sleep(for: .milliseconds(number % 30))
        }
    }

    private func collect(into received: RunVariable<[Int]>, _ context: WorkflowContext) async throws {
        for try await number in context.signals(Self.item) { received.update { $0.append(number) } }
    }

    /// Continues as new from one branch, while another receives.
    private var collector: Workflow<[Int], Int> {
        Workflow("collector", version: 1) { [self] (carried: [Int], context: WorkflowContext) async throws -> Int in
            let received = context.variable([Int]())
            async let _: Void = collect(into: received, context)
            for number in carried { try await handle(number, context) }
            try await context.condition("received") { !received.value.isEmpty }
            try await context.sleep(for: .milliseconds(40))
            try await context.continueAsNew(received.value)
        }
    }

    /// Returns as soon as it is idle, so that signals arrive while it ends.
    private var batch: Workflow<NoInput, NoOutput> {
        Workflow("batch", version: 1) { [self] (context: WorkflowContext) async throws -> Void in
            while let number = try await context.receive(Self.item, within: .milliseconds(30)) {
                try await handle(number, context)
            }
            try await context.step("flush") { try await $0.clock.sleep(for: .milliseconds(80)) }
        }
    }

    var workflows: [any RegisterableWorkflow] { [collector, batch] }

    func send(_ cluster: SimulatedCluster, kind: Int) async throws {
        count += 1
        var options = StartOptions()
        options.reuseID = .always
        let (node, number) = (try cluster.node(1), count)
        do {
            if kind == 0 {
                try await node.signalWithStart(collector, id: "collector", input: [], signal: Self.item, number)
            } else {
                try await node.signalWithStart(
                    batch, id: "batch", input: NoInput(), signal: Self.item, number, options: options)
            }
            sent.append(number)
        } catch let error as WorkflowError where error.code == .unavailable {
            // It was not acknowledged.
        }
    }

    func check(_ cluster: SimulatedCluster) async throws {
        await cluster.advance(by: .seconds(20))
        for number in sent where handled[number]?.count != 1 {
            throw ScenarioFailure("signal \(number) was handled \(handled[number]?.count ?? 0) times")
        }
    }
}
