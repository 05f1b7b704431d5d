import Flotilla

// Handlers, headers, facts, and the cancellation of children.

let cart = Workflow("cart", version: 1) { (carried: Int, context: WorkflowContext) -> Int in
    let (total, ending) = (context.variable(carried), context.variable(""))
    let handlers: [MessageHandler] = [
        .on(number) { value in
            guard value >= 0 else { throw Declined(reason: "negative") }
            try await context.act("add", label: "add-\(value)")
            total.update { $0 += value }
        },
        .on(deposit, validator: { if $0 <= 0 { throw Declined(reason: "not positive") } }) { amount in
            try await context.act("book", label: "book-\(context.headers["user"] ?? "")")
            guard amount < 100 else { throw Declined(reason: "too much") }
            total.update { $0 += amount }
            return total.value
        },
        .on(word) { ending.set($0) },
    ]
    return try await context.withHandlers(handlers) {
        try await context.condition("closed") { !ending.value.isEmpty }
        try await context.waitForHandlers(stopping: true)
        if ending.value == "continue" { try await context.continueAsNew(total.value) }
        return total.value
    }
}

/// Reports its own facts, and then those of one child.
let facts = Workflow("facts", version: 1) { (context: WorkflowContext) -> [String] in
    let inStep = try await context.step("look") { step in
        try await context.effect("look", step)
        return context.headers["user"] ?? "none"
    }
    let now = try await context.now()
    let own = [
        context.parentID == nil ? "top" : "child", context.headers["tenant"] ?? "none", inStep,
        context.startedAt <= now ? "started" : "future", context.scheduledAt == nil ? "direct" : "scheduled",
        context.startedBy ?? "anonymous", context.shouldContinueAsNew ? "long" : "short",
    ].joined(separator: " ")
    guard context.parentID == nil else { return [own] }
    let declaration = Workflow("facts", version: 1) { (_: WorkflowContext) -> [String] in [] }
    let child = try await context.withHeaders(["user": "cy"]) {
        try await context.child(declaration, id: "\(context.workflowID)-child")
    }
    return [own] + (try await child.result())
}

/// Waits until it is cancelled, and then cleans up.
let tidy = Workflow("tidy", version: 1) { (context: WorkflowContext) -> String in
    do {
        try await context.sleep(for: hour)
    } catch let error as WorkflowError {
        try await context.act("clean")
        throw error
    }
    return "woke"
}

let cancelChildren = Workflow("cancel_children", version: 1) { (context: WorkflowContext) -> [String] in
    let first = try await context.child(tidy, id: "\(context.workflowID)-first")
    try await context.act("started")
    try await first.cancel()
    let cancelled = try await outcome { try await first.result() }
    let late = try await outcome {
        try await context.withTimeout(moment) {
            try await context.runChild(
                tidy, id: "\(context.workflowID)-second", input: NoInput(), cancelsWithCaller: true)
        }
    }
    try await context.act("end")
    return [cancelled, late]
}

/// A port throws any error that asks for this delay.
struct Throttled: RetryAfterError {
    var retryAfter: Duration? { moment }
}

let throttled = Workflow("throttled", version: 1) { (context: WorkflowContext) -> Int in
    try await context.step("call", retry: quickRetry(2) { ($0.delay, $0.delayMax) = (hour, hour) }) { step in
        try await context.effect("call-\(step.attempt)", step)
        if step.attempt == 1 { throw Throttled() }
        return step.attempt
    }
}
