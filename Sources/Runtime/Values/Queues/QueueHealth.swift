/// One group's part of a workflow queue, for metrics and problems.
package struct QueueHealth: Codable, Hashable, Sendable {
    package var name: String
    package var running: Int
    package var queued: Int
    /// The longest time that a run has been waiting for a slot.
    package var oldestSeconds: Int
    /// Why the queue starts no run without an operator.
    package var blockage: String?

    package init(name: String, running: Int, queued: Int, oldestSeconds: Int) {
        (self.name, self.running, self.queued, self.oldestSeconds) = (name, running, queued, oldestSeconds)
    }
}
