import FlotillaActors
public import FlotillaRaft
package import FlotillaValues

/// The policy for creating, filling and rebalancing execution clusters, and for choosing the management group's voters.
/// It is replicated, so all nodes follow the same policy.
public struct ExecutionClusterPolicy: Hashable, Sendable {
    /// Selects the cluster for a new run.
    public enum SelectionStrategy: UInt32, Sendable, CaseIterable {
        /// Spreads runs evenly. If `maximumWorkflowsPerCluster` is 0, a run with an ID of your choice starts in the
        /// cluster that its ID hashes to, in one commit. Other runs go to the clusters in turn.
        case roundRobin = 1
        /// The cluster with the fewest runs.
        case leastLoaded = 2
        /// A cluster that the node receiving the request is a member of, or else the least loaded one.
        case localityAware = 3
        /// A cluster that already runs the workflow type, or else the least loaded one.
        case typeAffinity = 4
    }

    /// The nodes that are eligible to vote in the management group.
    public enum VoterSelection: Hashable, Sendable {
        /// Any node. A lost voter is replaced.
        case automatic
        /// Exactly these nodes.
        case fixed([NodeID])
        /// The nodes with this label, which an orchestrator can set. A lost voter is replaced by another of them.
        case labelled(NodeLabel)
    }

    /// The number of unfinished runs at which a cluster accepts no more. When all clusters are full, the fleet creates
    /// another one.
    ///
    /// The default, 0, sets no limit. The fleet then keeps one cluster for every `targetClusterSize` nodes.
    public var maximumWorkflowsPerCluster: Int
    /// The target number of voters per cluster. If `maximumWorkflowsPerCluster` is 0, the remaining nodes join the
    /// clusters as learners.
    public var targetClusterSize: Int
    /// How the cluster of a new run is chosen.
    public var strategy: SelectionStrategy
    /// The share by which the busiest node may exceed the mean load before runs and members move.
    public var rebalanceThreshold: Double
    /// How long a cluster without runs is kept; zero removes it at once. If `maximumWorkflowsPerCluster` is 0, this
    /// applies only to the clusters of pinned types.
    public var idleTimeToLive: Duration = .seconds(300)
    /// How many clusters without runs are kept ready. Ignored if `maximumWorkflowsPerCluster` is 0.
    public var readyClusters = 0
    /// The fraction of the fleet's capacity above which runs are not rebalanced.
    public var loadLimit = 0.8
    /// The interval between load checks. Changes to nodes and clusters are handled immediately.
    public var rebalancePeriod: Duration = .seconds(30)
    /// The number of nodes below which the fleet runs everything in one cluster.
    public var singleClusterBelow = 10
    /// The time after which an unreachable node is replaced in its clusters.
    public var memberFailureTimeout: Duration = .seconds(30)
    /// The time after which an unreachable voter of the management group is replaced.
    public var voterFailureTimeout: Duration = .seconds(5)
    /// The label across whose values a cluster's members are spread.
    public var spreadLabel = "zone"
    /// The workflow types that run in dedicated clusters.
    public var pinnedTypes: Set<String> {
        get { Set(pins.map(\.text)) }
        set { pins = Set(newValue.map { ByteText($0) }) }
    }
    package var pins: Set<ByteText> = []
    /// The number of voters in the management group, which must be odd. The default, nil, means 3, or 5 with 20 or more
    /// nodes.
    public var targetVoterCount: Int?
    /// How the voters of the management group are chosen.
    public var voterSelection = VoterSelection.automatic

    /// How many members of a cluster, or of the management group, vote at most.
    package static let votersMax = 7

    /// Creates a policy. The defaults are those of a new fleet.
    public init(
        maximumWorkflowsPerCluster: Int = 0, targetClusterSize: Int = 5, strategy: SelectionStrategy = .roundRobin,
        rebalanceThreshold: Double = 0.3
    ) {
        self.maximumWorkflowsPerCluster = maximumWorkflowsPerCluster
        self.targetClusterSize = targetClusterSize
        self.strategy = strategy
        self.rebalanceThreshold = rebalanceThreshold
    }

    /// The default before `FeatureLevel.release3`. A log that sets no policy must still replay to this one.
    package static let original = ExecutionClusterPolicy(maximumWorkflowsPerCluster: 20)

    /// Whether the number of clusters follows the number of nodes instead of the number of runs.
    package var followsNodes: Bool { maximumWorkflowsPerCluster == 0 }

    /// Whether runs belong in the home clusters of their IDs.
    package var placesRunsAtHome: Bool { followsNodes && strategy == .roundRobin }

    /// The sizes that a cluster may be created with.
    package var clusterSizes: ClosedRange<Int> { min(3, targetClusterSize)...max(5, targetClusterSize) }

    /// The most members of a cluster, apart from one that is about to replace another.
    package var membersMax: Int { max(clusterSizes.upperBound, followsNodes ? 2 * targetClusterSize - 1 : 0) }

    package func voterCount(nodes: Int) -> Int { targetVoterCount ?? (nodes >= 20 ? 5 : 3) }

    /// What is wrong with it, and what would be right; nil for nothing.
    package var problem: String? { problem(atLevel: FeatureLevel.release3) }

    /// The same at a feature level. These texts enter snapshots, so all versions must produce the same ones.
    package func problem(atLevel level: UInt32) -> String? {
        if maximumWorkflowsPerCluster < (level < FeatureLevel.release3 ? 1 : 0) {
            return "a cluster runs at least one workflow, not \(maximumWorkflowsPerCluster)"
        }
        if !(1...Self.votersMax).contains(targetClusterSize) {
            return "a cluster has 1 to \(Self.votersMax) members, not \(targetClusterSize)"
        }
        if !(rebalanceThreshold.isFinite && rebalanceThreshold > 0) {
            return "the rebalance threshold is a share above 0, such as 0.3, not \(rebalanceThreshold)"
        }
        if !(loadLimit > 0 && loadLimit <= 1) { return "the load limit is above 0 and at most 1, not \(loadLimit)" }
        if singleClusterBelow < 0 { return "a fleet has no \(singleClusterBelow) nodes" }
        if min(idleTimeToLive, memberFailureTimeout, voterFailureTimeout) < .zero { return "no time is below zero" }
        if rebalancePeriod < .seconds(1) {
            return "loads are looked at once a second at most, not every \(rebalancePeriod)"
        }
        if readyClusters < 0 || readyClusters > 1_000 {
            return "0 to 1,000 clusters are kept ready, not \(readyClusters)"
        }
        if let count = targetVoterCount, !(1...Self.votersMax).contains(count) || count.isMultiple(of: 2) {
            return "an odd number of nodes votes, from 1 to \(Self.votersMax), not \(count)"
        }
        return nil
    }
}

/// A key and a value that an operator attaches to a node, such as zone = b.
public struct NodeLabel: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var key: ByteText
    package var value: ByteText

    /// Creates a label without validating it. A node validates its own labels when it starts.
    public init(_ key: String, _ value: String) {
        self.key = ByteText(key)
        self.value = ByteText(value)
    }

    public var description: String { "\(key)=\(value)" }
    public static func < (a: NodeLabel, b: NodeLabel) -> Bool { (a.key, a.value) < (b.key, b.value) }
}

/// A node's role in the management group.
public enum NodeRole: UInt32, Sendable {
    /// A member that counts towards a quorum and can become the leader.
    case voter = 1
    /// A member that receives the log and does not vote.
    case learner = 2
}
