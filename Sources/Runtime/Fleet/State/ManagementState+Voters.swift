package import FlotillaActors
package import FlotillaRaft
import FlotillaValues

// Who votes in the management group: an odd number of nodes, whatever comes and goes.

extension ManagementState {
    /// Ascending.
    package var voters: [NodeID] { nodes.values.filter { $0.role == .voter }.map(\.node).sorted() }

    /// Whether votes leave lost, draining and diskless nodes, a drain moves runs, and removals are recorded.
    package var healsMembership: Bool { featureLevel >= FeatureLevel.release4 }

    /// Whom the management group should consist of.
    package func desiredMembers(lost: Set<NodeID>) -> DesiredMembers {
        var desired = DesiredMembers(Array(nodes.keys), eligible: voters, votersMax: ExecutionClusterPolicy.votersMax)
        if healsMembership { (desired.lost, desired.diskless) = (lost, Set(nodes.keys.filter(isDiskless))) }
        return desired
    }

    func isDiskless(_ node: NodeID) -> Bool { nodes[node]?.isDiskless == true }

    var zones: VoterZones {
        let key = ByteText(policy.spreadLabel)
        return VoterZones(nodes.compactMapValues { $0.labels.first { $0.key == key }?.value.text })
    }

    /// Warns if the management group tolerates fewer failures than its nodes suggest.
    package var voterWarning: String? {
        let voters = voters
        if voters.count(where: isDiskless) * 2 > voters.count, !voters.allSatisfy(isDiskless) {
            return "nodes without a disk have the majority of the management group, which is lost if they restart "
                + "together: add a node with a disk"
        }
        guard leastVoters > 1, voters.count == 1, nodes.values.count(where: { $0.wantedRole != .learner }) < 3 else {
            return nil
        }
        return "only \(voters[0]) votes in the management group, which tolerates no failure of it: "
            + "run at least three nodes without --role learner"
    }

    /// Those that the policy lets vote. A node that asks to be a learner does not, unless it is named.
    package var mayVote: Set<NodeID> {
        let staying = nodes.values.filter { !$0.isDraining && $0.wantedRole != .learner }
        switch policy.voterSelection {
        case .automatic: return Set(staying.map(\.node))
        case .fixed(let chosen): return Set(chosen.filter { nodes[$0] != nil })
        case .labelled(let label): return Set(staying.filter { $0.labels.contains(label) }.map(\.node))
        }
    }

    /// Three, where so many nodes stay.
    package var leastVoters: Int { nodes.values.filter { !$0.isDraining }.count >= 3 ? 3 : 1 }

    /// Roles are changed by commands that leave an odd number of voters, and enough of them.
    package func checkVoters(formerCount: Int) throws(ManagementRefused) {
        let count = voters.count
        guard !count.isMultiple(of: 2), count >= leastVoters || healsMembership && count >= formerCount else {
            throw ManagementRefused(
                .invalidVoters,
                "\(count) of \(nodes.count) nodes would vote in the management group; change several at once so that "
                    + "an odd number does, and \(leastVoters) at least")
        }
    }

    /// After a voter was removed: a learner takes its place or, where there is none, one voter less counts. An heir
    /// that is not alive gets no vote from its group, and is replaced like any voter that is lost.
    /// - Parameter afterDisk: the removed node had a disk, whose vote must not give diskless nodes the majority.
    package mutating func settleVoters(afterDisk: Bool) {
        let voters = voters
        guard voters.count.isMultiple(of: 2) else { return }
        let heirs = mayVote.subtracting(voters).sorted()
        let needsDisk = afterDisk && !voters.isEmpty && voters.count(where: isDiskless) * 2 == voters.count
        if let heir = heirs.first(where: { !isDiskless($0) }) ?? (needsDisk ? nil : heirs.first)
            ?? (voters.isEmpty ? nodes.keys.min() : nil)
        {
            nodes[heir]?.role = .voter
        } else if let last = voters.last(where: isDiskless) ?? voters.last {
            nodes[last]?.role = .learner
        }
    }
}
