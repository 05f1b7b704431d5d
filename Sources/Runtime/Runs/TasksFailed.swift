import FlotillaValues

/// Several tasks of a graph failed. A retry of the run redoes all of them.
public struct TasksFailed: Error, Codable, Hashable, Sendable, CustomStringConvertible {
    /// Each failed task with its error.
    public var failures: [String]

    package init(_ failures: [String]) { self.failures = failures }

    public var description: String { "\(failures.count) tasks failed: \(failures.joined(separator: "; "))" }

    static func isCause(of failure: WorkflowFailure?) -> Bool { failure?.type == "\(TasksFailed.self)" }
}
