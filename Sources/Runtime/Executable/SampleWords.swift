import Flotilla
import Glibc

/// Does what its input says, a word each, and returns what came of them: so that every command can be tried on a run, as in
/// `flotilla workflow start sample_words --id a --input '["step:reserve", "signal", "awakeable"]'`.
///
/// - `step:NAME` records a step; `need:PATH` one that fails, twice, while there is no such file. That reveals which files
///   the node has, so it always fails unless the environment has FLOTILLA_SAMPLE_TRAPS.
/// - `emit:TEXT` emits it, `sleep:MILLISECONDS` sleeps.
/// - `signal` waits for the signal `word`, `update` for the update `word`, which may not be empty, `awakeable` for the
///   completion of the token that the step `token` has recorded.
/// - `store:BYTES` keeps so many in the payload store, `load` reads them from there.
/// - `trap` ends the node's process as a mistake in a workflow's code does, `trap:stack` by a recursion without an end,
///   `trap:exit` by leaving and `trap:kill` without a word, where its environment has FLOTILLA_SAMPLE_TRAPS. The query `trap`
///   does the same, its input being the way.
let sampleWords = Workflow("sample_words", version: 1) {
    (words: [String], context: WorkflowContext) async throws -> [String] in
    let said = context.variable([String]())
    context.answer(SampleMessages.said) { limit in Array(said.value.suffix(max(0, limit ?? .max))) }
    if getenv("FLOTILLA_SAMPLE_TRAPS") != nil { context.answer(SampleMessages.trap, trap) }
    var stored: StoredPayload?
    for word in words {
        let parts = word.split(separator: ":", maxSplits: 1).map(String.init)
        let argument = parts.count == 2 ? parts[1] : ""
        switch parts.first {
        case "step": said.append(try await context.step(argument) { _ in argument })
        case "need":
            said.append(try await context.step("need", retry: RetryPolicy(attempts: 2)) { _ in try need(argument) })
        case "emit": try await context.emit(argument)
        case "sleep": try await context.sleep(for: .milliseconds(Int(argument) ?? 0))
        case "signal": said.append(try await context.receive(SampleMessages.signal))
        case "update": said.append(try await update(context))
        case "awakeable":
            let answer = try await context.awakeable("answer", as: String.self)
            _ = try await context.step("token") { _ in answer.token }
            said.append(try await answer.value())
        case "store":
            let count = min(max(0, Int(argument) ?? 0), 64 << 20)
            stored = try await context.step("store") { try await $0.store(storedBytes(count)) }
        case "load":
            guard let stored else { throw SampleFailure(description: "nothing is stored") }
            said.append(
                try await context.step("load") { step in
                    let bytes = try await step.load(stored)
                    let isWhole = bytes == storedBytes(bytes.count)
                    return "\(bytes.count) bytes" + (isWhole ? "" : ", and not those that were stored")
                })
        case "trap" where getenv("FLOTILLA_SAMPLE_TRAPS") != nil: said.append("\(trap(argument))")
        default: throw SampleFailure(description: "unknown word '\(word)'")
        }
    }
    return said.value
}

/// Does not return.
private func trap(_ way: String) -> Int {
    switch way {
    case "stack": return depth(below: 1)
    case "exit": exit(1)
    case "kill": _ = kill(getpid(), SIGKILL)
    default: fatalError("the word 'trap' was said")
    }
    return 0
}

/// Goes on until the stack ends.
private func depth(below level: Int) -> Int {
    guard level > 0 else { return 0 }
    return depth(below: level + 1) ^ Int.random(in: 0...level)
}

enum SampleMessages {
    static let signal = WorkflowSignal<String>("word")
    static let update = WorkflowUpdate<String, String>("word")
    /// How many words, of the last ones.
    static let said = WorkflowQuery<Int?, [String]>("said")
    static let trap = WorkflowQuery<String, Int>("trap")
}

/// Durable objects that count: `flotilla object call counter page-7 add --input 1`.
let sampleCounter = DurableObject("counter", version: 1, initial: 0)
    .on(ObjectMethod<Int, Int>("add")) { (count: inout Int, amount: Int) in
        guard amount >= 0 else { throw SampleFailure(description: "the amount must not be negative") }
        let (sum, isTooLarge) = count.addingReportingOverflow(amount)
        guard !isTooLarge else { throw SampleFailure(description: "the counter cannot exceed \(Int.max)") }
        count = sum
        return count
    }

struct SampleFailure: Error, CustomStringConvertible {
    var description: String
}

private func storedBytes(_ count: Int) -> [UInt8] { [UInt8](repeating: 7, count: count) }

private func need(_ path: String) throws -> String {
    // Checked inside the step, so that runs which have recorded it still replay.
    guard getenv("FLOTILLA_SAMPLE_TRAPS") != nil else {
        throw SampleFailure(description: "the word 'need' requires FLOTILLA_SAMPLE_TRAPS=1 in the node's environment")
    }
    guard access(path, F_OK) == 0 else { throw SampleFailure(description: "there is no \(path)") }
    return path
}

private func update(_ context: WorkflowContext) async throws -> String {
    while true {
        let request = try await context.receive(SampleMessages.update)
        guard !request.input.isEmpty else {
            try await request.reject("the word must not be empty")
            continue
        }
        try await request.reply("\(request.input), indeed")
        return request.input
    }
}

extension RunVariable where Value == [String] {
    fileprivate func append(_ text: String) { update { $0.append(text) } }
}
