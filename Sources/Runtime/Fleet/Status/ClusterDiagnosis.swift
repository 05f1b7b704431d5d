package import FlotillaActors
package import FlotillaRaft
import FlotillaValues

// How a cluster is, why it is stuck, and what it waits for: from what management wants, and what its members say.

extension FleetView {
    package func status(of cluster: ExecutionCluster) -> ClusterStatus {
        var status = ClusterStatus(cluster, state)
        let answers = inspections[cluster.group] ?? [:]
        guard let best = best(of: answers) else {
            status.problem = lostQuorum(of: cluster).map { "it has no quorum: \($0)" }
            return status
        }
        status.voters = best.membership.voters.map(\.rawValue)
        status.learners = best.membership.learners.map(\.rawValue)
        if let holdings = best.holdings { status.workflows = holdings.active }
        let leader =
            best.membership.isLeader
            ? best.membership.leader
            : answers.values.lazy.compactMap {
                $0.membership.leader
            }.first { !isSilent($0) }
        status.leader = leader?.rawValue
        if best.membership.incarnation < cluster.incarnation {
            status.problem = notFoundedYet(cluster, answers)
        } else if let cause = lostQuorum(of: cluster) {
            let isManaged = state.voters.count { !isSilent($0) } * 2 > state.voters.count
            status.problem =
                "it has no quorum: \(cause); if they are permanently lost: "
                + (isManaged
                    ? "flotilla cluster recover" : "stop this node, and run flotilla storage rescue on its data")
        } else if let problem = noRoom(best.membership, answers) {
            status.problem = problem
        } else if best.membership.isLeader, let stall = best.stall {
            status.problem = stall
        } else if leader == nil {
            status.problem = "it has no leader; a majority is reachable, so an election is in progress"
        } else if let (node, reason) = stopped(answers) {
            status.problem = "its replica on \(node) has stopped: \(reason)"
        }
        status.waitsFor = membersToCome(cluster, best.membership) + ends(cluster, best.holdings)
        return status
    }

    /// Which voters a cluster lacks for its quorum. Nil if it has one, or is being recovered.
    package func lostQuorum(of cluster: ExecutionCluster) -> String? {
        let answers = inspections[cluster.group] ?? [:]
        guard let own = best(of: answers)?.membership else {
            return cluster.members.isEmpty ? nil : missingVoters(cluster.voters, answers)
        }
        guard own.incarnation >= cluster.incarnation, !own.hasQuorum(where: { votes(answers[$0], cluster) }) else {
            return nil
        }
        return missingVoters(Set(own.voters + own.outgoingVoters).sorted(), answers)
    }

    /// The same for the management group, in a view for which all nodes were asked.
    var lostManagementQuorum: String? {
        // The configuration in force, which can differ from the wanted one while voters are replaced.
        guard let management, !management.voters.isEmpty, !management.hasQuorum(where: answering.contains) else {
            return nil
        }
        let voters = Set(management.voters + management.outgoingVoters).sorted()
        let absent = voters.filter { !answering.contains($0) }
        return "\(voters.count - absent.count) of \(voters.count) voters answer; "
            + absent.map(whyAbsent).joined(separator: ", ")
    }

    /// The leader's word, or the one that has heard most.
    package func best(of answers: [NodeID: GroupInspection]) -> GroupInspection? {
        answers.values.max { a, b in
            func rank(_ answer: GroupInspection) -> (UInt64, Int, UInt64, UInt64, UInt64) {
                let membership = answer.membership
                return (
                    membership.incarnation, membership.isLeader && answer.stopReason == nil ? 1 : 0,
                    membership.lastTerm, membership.appliedIndex, membership.leader?.rawValue ?? 0
                )
            }
            return rank(a) < rank(b)
        }
    }

    /// Whether a replica counts for the majority of its cluster.
    package func votes(_ answer: GroupInspection?, _ cluster: ExecutionCluster) -> Bool {
        guard let answer else { return false }
        return answer.stopReason == nil && !answer.membership.isRecovering
            && answer.membership.incarnation == cluster.incarnation
    }

    private func notFoundedYet(_ cluster: ExecutionCluster, _ answers: [NodeID: GroupInspection]) -> String {
        guard let survivor = cluster.survivor else { return "it is being recovered" }
        let obstacle =
            isSilent(survivor)
            ? whyAbsent(survivor) : answers[survivor]?.stopReason.map { "its replica there has stopped (\($0))" }
        return "it will be recovered from the replica on \(survivor)"
            + (obstacle.map { ", and \($0): flotilla cluster recover chooses another one" } ?? "")
    }

