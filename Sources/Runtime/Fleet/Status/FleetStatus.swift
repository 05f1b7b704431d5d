package import FlotillaActors
package import FlotillaRaft
import FlotillaValues

/// The status of all nodes and clusters, as collected by one node.
public struct FleetStatus: Codable, Hashable, Sendable {
    /// A member of the fleet.
    public struct Node: Codable, Hashable, Sendable {
        /// The node's ID.
        public var id: UInt64
        /// The address that peers connect to.
        public var address: String
        /// The address of the node's HTTP API, or an empty string if it has none.
        public var http: String
        /// The node's role in the management group: "voter" or "learner".
        public var role: String
        /// The role that the node's configuration requests, or nil if it requests none.
        public var wantedRole: String?
        /// Whether the node's runs, votes and cluster memberships are being moved to other nodes.
        public var isDraining: Bool
        /// The node's labels. See `NodeConfiguration.labels`.
        public var labels: [String: String]
        /// The number of clusters that the node is a member of.
        public var clusters: Int
        /// Its share of the unfinished runs. The runs of each cluster count equally for the cluster's live members.
        public var load: Double
        /// The number of seconds for which the node has been unreachable from the reporting node, or nil if it is
        /// reachable.
        public var silentFor: Double?
        /// The changes in progress, and what each is waiting for.
        public var waitsFor: [String] = []
    }

    /// "single" while one cluster runs everything, "migrating", or "twoTier".
    public var mode: String
    /// The ID of the management group's leader, or nil if none is known.
    public var leader: UInt64?
    /// The nodes, in ascending order of their IDs.
    public var nodes: [Node]
    /// The clusters, oldest first.
    public var clusters: [ClusterStatus]
    /// The number of unfinished runs.
    public var workflows: Int
    /// The unfinished runs as a share of what `maximumWorkflowsPerCluster` allows in all clusters. It is 0 if no limit
    /// applies: by the default policy, and in the one cluster of a small fleet.
    public var utilisation: Double
    /// The fraction by which the busiest node exceeds the mean load.
    public var imbalance: Double
    /// The reason why the whole fleet is stuck, or nil if it is not.
    public var problem: String?

    /// A node that was heard of so recently is not silent.
    package static let silenceLimit: Duration = .seconds(1)
}

