import FlotillaActors
import FlotillaRaft
package import FlotillaValues

/// The plan for recovering a cluster that has permanently lost its quorum, and the data that is at risk.
///
/// Nodes are given by their IDs.
public struct ClusterRecoveryPlan: Codable, Hashable, Sendable {
    /// A member that has a replica of the cluster, and its log position.
    public struct Candidate: Codable, Hashable, Sendable {
        /// The node's ID.
        public var node: UInt64
        /// The incarnation of the cluster that the replica belongs to.
        public var incarnation: UInt64
        /// The term of the last entry in the replica's log.
        public var lastTerm: UInt64
        /// The index of the last entry in the replica's log.
        public var lastIndex: UInt64
        /// The highest index that the replica knows to be committed.
        public var commitIndex: UInt64
        /// Whether the replica's disk has lost entries that it had acknowledged.
        public var isDamaged: Bool
    }

    /// The cluster's ID.
    public var cluster: String
    /// The cluster's incarnation after the recovery.
    public var incarnation: UInt64
    /// The node whose log and state the cluster continues from.
    public var survivor: UInt64
    /// The possible survivors, best first.
    public var candidates: [Candidate]
    /// The unreachable members, which are removed from the cluster.
    public var givenUp: [UInt64]
    /// The members whose data is never used again: those in `givenUp`, and those whose replica has stopped.
    public var lost: [UInt64]
    /// The cluster's members after the recovery.
    public var members: [UInt64]
    /// The number of entries in the survivor's log that it does not know to be committed. The recovery commits them.
    public var unconfirmedEntries: UInt64
    /// The number of hash slots that the cluster owns, out of the 4,096 into which workflow IDs are divided.
    public var slots: Int
    /// Whether the recovery was executed. If false, the plan is a dry run.
    public var isCarriedOut: Bool

    /// The consequences that an operator must know before executing the plan.
    public var consequences: [String] {
        let what =
            lost.isEmpty
            ? "Data that is missing from damaged logs" : "Data that only \(Self.nodes(lost)) had acknowledged"
        var texts = [
            "\(what) is lost: everything that the cluster did after entry \(candidates.first?.lastIndex ?? 0) of its "
                + "log. Steps recorded there run again, runs started there are unknown, and runs that had moved to "
                + "another cluster there may run in both."
        ]
        if slots > 0 {
            texts.append(
                "The cluster owns \(slots) of the \(RunKey.slotCount) hash slots of workflow IDs. IDs that were used "
                    + "after that entry are free again: starting one of them creates a new run, even if the first "
                    + "run continues in another cluster.")
        }
        if unconfirmedEntries > 0 {
            texts.append(
                "\(unconfirmedEntries) entries at the end of node \(survivor)'s log may never have been committed. "
                    + "The recovery commits them, although their senders may have received no acknowledgement.")
        }
        if candidates.first?.isDamaged == true {
            texts.append(
                "The log of node \(survivor) has lost entries that it had acknowledged, but no other log is better.")
        }
        if !givenUp.isEmpty {
            texts.append(
                "Make sure that \(Self.nodes(givenUp)) are down: if a majority of them keeps running behind a "
                    + "partition, everything that it does is lost as well. When they return, they rejoin without "
                    + "their data."
            )
        }
        return texts
    }

    private static func nodes(_ ids: [UInt64]) -> String {
        "nodes \(ids.map(String.init).joined(separator: ", "))"
    }
}

extension FleetView {
    /// How a cluster could be founded anew.
    /// - Throws: `NodeError` with `refused` where it goes on by itself, or there is nothing to begin with.
    package func recoveryPlan(of cluster: ExecutionCluster) throws(NodeError) -> ClusterRecoveryPlan {
        let answers = inspections[cluster.group] ?? [:]
        if case .sealed = cluster.phase {
            throw NodeError(
                .refused, "\(cluster.id) is sealed: it has nothing left to recover, and is about to be removed")
        }
        let usable = answers.filter { $0.value.stopReason == nil && cluster.members[$0.key] != nil }
        let ranked = usable.sorted { Self.rank($0) > Self.rank($1) }
        guard let (survivor, best) = ranked.first else {
            throw NodeError(
                .refused,
                "no reachable member of \(cluster.id) has a replica of it: bring one of nodes "
                    + "\(list(cluster.members.keys.sorted())) back")
        }
        try refuseWhereItGoesOn(cluster, best.membership, answers)
        let silent = cluster.members.keys.filter { !answering.contains($0) }.sorted()
        let stopped = answers.filter { $0.value.stopReason != nil }.keys
        return ClusterRecoveryPlan(
            cluster: cluster.id.text, incarnation: cluster.incarnation + 1, survivor: survivor.rawValue,
            candidates: ranked.map(ClusterRecoveryPlan.Candidate.init), givenUp: silent.map(\.rawValue),
            lost: Set(silent).union(stopped).sorted().map(\.rawValue), members: members(of: cluster).map(\.rawValue),
            unconfirmedEntries: best.membership.lastIndex - best.membership.commitIndex,
            slots: state.slots.slots(of: cluster.group).count, isCarriedOut: false)
    }

    /// The later incarnation, then a whole log before a damaged one, then as in an election; of equals the lowest id.
    private static func rank(
        _ answer: (key: NodeID, value: GroupInspection)
    ) -> (UInt64, Int, UInt64, UInt64, Int64) {
        let membership = answer.value.membership
        return (
            membership.incarnation, membership.isRecovering ? 0 : 1, membership.lastTerm, membership.lastIndex,
            -Int64(clamping: answer.key.rawValue)
        )
    }

    private func refuseWhereItGoesOn(
        _ cluster: ExecutionCluster, _ best: GroupMembership, _ answers: [NodeID: GroupInspection]
    ) throws(NodeError) {
        if best.incarnation < cluster.incarnation, let survivor = cluster.survivor,
            let answer = answers[survivor], answer.stopReason == nil
        {
            throw NodeError(
                .refused,
                "\(cluster.id) is being recovered from the replica on \(survivor); flotilla cluster describe shows "
                    + "the progress"
            )
        }
        guard best.incarnation == cluster.incarnation, best.hasQuorum(where: { votes(answers[$0], cluster) }) else {
            return
        }
        throw NodeError(
            .refused,
            "a majority of the voters of \(cluster.id) (\(list(best.voters))) is reachable, so it needs no recovery. "
                + "To replace members use flotilla cluster add and remove, or flotilla node drain")
    }

    /// Those that answer, and others in the places of those that do not, as far as there are any that are heard of.
    private func members(of cluster: ExecutionCluster) -> [NodeID] {
        if cluster.spansFleet { return cluster.members.keys.sorted() }
        var members = cluster.members.keys.filter(answering.contains)
        let heard = state.nodes.keys.filter { !isSilent($0) && cluster.members[$0] == nil }
        let choice = MemberChoice(state, among: Set(heard))
        let size = min(cluster.members.count, max(state.policy.targetClusterSize, members.count))
        while members.count < size, let next = choice.next(beside: members) { members.append(next) }
        return members.sorted()
    }
}

extension ClusterRecoveryPlan.Candidate {
    fileprivate init(_ answer: (key: NodeID, value: GroupInspection)) {
        let membership = answer.value.membership
        self.init(
            node: answer.key.rawValue, incarnation: membership.incarnation, lastTerm: membership.lastTerm,
            lastIndex: membership.lastIndex, commitIndex: membership.commitIndex, isDamaged: membership.isRecovering)
    }
}
