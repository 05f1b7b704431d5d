import FlotillaActors
import FlotillaIO
package import FlotillaRaft

/// What a node tells Prometheus of the clusters that it leads, of itself, and of the fleet.
package struct FleetFigures: Sendable {
    /// By its leader.
    package struct Cluster: Sendable {
        package var id: String
        /// Runs that have not ended.
        package var workflows: Int
        /// Results of steps and checkpoints that were recorded since this node's replica was made.
        package var checkpoints: UInt64
        /// Entries that were followed until a majority had them, and what that took in all.
        package var quorumRounds: UInt64
        package var quorumTime: Duration

        package init(id: String, workflows: Int, checkpoints: UInt64, quorumRounds: UInt64, quorumTime: Duration) {
            self.id = id
            self.workflows = workflows
            self.checkpoints = checkpoints
            self.quorumRounds = quorumRounds
            self.quorumTime = quorumTime
        }
    }

    /// Of so many clusters a node tells at most: the ones made first. Each has four series.
    package static let clusterLimit = 100

    package var node: NodeID
    package var clusters: [Cluster] = []
    /// How many more this node leads.
    package var omittedClusters = 0
    /// How many clusters the node is a member of.
    package var memberships = 0
    package var messagesReceived: UInt64 = 0
    package var messagesSent: UInt64 = 0
    /// Runs of the whole fleet that have not ended.
    package var workflows = 0
    /// For how many seconds the node's certificate is still good; nil without one.
    package var certificateSeconds: Int64?
    /// See `MachineStatus.clockSkewSeconds`.
    package var clockSkewSeconds = 0.0
    /// The size of the data disk, in bytes; nil for a node without one.
    package var diskSize: UInt64?
    package var diskLeft: UInt64?
    /// The runs that have failed on the node since it started, by workflow type.
    package var failures: [String: UInt64] = [:]
    /// The signals and updates whose runs have ended on the node without receiving them, since it started.
    package var unreceivedMessages: UInt64 = 0
    /// See `FleetStatus.utilisation`.
    package var utilisation = 0.0

    package mutating func add(_ cluster: Cluster) {
        if clusters.count < Self.clusterLimit { clusters.append(cluster) } else { omittedClusters += 1 }
    }

    package init(
        node: NodeID, clusters: [Cluster] = [], omittedClusters: Int = 0, memberships: Int = 0,
        messagesReceived: UInt64 = 0, messagesSent: UInt64 = 0, workflows: Int = 0, utilisation: Double = 0.0
    ) {
        self.node = node
        self.clusters = clusters
        self.omittedClusters = omittedClusters
        self.memberships = memberships
        self.messagesReceived = messagesReceived
        self.messagesSent = messagesSent
        self.workflows = workflows
        self.utilisation = utilisation
    }
}
