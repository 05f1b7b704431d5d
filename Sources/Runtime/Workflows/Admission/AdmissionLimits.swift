import FlotillaIO

/// The admission control limits of a node.
///
/// A request that exceeds a limit is rejected before it uses resources. `WorkflowError.retryAfter` says when to retry
/// it. Work that was already admitted continues.
public struct AdmissionLimits: Hashable, Sendable {
    /// The maximum number of unfinished runs in a cluster, or nil for no limit.
    ///
    /// At the limit, a start that arrives through this node is rejected with `tooManyWorkflows`. The limit is sent with
    /// the start and checked by every replica, so concurrent starts on different nodes cannot exceed it.
    public var workflows: Int?
    /// The maximum number of unfinished runs per workflow type, across all its versions. Works like `workflows`.
    public var workflowsByType: [String: Int] = [:]
    /// The maximum number of starts, signals, updates and awakeable completions that wait in this node to be recorded.
    /// Further requests are rejected with `overloaded`.
    public var requests = 10_000
    /// The maximum total payload size of the waiting requests, in bytes. A request of any size is admitted if no other
    /// request is waiting.
    public var requestBytes = 256 << 20
    /// The memory use of this node's process, in bytes, above which requests are rejected with `overloaded`.
    ///
    /// Existing runs continue, so leave room for the data that they record. The default is 80% of the machine's memory
    /// or of the process's cgroup limit. Each node checks only its own memory.
    ///
    /// The default rejects nothing while the runs take less than a sixteenth of it, because the memory is then your
    /// program's. A value that you set always applies.
    public var memoryBytes = AdmissionLimits.defaultMemoryBytes {
        didSet { isMemorySet = true }
    }

    private(set) var isMemorySet = false
    private static let defaultMemoryBytes = MachineMemory.available().map { $0 / 5 * 4 } ?? .max

    /// Creates the default limits, which do not limit the number of runs.
    public init() {}

    /// What is wrong with it; nil where nothing is.
    package var problem: String? {
        let numbers =
            [
                ("workflows", workflows), ("requests", requests), ("requestBytes", requestBytes),
                ("memoryBytes", memoryBytes),
            ]
            + workflowsByType.map { ("workflowsByType[\"\($0.key)\"]", $0.value) }
        let wrong = numbers.first { $0.1.map { $0 < 1 } ?? false }
        return wrong.map { "admission.\($0.0) is \($0.1 ?? 0); it must be at least 1" }
    }
}
