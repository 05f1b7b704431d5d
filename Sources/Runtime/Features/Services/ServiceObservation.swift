package import FlotillaRaft

/// What the management leader knows of nodes beside the replicated state, as far as services depend on it.
package struct ServiceObservation: Sendable {
    /// In nanoseconds, by any clock: only what passes counts.
    package var now: Int64
    /// When moments of the replicated state were seen first, by the same clock. The group's time is that of whichever node
    /// was ahead of the others; where a moment is missing it is taken as it is.
    package var seen: [Moment: Int64] = [:]
    /// Silent for longer than the failure timeout.
    package var lost: Set<NodeID> = []
    /// The node reaches no quorum of the management group, so the state does not show which instances have ended.
    package var lacksQuorum = false
    /// Single instances of lost nodes whose lease has ended, and is not renewed any more; by number.
    package var givenUp: Set<UInt64> = []
    /// What instances say of their work, by number, where it matters now.
    package var outcomes: [UInt64: ServiceOutcome] = [:]
    /// For how long a single instance may run without hearing from the leader, and keeps others from being placed.
    package var failureTimeout: Duration
    package var allocation = ServiceSettings.Allocation.roundRobin

    /// Of an instance, since when it is in its phase; with number zero, any other moment.
    package struct Moment: Hashable, Sendable {
        package var instance: UInt64
        package var time: Int64

        package init(instance: UInt64 = 0, time: Int64) { (self.instance, self.time) = (instance, time) }
    }

    /// When it was, by the clock of `now`.
    package func time(of moment: Moment) -> Int64 { seen[moment] ?? moment.time }

    package init(
        now: Int64, lost: Set<NodeID> = [], givenUp: Set<UInt64> = [], failureTimeout: Duration = .seconds(1)
    ) {
        self.now = now
        self.lost = lost
        self.givenUp = givenUp
        self.failureTimeout = failureTimeout
    }
}

/// What an instance has done for others since it began.
package struct ServiceOutcome: Hashable, Codable, Sendable {
    package var succeeded: UInt64
    package var failed: UInt64
    /// How busy it is, from 0 to 1; nil where it does not say.
    package var load: Double?

    package init(succeeded: UInt64 = 0, failed: UInt64 = 0, load: Double? = nil) {
        self.succeeded = succeeded
        self.failed = failed
        self.load = load
    }
}