    private func missingVoters(_ voters: [NodeID], _ answers: [NodeID: GroupInspection]) -> String {
        let absent = voters.filter { answers[$0] == nil }.map(whyAbsent)
        let stopped = voters.filter { answers[$0]?.stopReason != nil }.map { "\($0) has stopped" }
        let recovering = voters.filter {
            answers[$0].map { $0.membership.isRecovering && $0.stopReason == nil } ?? false
        }
        .map { "\($0) lacks entries of its log" }
        let count = voters.count - absent.count - stopped.count - recovering.count
        return "\(count) of \(voters.count) voters answer; "
            + (absent + stopped + recovering).joined(separator: ", ")
    }

    static let unwritablePrefix = "no majority can write: "

    /// Members that answer and cannot write are no majority for a command.
    private func noRoom(_ own: GroupMembership, _ answers: [NodeID: GroupInspection]) -> String? {
        let full = answers.filter { $0.value.writeProblem != nil }
        guard !full.isEmpty, !own.hasQuorum(where: { answers[$0] != nil && full[$0] == nil }) else { return nil }
        return Self.unwritablePrefix
            + (full.min { $0.key < $1.key }.map { "\($0.key): \($0.value.writeProblem ?? "")" } ?? "")
    }

    private func stopped(_ answers: [NodeID: GroupInspection]) -> (NodeID, String)? {
        let stopped = answers.compactMap { node, answer in answer.stopReason.map { (node, $0) } }
        return stopped.min { $0.0 < $1.0 }
    }

    /// The voters that a cluster's leader chooses once all reachable learners have caught up. Nil if management chooses.
    package func nextVoters(of cluster: ExecutionCluster, _ own: GroupMembership) -> [NodeID]? {
        let lost = cluster.members.keys.filter { observation.isLost($0, state.policy) }
        let desired = state.desiredMembers(of: cluster, lost: Set(lost))
        guard desired.preferences != nil, !own.voters.isEmpty else { return nil }
        return VoterChoice(
            desired, voters: own.voters, ready: desired.nodes.filter { !own.voters.contains($0) && !isSilent($0) },
            silent: Set(own.voters.filter(isSilent)), leader: own.leader
        ).next.sorted()
    }

    /// How what the cluster is differs from what management wants.
    private func membersToCome(_ cluster: ExecutionCluster, _ own: GroupMembership) -> [String] {
        var texts: [String] = []
        let present = Set(own.voters + own.learners)
        let wanted = Set(cluster.members.keys)
        for node in wanted.subtracting(present).sorted() {
            texts.append("\(node) is joining" + (isSilent(node) ? "; \(whyAbsent(node))" : ""))
        }
        let isShort = own.voters.count < state.desiredMembers(of: cluster).voterCount
        for node in nextVoters(of: cluster, own) ?? (isShort ? cluster.voters : []) where own.learners.contains(node) {
            let why =
                isSilent(node)
                ? whyAbsent(node) : own.caughtUp.contains(node) ? "it has caught up" : "its log has to catch up first"
            texts.append("\(node) will become a voter; \(why)")
        }
        let leaving = present.subtracting(wanted).sorted()
        if !leaving.isEmpty { texts.append("leaving: nodes \(list(leaving))") }
        return texts
    }

    /// Moves and the way to the end.
    private func ends(_ cluster: ExecutionCluster, _ holdings: GroupHoldings?) -> [String] {
        switch cluster.phase {
        case .active:
            return cluster.outgoing.sorted { $0.key < $1.key }.map { "\($0.value) runs will move to \($0.key)" }
        case .draining(let successor):
            let target = successor.map { "drains into \($0)" } ?? "drains"
            guard let holdings else { return [target] }
            guard let left = holdings.left else { return [target + ": it is empty and about to be sealed"] }
            let hasHeir = state.clusters.members.contains { $0.key != cluster.id && $0.value.isActive }
            return [target + ": not sealed yet because of \(left)"]
                + (hasHeir ? [] : ["no cluster can take its runs: create one, or resume it"])
        case .sealed:
            let slots = state.slots.count(of: cluster.group)
            return ["is sealed" + (slots > 0 ? "; \(slots) slots must move first" : " and about to be removed")]
        }
    }
}
