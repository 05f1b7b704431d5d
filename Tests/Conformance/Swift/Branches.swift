import Flotilla

// Concurrency, cancellation and the scopes of a function.

let parallel = Workflow("parallel", version: 1) { (context: WorkflowContext) -> [String] in
    // The order in which the branches finish must be the same in every replay.
    let finished = context.variable([String]())
    try await withThrowingTaskGroup(of: Void.self) { group in
        for name in ["left", "middle", "right"] {
            group.addTask {
                try await context.act(name)
                finished.update { $0.append(name) }
            }
        }
        try await group.waitForAll()
    }
    try await context.act("end")
    return finished.value
}

let race = Workflow("race", version: 1) { (context: WorkflowContext) -> String in
    let winner = try await withThrowingTaskGroup(of: String.self) { group in
        group.addTask { try await context.act("work") }
        group.addTask { try await context.receive(word) }
        group.addTask {
            try await context.sleep(for: hour, name: "slow")
            return "slow"
        }
        defer { group.cancelAll() }
        return try await group.next() ?? ""
    }
    try await context.act("end")
    return winner
}

let timeouts = Workflow("timeouts", version: 1) { (context: WorkflowContext) -> [String] in
    let met = try await context.withTimeout(hour, name: "met") { try await context.act("quick") }
    let missed = try await outcome { try await context.withTimeout(moment) { try await context.receive(word) } }
    let silence = try await context.receive(word, within: moment)
    let shielded = try await outcome {
        try await context.withTimeout(moment, name: "shield") {
            try await context.shielded {
                try await context.sleep(for: .milliseconds(200))
                try await context.act("protected")
            }
            return try await context.receive(word)
        }
    }
    try await context.act("end")
    return [met, missed, silence ?? "none", shielded]
}

/// Each branch gets the run's cancellation once and cleans up. The function then cleans up too, without a shield.
let cancellation = Workflow("cancellation", version: 1) { (context: WorkflowContext) -> String in
    let before = try await context.isCancelled()
    let errors = await withTaskGroup(of: (any Error)?.self) { group in
        for name in ["left", "right"] {
            group.addTask {
                do {
                    try await context.sleep(for: hour, name: name)
                    return nil
                } catch {
                    // A port cleans up only after the error `cancelled`.
                    _ = try? await context.act("release-\(name)")
                    return error
                }
            }
        }
        return await group.reduce(into: [any Error]()) { if let error = $1 { $0.append(error) } }
    }
    try await context.act("farewell")
    try await context.checkpoint("cancelled", [before, try await context.isCancelled()])
    if let error = errors.first { throw error }
    return "slept"
}

/// A running step sees the run's cancellation, and its result still counts.
let cancelledStep = Workflow("cancelled_step", version: 1) { (context: WorkflowContext) -> [String] in
    let watched = try await context.step("watch") { step -> String in
        try await context.effect("watch", step)
        while !step.isCancelled { try await Task.sleep(for: .milliseconds(10)) }
        return "noticed"
    }
    return [watched, try await outcome { try await context.act("refused") }, try await context.act("end")]
}

let saga = Workflow("saga", version: 1) { (refundFails: Bool, context: WorkflowContext) -> String in
    try await context.compensating { scope in
        try await context.act("reserve")
        scope.undo("release") { try await context.effect("release", $0) }
        try await context.act("charge")
        scope.undo("refund", key: "card", retry: quickRetry(1)) { step in
            try await context.effect("refund", step)
            if refundFails { throw Broken() }
        }
        let decision = try await context.receive(word)
        guard decision == "ship" else { throw Declined(reason: decision) }
        return "shipped"
    }
}

let maps = Workflow("maps", version: 1) { (context: WorkflowContext) -> [String] in
    func describe(_ branches: BranchResults<String>) -> String {
        "\(branches.end.rawValue):\(branches.values.joined(separator: ",")):\(branches.errors.count)"
    }
    let indexed = try await context.map([1, 2, 3], concurrency: 2, tolerates: 1) { item in
        let label = try await context.act("item", label: "item-\(item)")
        if item == 2 { throw Declined(reason: "even") }
        return label
    }
    let keyed = try await context.map(["b": 2, "a": 1], name: "keyed") { key, value in
        try await context.act("entry", label: "\(key)-\(value)")
    }
    let enough = try await context.map([1, 2], name: "enough", until: 1) { item in
        item == 1 ? try await context.receive(word) : try await context.act("quote")
    }
    let failed = try await context.map([1, 2], name: "failed", concurrency: 1) { _ -> String in
        throw Declined(reason: "always")
    }
    try await context.act("end")
    return [indexed, keyed, enough, failed].map(describe)
}

let branches = Workflow("branches", version: 1) { (context: WorkflowContext) -> [String] in
    try await context.branches({ try await context.act("north") }, { try await context.act("south") }).get()
}

let countdown = Workflow("countdown", version: 1) { (left: Int, context: WorkflowContext) -> Int in
    try await context.act("tick", label: "tick-\(left)")
    if left > 0 { try await context.continueAsNew(left - 1) }
    return context.executionNumber
}

/// An error of the function's own leaves a scope as itself, even if its type is not registered.
let scopes = Workflow("scopes", version: 1) { (context: WorkflowContext) -> [String] in
    var caught: [String] = []
    do { try await context.withTimeout(hour) { throw Broken() } } catch is Broken { caught.append("timeout") }
    do { try await context.shielded { throw Broken() } } catch is Broken { caught.append("shield") }
    do { try await context.compensating { _ in throw Broken() } } catch is Broken { caught.append("compensating") }
    try await context.act("end")
    return caught
}
