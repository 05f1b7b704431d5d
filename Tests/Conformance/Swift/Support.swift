import Flotilla
import FoundationEssentials
import Glibc

/// An error that keeps its type and value in the history.
struct Declined: Error, Codable {
    var reason: String
}

/// An error of which only a description is recorded. A port throws any unregistered error with this message.
struct Broken: Error, CustomStringConvertible {
    var description: String { "broken" }
}

let hour = Duration.seconds(3_600)
let moment = Duration.milliseconds(50)
let runsOldCode = environment("FLOTILLA_CONFORMANCE_OLD_CODE") != nil

func environment(_ name: String) -> String? { getenv(name).map { String(cString: $0) } }

/// Appends a line to the ledger with one write, so that the lines of several processes do not mix.
func appendToLedger(order: String, step: String, key: String, token: UInt64) throws {
    guard let path = environment("FLOTILLA_LEDGER") else { return }
    let line: JSONValue = [
        "order": .string(order), "step": .string(step), "key": .string(key), "token": .integer(Int64(token)),
        "process": .integer(Int64(getpid())),
    ]
    let bytes = Array(try JSONEncoder().encode(line)) + [UInt8(ascii: "\n")]
    let file = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o644)
    defer { close(file) }
    guard write(file, bytes, bytes.count) == bytes.count else { throw Broken() }
}

/// Waits inside a step or a service until it is aborted.
func hang() async throws -> String {
    try await Task.sleep(for: hour)
    return "woke"
}

/// Returns the text of `body`, or describes Flotilla's error, such as `timedOut` or `stepFailed:funds`.
func outcome(_ body: () async throws -> String) async throws -> String {
    do {
        return try await body()
    } catch let error as WorkflowError {
        return error.code.rawValue + (error.cause(as: Declined.self).map { ":\($0.reason)" } ?? "")
    }
}

/// Returns a retry policy with a backoff of 10 ms and no jitter.
func quickRetry(_ attempts: Int, _ change: (inout RetryPolicy) -> Void = { _ in }) -> RetryPolicy {
    var policy = RetryPolicy(attempts: attempts)
    (policy.delay, policy.factor, policy.jitter) = (.milliseconds(10), 1, 0)
    change(&policy)
    return policy
}

extension WorkflowContext {
    /// Whether the driver has opened a gate of this run. Only steps call it.
    func isOpen(_ label: String) -> Bool {
        environment("FLOTILLA_CONFORMANCE_GATES").map { access("\($0)/\(workflowID).\(label)", F_OK) == 0 } ?? true
    }

    /// Waits inside a step until its gate is open, and then appends to the ledger.
    func effect(_ label: String, _ step: StepContext) async throws {
        while !isOpen(label) { try await Task.sleep(for: .milliseconds(10)) }
        try appendToLedger(order: workflowID, step: label, key: step.idempotencyKey, token: step.fencingToken)
    }

    /// Runs a step that has one effect and returns its label. The label defaults to the step's name.
    @discardableResult
    func act(_ name: String, label: String? = nil) async throws -> String {
        try await step(name) { step in
            try await effect(label ?? name, step)
            return label ?? name
        }
    }
}
