import FlotillaValues

/// The timeouts of a task on its way through a queue and a worker.
public struct TaskTimeouts: Codable, Hashable, Sendable {
    /// How long the task may wait for a worker, or nil for no limit.
    ///
    /// The task then fails with the type `QueueTimeout`, and is not retried. The time starts over whenever the task is
    /// queued again, as after a failed attempt or a failover.
    public var queue: Duration?
    /// How long a worker may run the task, or nil for no limit.
    ///
    /// The attempt then fails with the type `RunTimeout`, and the worker is told to cancel it. The time counts from the
    /// assignment, also across a failover.
    public var run: Duration?
    /// How long the worker may be silent before the task goes to another worker. Nil means 10 seconds.
    ///
    /// Workers send a heartbeat every 3 seconds, so the minimum is 5 seconds.
    public var heartbeat: Duration?

    private static let heartbeatMin: Duration = .seconds(5)
    static let longest: Duration = .seconds(365 * 86_400)

    /// Creates a set of timeouts. Each can be at most 365 days.
    public init(queue: Duration? = nil, run: Duration? = nil, heartbeat: Duration? = nil) {
        (self.queue, self.run, self.heartbeat) = (queue, run, heartbeat)
    }

    var isEmpty: Bool { self == TaskTimeouts() }

    /// What is wrong with the timeouts; nil if nothing is.
    var problem: String? {
        let limits = [
            ("queue", queue, Duration.milliseconds(1)), ("run", run, .milliseconds(1)),
            ("heartbeat", heartbeat, Self.heartbeatMin),
        ]
        for case (let name, let limit?, let shortest) in limits where !(shortest...Self.longest).contains(limit) {
            return
                "the \(name) timeout must be from \(DurationText.text(shortest)) to \(DurationText.text(Self.longest))"
        }
        return nil
    }
}
