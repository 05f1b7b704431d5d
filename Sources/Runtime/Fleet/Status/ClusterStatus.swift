import FlotillaRaft
import FlotillaValues

/// The status of an execution cluster. Times are by the management group's clock, in nanoseconds since 1970.
public struct ClusterStatus: Codable, Hashable, Sendable {
    /// A node that is assigned to the cluster.
    public struct Member: Codable, Hashable, Sendable {
        /// The node's ID.
        public var node: UInt64
        /// The desired role: "voter" or "learner".
        public var role: String
    }

    /// The cluster's ID, a UUIDv7.
    public var id: String
    /// The number of the cluster's Raft group.
    public var group: UInt64
    /// A counter that increases each time the cluster is recovered from a lost quorum.
    public var incarnation: UInt64
    /// "active", "draining" or "sealed".
    public var phase: String
    /// The ID of the cluster that receives this cluster's runs during a drain.
    public var successor: String?
    /// Whether every node is a member, as in the single cluster of a small fleet.
    public var spansFleet: Bool
    /// The desired members.
    public var members: [Member]
    /// The number of unfinished runs by workflow type. It is empty while the cluster spans the fleet.
    public var activeWorkflows: [String: Int]
    /// The time at which the cluster was created.
    public var createdAt: Int64
    /// The time since which the cluster has had no unfinished runs.
    public var idleSince: Int64?
    /// The only workflow type that the cluster runs, or nil if it is not dedicated to one.
    public var pinnedType: String?
    /// The number of hash slots that the cluster owns, out of the 4,096 into which workflow IDs are divided.
    public var slots: Int
    /// The number of runs that are waiting to move to other clusters.
    public var outgoing: Int
    /// The leader's node ID, or nil if it is unknown or the members were not queried.
    public var leader: UInt64?
    /// The current voters, as the cluster reports them. It is empty if the members were not queried.
    public var voters: [UInt64] = []
    /// The current learners, as the cluster reports them. It is empty if the members were not queried.
    public var learners: [UInt64] = []
    /// The number of unfinished runs, as the cluster reports it if its members were queried.
    public var workflows = 0
    /// The reason why the cluster is stuck, or nil if it is healthy or the members were not queried.
    public var problem: String?
    /// The changes in progress, and what each is waiting for.
    public var waitsFor: [String] = []

    package init(_ cluster: ExecutionCluster, _ view: ManagementState) {
        id = cluster.id.text
        group = cluster.group.rawValue
        incarnation = cluster.incarnation
        switch cluster.phase {
        case .active: phase = "active"
        case .draining(let into):
            phase = "draining"
            successor = into?.text
        case .sealed: phase = "sealed"
        }
        spansFleet = cluster.spansFleet
        members = cluster.members.sorted { $0.key < $1.key }.map {
            Member(node: $0.key.rawValue, role: $0.value.role == .voter ? "voter" : "learner")
        }
        activeWorkflows = Dictionary(
            uniqueKeysWithValues: cluster.activeWorkflows.map { ($0.key.text, $0.value) })
        createdAt = cluster.createdAt
        idleSince = cluster.idleSince
        pinnedType = cluster.pinnedType?.text
        slots = view.slots.count(of: cluster.group)
        outgoing = cluster.outgoingCount
        workflows = cluster.activeCount
    }
}
