import Flotilla

// The workflows of the fleet scenarios and the benchmarks. Their steps have no gates.

/// A line of Benchmarks/orders.jsonl, which has further members.
struct Order: Codable {
    struct Item: Codable {
        var quantity: Int
        var priceCents: Int
    }
    var order: String
    var items: [Item]
}

struct Receipt: Codable {
    var order: String
    var totalCents: Int
    var reservation: String
    var charge: String
    var parcel: String
    var trackingCode: String
}

/// It records the same history as the sample in the `flotilla` command.
let orderProcessing = Workflow("order_processing", version: 1) { (order: Order, context: WorkflowContext) -> Receipt in
    func act(_ name: String, _ step: StepContext) async throws -> String {
        try appendToLedger(order: order.order, step: name, key: step.idempotencyKey, token: step.fencingToken)
        try await Task.sleep(for: .milliseconds(60))
        return "\(name)-\(step.idempotencyKey)"
    }
    let reservation = try await context.step("reserve") { try await act("reserve", $0) }
    let charge = try await context.step("charge") { try await act("charge", $0) }
    let parcel = try await context.step("pack") { try await act("pack", $0) }
    try await context.sleep(for: .milliseconds(300))
    let trackingCode = try await context.step("ship") { try await act("ship", $0) }
    try await context.step("notify") { _ = try await act("notify", $0) }
    return Receipt(
        order: order.order, totalCents: order.items.reduce(0) { $0 + $1.quantity * $1.priceCents },
        reservation: reservation, charge: charge, parcel: parcel, trackingCode: trackingCode)
}

struct StepCount: Codable {
    var steps: Int
}

let benchmarkSteps = Workflow("benchmark_steps", version: 1) { (input: StepCount, context: WorkflowContext) -> Int in
    for index in 0..<max(input.steps, 0) { _ = try await context.step("step") { _ in index } }
    return input.steps
}
