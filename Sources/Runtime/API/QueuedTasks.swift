import FlotillaIO
package import FlotillaRuns
import FlotillaValues

/// Tasks of one step of a run that no worker has taken yet. Only the run's owner knows them.
package struct QueuedTasks: Codable, Hashable, Sendable {
    /// The step's name, without the index of a graph's `each`. Empty if the run itself waits for a workflow worker.
    package var step: String
    package var occurrence: UInt64
    package var queue: String
    package var count = 1
    /// When this owner queued the first of them, in nanoseconds since 1970.
    package var since: Int64
    /// Nil if that is unknown.
    package var hasWorkers: Bool?
    /// The name under which workers know the task. Nil from an owner of an earlier version.
    package var task: String?
    /// Whether any of the queue's workers has a task of that name; nil if that is unknown.
    package var isKnown: Bool?

    package init(step: String, occurrence: UInt64, queue: String, since: Int64) {
        (self.step, self.occurrence, self.queue, self.since) = (step, occurrence, queue, since)
    }

    package var description: String {
        let subject =
            step.isEmpty
            ? "the workflow function waits" : count == 1 ? "task '\(step)' waits" : "\(count) tasks '\(step)' wait"
        let cause = hasWorkers == false ? ", which has no workers" : unknownTask.map { "; \($0)" } ?? ""
        return "\(subject) for a worker of queue '\(queue)'\(cause)".printable
    }

    /// Says that the queue has workers, but none for this task. Nil otherwise.
    package var unknownTask: String? {
        hasWorkers == true && isKnown == false
            ? task.map { "no worker knows the \(step.isEmpty ? "workflow" : "task") '\($0)'" } : nil
    }
}

package protocol QueuedTaskSource: Sendable {
    /// The tasks of a run that wait for a worker; none if its owner does not answer.
    func queuedTasks(of run: WorkflowInfo, limit: Int) async -> [QueuedTasks]
}
