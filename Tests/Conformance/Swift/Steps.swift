import Flotilla

// Steps, their errors, and the other records of a run.

struct Sample: Codable {
    var text: String
    /// Beyond the precision of a `Double`.
    var count: Int64
    var ratio: Double
    var flags: [Bool]
}

let values = Workflow("values", version: 1) { (sample: Sample, context: WorkflowContext) -> Sample in
    let echoed = try await context.step("echo") { step in
        try await context.effect("echo", step)
        return sample
    }
    try await context.act("end")
    return echoed
}

let steps = Workflow("steps", version: 1) { (context: WorkflowContext) -> [String] in
    var results = [try await context.act("again", label: "first")]
    context.logger.info("logged by \(context.workflowID).")
    results.append(try await context.act("again", label: "second"))
    try await context.sleep(for: moment)
    // These two return nothing.
    try await context.step("pay", key: "ann") { try await context.effect("pay-ann", $0) }
    try await context.step("pay", key: 7) { try await context.effect("pay-7", $0) }
    return results
}

let attempts = Workflow("attempts", version: 1) { (context: WorkflowContext) -> [String] in
    let flaky = try await context.step("flaky", retry: quickRetry(3)) { step -> String in
        try await context.effect("flaky-\(step.attempt)", step)
        let progress = try step.lastProgress(as: Int.self) ?? 0
        try await step.heartbeat(progress + 10)
        guard step.attempt == 3 else { throw Declined(reason: "busy") }
        // The trace ID is the second field of the traceparent.
        return "progress \(progress), trace \(step.trace?.traceparent.split(separator: "-")[1] ?? "none")"
    }
    let polled = try await context.poll(every: moment, attempts: 2) { _ in
        "pending"
    } until: {
        $0 == "ready"
    }
    return [flaky, polled ?? "never ready"]
}

let errors = Workflow("errors", version: 1) { (context: WorkflowContext) -> [String] in
    func fail(_ label: String, _ step: StepContext, with error: any Error) async throws -> String {
        try await context.effect(label, step)
        throw error
    }
    var results: [String] = []
    do {
        _ = try await context.step("typed") { try await fail("typed", $0, with: Declined(reason: "funds")) }
    } catch let error as Declined {
        results.append(error.reason)
    } catch let error as WorkflowError {
        // Not for ports. Swift gets an error that another language has recorded as a cause.
        results.append(error.cause(as: Declined.self)?.reason ?? "no cause")
    }
    do {
        _ = try await context.step("untyped") { try await fail("untyped", $0, with: Broken()) }
    } catch let error as WorkflowError {
        results.append("\(error.code.rawValue):\(error.failure?.message ?? "")")
    }
    results.append(
        try await outcome {
            try await context.step("exhausted", retry: quickRetry(2)) {
                try await fail("exhausted-\($0.attempt)", $0, with: Declined(reason: "busy"))
            }
        })
    // A port marks the error as not retryable in its SDK's way.
    let policy = quickRetry(5) { $0.isRetryable = { !($0 is Declined) } }
    results.append(
        try await outcome {
            try await context.step("permanent", retry: policy) {
                try await fail("permanent", $0, with: Declined(reason: "stolen"))
            }
        })
    // The driver limits payloads to 65,536 bytes.
    results.append(try await outcome { try await context.step("huge") { _ in String(repeating: "x", count: 100_000) } })
    try await context.act("end")
    return results
}

let stepTimeouts = Workflow("step_timeouts", version: 1) { (context: WorkflowContext) -> [String] in
    let policies = [
        ("attempt", quickRetry(2) { $0.attemptTimeout = moment }),
        ("heartbeat", quickRetry(1) { $0.heartbeatTimeout = moment }),
        ("total", quickRetry(1) { $0.timeLimit = .milliseconds(500) }),
    ]
    var results: [String] = []
    for (name, policy) in policies {
        results.append(try await outcome { try await context.step(name, retry: policy) { _ in try await hang() } })
    }
    try await context.act("end")
    return results
}

let atMostOnce = Workflow("at_most_once", version: 1) { (context: WorkflowContext) -> String in
    let result = try await outcome {
        try await context.step("charge", runs: .atMostOnce) { step -> String in
            try await context.effect("sent", step)
            try await context.effect("confirmed", step)
            return "charged"
        }
    }
    try await context.act("end")
    return result
}

/// Returns the time in whole milliseconds since 1970, the random number as unsigned decimal, the UUID and the run ID.
let recordedValues = Workflow("recorded_values", version: 1) { (context: WorkflowContext) -> [String] in
    let (now, random, uuid) = (try await context.now(), try await context.random(), try await context.uuid())
    try await context.act("middle")
    try await context.sleep(until: WallTime(nanoseconds: now.nanoseconds + 50_000_000), name: "until")
    return ["\(now.nanoseconds / 1_000_000)", "\(random)", uuid, "\(context.runID)"]
}

let records = Workflow("records", version: 1) { (context: WorkflowContext) -> [String] in
    let before = try await context.checkpoint("stage", as: String.self)
    try await context.checkpoint("stage", "one")
    try await context.emit("started")
    try await context.setAttributes(["stage": "one", "clerk": nil])
    let inside = try await context.step("stream") { step -> String in
        try await context.effect("stream", step)
        for token in ["a", "b"] { try await context.emit(token, to: "tokens") }
        try await context.checkpoint("inner", 1)
        try await context.setAttributes(["inner": "yes"])
        return try await context.attributes["stage"] ?? "none"
    }
    try await context.checkpoint("stage", "two")
    try await context.act("end")
    let after = try await context.checkpoint("stage", as: String.self)
    let attributes = try await context.attributes
    return [before ?? "none", inside, after ?? "none", attributes.keys.sorted().joined(separator: ",")]
}

let payloads = Workflow("payloads", version: 1) { (context: WorkflowContext) -> Int in
    let stored = try await context.step("store") { step in
        try await context.effect("store", step)
        return try await step.store((0..<100_000).map { UInt8($0 % 256) })
    }
    return try await context.step("load") { step in
        try await context.effect("load", step)
        return try await step.load(stored).reduce(0) { $0 + Int($1) }
    }
}

/// Fails until the gate `repaired` is open, for an operator's retry.
let repair = Workflow("repair", version: 1) { (wrapsError: Bool, context: WorkflowContext) -> String in
    try await context.act("before")
    do {
        return try await context.step("fragile") { step -> String in
            try await context.effect("fragile", step)
            guard context.isOpen("repaired") else { throw Broken() }
            return "repaired"
        }
    } catch is WorkflowError where wrapsError {
        // A port names the step's error as the cause, if its language can.
        throw Declined(reason: "wrapped")
    }
}

let patch = Workflow("patch", version: 1) { (context: WorkflowContext) -> String in
    let isNew = runsOldCode ? false : try await context.patched("change")
    let result = try await context.act(isNew ? "new" : "old")
    try await context.act("end")
    return result
}

/// The new code expects another type from a recorded step, which pauses the run.
let mismatch = Workflow("mismatch", version: 1) { (context: WorkflowContext) -> String in
    if runsOldCode {
        try await context.act("value")
    } else {
        _ = try await context.step("value") { _ -> Int in 1 }
    }
    return try await context.act("end")
}
