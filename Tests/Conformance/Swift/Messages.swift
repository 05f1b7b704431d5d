import Flotilla

// Messages, and work that happens outside the run.

let word = WorkflowSignal<String>("word")
let number = WorkflowSignal<Int>("number")
let deposit = WorkflowUpdate<Int, Int>("deposit")
/// Returns the total times its input, and throws `Declined` for a negative input.
let scaled = WorkflowQuery<Int, Int>("scaled")

/// Adds up signals until one is 0.
let sum = Workflow("sum", version: 1) { (context: WorkflowContext) -> Int in
    let total = context.variable(0)
    context.answer(scaled) { factor in
        guard factor >= 0 else { throw Declined(reason: "negative") }
        return total.value * factor
    }
    for try await value in context.signals(number) {
        if value == 0 { break }
        total.update { $0 += value }
    }
    return total.value
}

let account = Workflow("account", version: 1) { (context: WorkflowContext) -> [Int] in
    let balance = context.variable(0)
    let funded = try await withThrowingTaskGroup(of: Void.self) { group in
        group.addTask {
            while true {
                let request = try await context.receive(deposit)
                if request.input > 0 {
                    try await request.reply(balance.value + request.input)
                    balance.update { $0 += request.input }
                } else {
                    try await request.reject("not positive: \(request.id)")
                }
            }
        }
        defer { group.cancelAll() }
        // A port whose conditions are boolean must record the balance all the same.
        return try await context.condition("funded") { balance.value >= 10 ? balance.value : nil }
    }
    let rich = try await context.condition("rich", within: moment) { balance.value >= 1_000 ? balance.value : nil }
    try await context.act("end")
    return [funded, rich ?? -1]
}

let awakeables = Workflow("awakeables", version: 1) { (context: WorkflowContext) -> [String] in
    let approval = try await context.awakeable("approval", as: String.self)
    let early = try await approval.value(within: moment)
    try await context.checkpoint("token", approval.token)
    let answer = try await outcome { try await approval.value() }
    let expiring = try await context.awakeable("expiring", as: String.self, within: moment)
    let expired = try await outcome { try await expiring.value() }
    try await context.act("end")
    return [early ?? "none", answer, expired]
}

let double = Workflow("double", version: 1) { (value: Int, context: WorkflowContext) -> Int in
    try await context.act("double")
    guard value >= 0 else { throw Declined(reason: "negative") }
    return value * 2
}

let children = Workflow("children", version: 1) { (context: WorkflowContext) -> [String] in
    let id = context.workflowID
    let good = try await context.child(double, id: "\(id)-good", input: 21, attributes: ["role": "child"])
    var results = ["\(try await good.result())"]
    let bad = try await context.child(double, name: "bad", id: "\(id)-bad", input: -1)
    results.append(try await outcome { "\(try await bad.result())" })
    let adder = try await context.child(sum, id: "\(id)-sum")
    for value in [5, 0] { try await context.signal(adder.workflowID, number, value) }
    results.append("\(try await adder.result())")
    results.append(
        try await outcome {
            try await context.signal("nobody", number, 1)
            return "sent"
        })
    _ = try await context.child(sum, id: "\(id)-terminated")
    _ = try await context.child(sum, id: "\(id)-cancelled", whenParentEnds: .cancel)
    _ = try await context.child(sum, id: "\(id)-abandoned", whenParentEnds: .abandon)
    try await context.act("end")
    return results
}

let parent = Workflow("parent", version: 1, body: startChild)
/// Only this program has this type, so its runs stay in this language.
let parentSwift = Workflow("parent_swift", version: 1, body: startChild)

/// Starts a child of the given type, which this program need not have. The child gets `null` and returns text.
@Sendable func startChild(type: String, context: WorkflowContext) async throws -> String {
    let declaration = Workflow(type, version: 1) { (_: WorkflowContext) -> String in "" }
    return try await outcome { try await context.child(declaration, id: "\(context.workflowID)-child").result() }
}

let onlySwift = Workflow("only_swift", version: 1) { (context: WorkflowContext) -> String in
    try await context.step("language") { _ in "swift" }
}

let add = ObjectMethod<Int, Int>("add")

let counter = DurableObject("counter", version: 1, initial: 100).on(add) { state, amount in
    state += amount
    // The change above must not last.
    guard amount >= 0 else { throw Declined(reason: "negative") }
    return state
}

let objects = Workflow("objects", version: 1) { (context: WorkflowContext) -> [String] in
    var results: [String] = []
    for amount in [1, -5, 2] {
        results.append(try await outcome { "\(try await context.call(counter, context.workflowID, add, amount))" })
        try await context.act("added", label: "added-\(results.count)")
    }
    return results
}

/// The driver is the worker of a queue that is named after the run.
let tasks = Workflow("tasks", version: 1) { (context: WorkflowContext) -> [Int] in
    let queue = context.workflowID
    let squared: Int = try await context.task("square", input: 3, queue: queue, retry: quickRetry(2))
    // As JSON: {"tasks": {"first": {"task": "square", "input": {"$from": "input"}, "queue": QUEUE},
    //   "second": {"task": "square", "input": {"$from": "first"}, "queue": QUEUE}}, "output": {"$from": "second"}}
    let graph = TaskGraph(
        [
            "first": GraphTask("square", input: .from("input"), queue: queue),
            "second": GraphTask("square", input: .from("first"), queue: queue),
        ], output: .from("second"))
    guard case .integer(let output) = try await context.run(graph, input: 2) else { throw Broken() }
    return [squared, Int(output)]
}

let beacon = FleetService("beacon", version: 1) { service in
    await service.ready(at: "beacon.invalid:80")
    while service.endpoints(of: "beacon").isEmpty { try await Task.sleep(for: .milliseconds(10)) }
    service.report(succeeded: true)
    service.logger.info("found \(service.endpoints(of: "beacon").first?.address ?? "")")
    _ = try? await hang()
    try appendToLedger(order: "beacon", step: "stopped", key: "", token: service.number)
}
