package import FlotillaActors
package import FlotillaRaft
package import FlotillaValues

/// One replica's word on its group.
package struct GroupInspection: Codable, Hashable, Sendable {
    package var group: GroupID
    package var membership: GroupMembership
    /// Nil for a group that runs no workflows, or has stopped.
    package var holdings: GroupHoldings?
    package var stopReason: String?
    /// Why nothing can be written there for now, mostly that the disk is full.
    package var writeProblem: String?
    /// Why the group commits nothing although a majority answers.
    package var stall: String?

    package init(
        group: GroupID, membership: GroupMembership, holdings: GroupHoldings? = nil, stopReason: String? = nil,
        writeProblem: String? = nil
    ) {
        self.group = group
        self.membership = membership
        self.holdings = holdings
        self.stopReason = stopReason
        self.writeProblem = writeProblem
    }
}

/// What a group that runs workflows has.
package struct GroupHoldings: Codable, Hashable, Sendable {
    /// The runs of one workflow version that cannot continue without an operator.
    package struct Held: Codable, Hashable, Sendable {
        package var type: WorkflowType
        package var parked: Int
        package var paused: Int

        package init(type: WorkflowType, parked: Int, paused: Int) {
            (self.type, self.parked, self.paused) = (type, parked, paused)
        }
    }

    /// Runs that have not ended.
    package var active: Int
    /// What keeps it from being sealed; nil for nothing.
    package var left: String?
    /// How many runs each node runs.
    package var owned: [UInt64: Int]
    /// Nil from earlier versions.
    package var held: [Held]?
    /// The nodes that own runs or can be given some. Nil from earlier versions.
    package var executors: [NodeID]?
    /// Nil if there are none, like `failingSchedules`.
    package var queues: [QueueHealth]?
    package var failingSchedules: [String: String]?
    package var unfinishedCleanups: [String: String]?
    package var stuckCancellations: [String: String]?

    package init(
        active: Int, left: String? = nil, owned: [UInt64: Int], held: [Held]? = nil, executors: [NodeID]? = nil
    ) {
        self.executors = executors
        self.held = held
        self.active = active
        self.left = left
        self.owned = owned
    }
}
