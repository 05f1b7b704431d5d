import Flotilla

let retraction = Workflow("retraction", version: 1) { (context: WorkflowContext) -> String in
    let answer = try await context.step("draft", retry: quickRetry(2)) { step -> String in
        let text = "draft-\(step.attempt)"
        try await context.effect(text, step)
        try await context.emit(text)
        guard step.attempt == 2 else { throw Declined(reason: "busy") }
        return text
    }
    try await context.closeStream()
    try await context.act("end")
    return answer
}

let transcripts = Workflow("transcripts", version: 1) { (left: Int, context: WorkflowContext) -> [String] in
    let all = context.transcript("all", of: String.self)
    let recent = context.transcript("recent", of: String.self)
    try await all.append(["ask", "wait"])
    let turn = try await context.act("turn", label: "turn-\(left)")
    if left == 1 { try await recent.clear() }
    try await all.append([turn])
    try await recent.append([turn])
    if left > 0 { try await context.continueAsNew(left - 1) }
    let (allItems, recentItems) = (try await all.read(), try await recent.read())
    return [allItems.joined(separator: " "), recentItems.joined(separator: " ")]
}