/// What a node gathered of its fleet.
package struct FleetView: Sendable {
    package var state: ManagementState
    package var observation: FleetObservation
    /// Nodes that answered when they were asked for their replicas.
    package var answering: Set<NodeID> = []
    package var inspections: [GroupID: [NodeID: GroupInspection]] = [:]
    /// Of the management group, on the node itself.
    package var management: GroupMembership?

    /// Takes a node's answer.
    package mutating func add(_ answers: [GroupInspection], of node: NodeID) {
        answering.insert(node)
        for answer in answers { inspections[answer.group, default: [:]][node] = answer }
    }

    package func isSilent(_ node: NodeID) -> Bool { observation.isSilent(node, for: FleetStatus.silenceLimit) }

    /// Such as "3 and 4", or "none".
    package func list(_ nodes: some Sequence<NodeID>) -> String {
        let words = nodes.map { "\($0.rawValue)" }
        guard let last = words.last else { return "none" }
        return words.count == 1 ? last : words.dropLast().joined(separator: ", ") + " and " + last
    }

    /// Such as "node 3, silent for 12 s".
    package func whyAbsent(_ node: NodeID) -> String {
        if state.nodes[node] == nil, state.departing[node] != nil {
            return "\(node) is removed, but its vote is still needed: start it with its data, or repair its network"
        }
        if isSilent(node), let silence = observation.silence[node] {
            return "\(node) is silent for \(silence / 1_000_000_000) s"
        }
        return answering.contains(node) ? "\(node) has no replica yet" : "\(node) does not answer"
    }

    package var fleet: FleetStatus {
        let loads = loads
        let clusters = state.clusters.sorted().map { status(of: $0.value) }
        let workflows = clusters.reduce(0) { $0 + $1.workflows }
        var fleet = FleetStatus(
            mode: state.mode.rawValue, leader: management?.leader?.rawValue,
            nodes: state.nodes.values.sorted { $0.node < $1.node }.map { status(of: $0, loads.byNode) },
            clusters: clusters,
            workflows: workflows, utilisation: state.utilisation(workflows), imbalance: loads.imbalance)
        if management?.leader == nil {
            let absent = state.voters.filter(isSilent)
            fleet.problem =
                absent.count * 2 >= max(1, state.voters.count)
                ? "the management group has no quorum: \(absent.map(whyAbsent).joined(separator: ", ")). Clusters "
                    + "keep running; nothing is created, moved or replaced meanwhile"
                : "the management group has no leader now"
        }
        return fleet
    }

    /// The planner's figures; of a small fleet, whose one cluster reports nothing, those of that cluster.
    private var loads: (byNode: [NodeID: Double], imbalance: Double) {
        guard state.mode == .single else {
            let load = FleetLoad(state, observation)
            return (load.loads, load.imbalance)
        }
        let runs = best(of: inspections[GroupID.common] ?? [:])?.holdings?.active ?? 0
        let live = state.nodes.keys.filter { !observation.isLost($0, state.policy) }
        return (Dictionary(uniqueKeysWithValues: live.map { ($0, Double(runs) / Double(live.count)) }), 0)
    }

    private func status(of node: ManagementStateMachine.Node, _ loads: [NodeID: Double]) -> FleetStatus.Node {
        let memberships = state.memberships[node.node]?.count ?? 0
        var status = FleetStatus.Node(
            id: node.node.rawValue, address: node.address, http: node.httpAddress, role: node.role.name,
            wantedRole: node.wantedRole?.name, isDraining: node.isDraining,
            labels: Dictionary(uniqueKeysWithValues: node.labels.map { ($0.key.text, $0.value.text) }),
            clusters: memberships, load: loads[node.node] ?? 0)
        if isSilent(node.node), let silence = observation.silence[node.node] {
            status.silentFor = Double(silence / 1_000_000) / 1_000
        }
        if node.role == .voter, let voters = management?.voters, !voters.isEmpty, !voters.contains(node.node) {
            status.waitsFor.append("is chosen as a voter, but does not vote yet; the voters are \(list(voters))")
        }
        if node.isDraining { status.waitsFor.append(drainStatus(of: node.node)) }
        return status
    }

    package init(
        state: ManagementState, observation: FleetObservation, answering: Set<NodeID> = [],
        inspections: [GroupID: [NodeID: GroupInspection]] = [:], management: GroupMembership? = nil
    ) {
        self.state = state
        self.observation = observation
        self.answering = answering
        self.inspections = inspections
        self.management = management
    }
}

extension ManagementState {
    /// See `FleetStatus.utilisation`.
    package func utilisation(_ workflows: Int) -> Double {
        guard mode != .single, !policy.followsNodes else { return 0 }
        let open = clusters.members.count { $0.value.isActive }
        return Double(workflows) / (Double(max(1, open)) * Double(policy.maximumWorkflowsPerCluster))
    }

    /// A warning if the fleet still has the former default limit, and can drop it.
    package var policyWarning: String? {
        let limit = ExecutionClusterPolicy.original.maximumWorkflowsPerCluster
        guard featureLevel >= FeatureLevel.release3, policy.maximumWorkflowsPerCluster == limit else { return nil }
        return
            "the policy limits a cluster to \(limit) runs, the former default. From \(policy.singleClusterBelow) nodes "
            + "on, that creates many small clusters and slows down starts. To let the clusters follow the nodes instead, run: "
            + "flotilla policy set --max-workflows 0"
    }
}

extension NodeRole {
    /// "voter" or "learner".
    package var name: String { self == .voter ? "voter" : "learner" }

    package init?(name: String) {
        switch name {
        case "voter": self = .voter
        case "learner": self = .learner
        default: return nil
        }
    }
}
