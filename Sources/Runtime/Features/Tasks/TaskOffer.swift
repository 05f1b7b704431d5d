package import FlotillaValues

/// The labels and resources that a worker must have to be assigned a task.
public struct TaskNeeds: Codable, Hashable, Sendable {
    /// The label values that the worker must have, such as `["zone": "b"]`.
    public var labels: [String: String]
    /// The amounts of the worker's resources that the task uses, such as `["gpu": 1, "memoryMB": 2_000]`.
    public var resources: [String: Int]

    /// Creates a set of requirements. Without labels or resources, any worker qualifies.
    public init(labels: [String: String] = [:], resources: [String: Int] = [:]) {
        (self.labels, self.resources) = (labels, resources)
    }
}

/// A task that waits for a worker, as far as its queue has to know.
package struct TaskOffer: Codable, Hashable, Sendable {
    /// Tells it from others of its node.
    package var number: UInt64
    package var queue: String
    /// The name that workers know it by.
    package var task: String
    package var needs = TaskNeeds()
    /// From 0 to 3, which goes first.
    package var priority = 0
    /// For whom it is done; tenants take turns.
    package var tenant = ""
    /// Of its input.
    package var bytes = 0
    /// The worker that was lost with it: what that one has asked before, it may never hear the answer of.
    package var lostWorker: String?
    /// A worker has it: it waits no more, and counts where the queue has a limit.
    package var isGiven: Bool?
    /// See `LentBody.isReferral`.
    var isReferral: Bool?
    package var timeouts: TaskTimeouts?
    /// `RetryPolicy.heartbeatTimeout`: the longest time between a worker's reports of progress.
    package var progressTimeout: Duration?

    package static let priorities = 0...3
    package static let nameBytesMax = 128

    package init(_ task: String, queue: String, number: UInt64 = 0) {
        (self.task, self.queue, self.number) = (task, queue, number)
    }

    /// - Throws: `WorkflowError` with `invalidInput`.
    package func check() throws(WorkflowError) {
        for (what, name) in [("task", task), ("queue", queue)]
        where !(1...Self.nameBytesMax).contains(name.utf8.count) {
            throw WorkflowError(
                .invalidInput, "the name of a \(what) must have 1 to \(Self.nameBytesMax) bytes, got '\(name)'")
        }
        guard tenant.utf8.count <= Self.nameBytesMax else {
            throw WorkflowError(.invalidInput, "a tenant's name must not exceed \(Self.nameBytesMax) bytes")
        }
        guard Self.priorities.contains(priority) else {
            throw WorkflowError(.invalidInput, "priority must be from 0 to 3, got \(priority)")
        }
        guard needs.resources.values.allSatisfy({ $0 >= 0 }) else {
            throw WorkflowError(.invalidInput, "a task's resource amounts must not be negative")
        }
        if let problem = timeouts?.problem { throw WorkflowError(.invalidInput, problem) }
    }

    /// - Throws: as `check()`, and `WorkflowError` with `inputTooLarge`.
    func check(input: [UInt8], limit: Int) throws(WorkflowError) {
        try check()
        guard input.count <= limit else {
            throw WorkflowError(
                .inputTooLarge, "the input of task '\(task)' takes \(input.count) bytes, the limit is \(limit)")
        }
    }
}

/// A process that asks for tasks, as it describes itself with each question.
package struct TaskWorker: Codable, Hashable, Sendable {
    /// Its own choice, different for each process.
    package var id: String
    /// What people call it.
    package var name = ""
    package var queue: String
    /// The tasks that it can do.
    package var tasks: [String]
    /// How many more it takes now.
    package var slots: Int
    /// How many it does now.
    package var running = 0
    package var labels: [String: String] = [:]
    /// What it has left of each resource.
    package var resources: [String: Int] = [:]
    /// Set for a workflow worker that holds leases.
    package var isStreaming: Bool?
    /// It has registered before, so it greets again because of an interruption.
    package var isReturning: Bool?
    /// The tasks of the workflows whose runs stay on this worker's build.
    package var pinned: [String]?
    var polls: PollNumbers?
    /// In a `FetchTask`: a random number that the keeper reports like a missed poll if the reply is lost.
    var fetch: UInt64?
    /// The lowest priority that it takes now.
    var priorityMin: Int?

    package init(id: String, queue: String, tasks: [String], slots: Int) {
        (self.id, self.queue, self.tasks, self.slots) = (id, queue, tasks, slots)
    }

    func fits(_ kind: TaskKind) -> Bool {
        tasks.contains(kind.task) && kind.needs.labels.allSatisfy { labels[$0.key] == $0.value }
            && kind.needs.resources.allSatisfy { $0.value <= resources[$0.key] ?? 0 }
    }

    func takes(_ offer: TaskOffer, of kind: TaskKind) -> Bool { offer.priority >= priorityMin ?? .min && fits(kind) }

    mutating func take(_ needs: TaskNeeds) {
        slots -= 1
        for (name, amount) in needs.resources { resources[name, default: 0] -= amount }
    }
}

/// Tasks that the same workers can do.
struct TaskKind: Hashable, Sendable {
    var task: String
    var needs: TaskNeeds
}

/// A task as a worker gets it.
package struct TaskWork: Codable, Hashable, Sendable {
    /// Names the assignment, and is the permission to tell what came of it.
    package var token: String
    package var task: String
    /// JSON.
    @Base64 package var input: [UInt8]
    /// The same for each attempt, for receivers that drop repetitions.
    package var idempotencyKey: String
    package var attempt: Int
    package var needs: TaskNeeds
    /// In JSON, how far the attempt before said that it was.
    @Base64 package var progress: [UInt8]?
}

/// What a worker says came of a task.
package struct TaskOutcome: Codable, Hashable, Sendable {
    /// JSON; nil where it failed.
    @Base64 package var output: [UInt8]?
    package var failure: TaskFailure?

    package static func done(_ output: [UInt8]) -> TaskOutcome { TaskOutcome(output: output) }
    package static func failed(_ failure: TaskFailure) -> TaskOutcome { TaskOutcome(output: nil, failure: failure) }
}

/// The error that a worker reported for a task.
public struct TaskFailure: Error, Codable, Hashable, Sendable, CustomStringConvertible {
    /// The error's type, as named by the worker.
    public var type: String
    /// The error message.
    public var message: String
    /// Whether the task can be retried.
    public var isRetryable: Bool

    /// Creates a task failure.
    public init(type: String, message: String, isRetryable: Bool = true) {
        (self.type, self.message, self.isRetryable) = (type, message, isRetryable)
    }

    public var description: String { type.isEmpty ? message : "\(type): \(message)" }
}
