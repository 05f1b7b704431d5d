package import FlotillaRaft

/// Which members are the better voters, in a group whose leader chooses them.
package struct VoterPreferences: Hashable, Sendable {
    /// Members that are draining or still joining. They give their votes away, and take only that of a removed voter.
    package var declining: Set<NodeID>
    /// A vote moves to a member with a lower number. The default is 0.
    package var reluctance: [NodeID: Int]
    package var zones = VoterZones()

    package init(declining: Set<NodeID>, reluctance: [NodeID: Int]) {
        (self.declining, self.reluctance) = (declining, reluctance)
    }
}

/// Chooses a group's next voters by `VoterPreferences`. An odd number stays odd.
package struct VoterChoice {
    private let wanted: DesiredMembers
    private let voters: [NodeID]
    private let ready: [NodeID]
    private let silent: Set<NodeID>
    private let leader: NodeID?

    /// - Parameters:
    ///   - ready: the learners that have caught up.
    ///   - silent: the voters that do not respond now.
    package init(_ wanted: DesiredMembers, voters: [NodeID], ready: [NodeID], silent: Set<NodeID>, leader: NodeID?) {
        (self.wanted, self.voters, self.ready, self.silent, self.leader) = (wanted, voters, ready, silent, leader)
    }

    private enum Fitness: Comparable { case fit, declining, lost, removed }

    /// The voters after one joint change, the best first.
    package var next: [NodeID] {
        var best = inOrder(voters)
        // A draining voter with a disk stays before one without.
        if best.count > wanted.voterCount { best.sort { reluctance($0) < reluctance($1) } }
        var next = Array((best.filter { !isGone($0) } + best.filter(isGone)).prefix(wanted.voterCount))
        var spares = inOrder(ready.filter { fitness($0) < .lost })[...]
        let mayGrow = next.count < wanted.voterCount && spares.count { fitness($0) == .fit } >= 2
        for place in next.indices.reversed() {
            guard let spare = spares.first else { break }
            var swapped = next
            swapped[place] = spare
            // New members first make up for silent voters, because a larger quorum would count on those.
            let isBetter = rank(spare) < rank(next[place]) || mayGrow && silent.contains(next[place])
            guard
                fitness(next[place]) == .removed
                    || isBetter && fitness(spare) == .fit && median(swapped) <= median(next)
            else { continue }
            (next, spares) = (swapped, spares.dropFirst())
        }
        let disks = next.count { !wanted.diskless.contains($0) && !isGone($0) }
        if disks > 0, next.count(where: wanted.diskless.contains) * 2 > next.count,
            voters.count(where: wanted.diskless.contains) * 2 < voters.count
        {
            // Fewer voters are better than a majority that one restart can erase.
            let live = inOrder(next.filter { !isGone($0) }).sorted { reluctance($0) < reluctance($1) }
            return inOrder(Array(live.prefix(2 * disks - 1)))
        }
        let joining = spares.prefix(2)
        let grown = next + joining
        guard mayGrow, joining.count == 2, grown.allSatisfy({ fitness($0) == .fit && !silent.contains($0) }),
            // A reluctant third voter is worth it, because one voter tolerates no failure.
            next.count == 1 ? median(grown) <= median(next) : joining.allSatisfy({ reluctance($0) <= median(next) })
        else { return inOrder(Set(next) == Set(voters) ? spreadVoters : next) }
        return inOrder(grown)
    }

    /// The voters after one swap for another zone. That is not urgent, so it waits until all of them are healthy.
    private var spreadVoters: [NodeID] {
        guard !ready.isEmpty, !voters.contains(where: isGone), let zones = wanted.preferences?.zones,
            let swap = zones.swaps(of: inOrder(voters).reversed(), for: inOrder(ready))
                .first(where: { fitness($0.spare) == .fit && reluctance($0.spare) <= reluctance($0.voter) })
        else { return voters }
        return voters.filter { $0 != swap.voter } + [swap.spare]
    }

    private func fitness(_ node: NodeID) -> Fitness {
        if !wanted.nodes.contains(node) { return .removed }
        if wanted.lost.contains(node) { return .lost }
        return wanted.preferences?.declining.contains(node) == true ? .declining : .fit
    }

    private func isGone(_ node: NodeID) -> Bool { silent.contains(node) || fitness(node) >= .lost }
    private func reluctance(_ node: NodeID) -> Int { wanted.preferences?.reluctance[node] ?? 0 }
    private func rank(_ node: NodeID) -> (Fitness, Int) { (fitness(node), reluctance(node)) }

    /// Every quorum has a voter that is at most this reluctant. While it does not rise, every write reaches a disk.
    private func median(_ nodes: [NodeID]) -> Int { nodes.map(reluctance).sorted()[nodes.count / 2] }

    private func inOrder(_ nodes: [NodeID]) -> [NodeID] {
        func key(_ node: NodeID) -> (Fitness, Int, Int, NodeID) {
            (fitness(node), reluctance(node), node == leader ? 0 : 1, node)
        }
        return nodes.sorted { key($0) < key($1) }
    }
}
