import FlotillaActors
import FlotillaRaft
import FlotillaValues

// Gives the general clusters their shares of the slots, and takes the slots of all other clusters.

extension RebalancePlanner {
    private struct Share {
        var group: GroupID
        /// How many slots it has above its share; negative if it lacks some.
        var surplus: Int
    }

    /// Whether a cluster lacks slots because it has no leader yet. The next plan should then not wait for the period.
    package var awaitsLeaders: Bool {
        draft.mode != .single && shares(FleetLoad(draft, observation)).contains { $0.surplus < 0 }
    }

    /// Fills one cluster's share. IDs are unavailable from the start of a handover to its end, so the cluster must have a
    /// leader.
    func slotMove(_ load: FleetLoad) -> [ManagementOperation]? {
        let shares = shares(load)
        let knowsLeaders = draft.featureLevel >= FeatureLevel.release3
        guard
            let taker = shares.first(where: {
                $0.surplus < 0 && (!knowsLeaders || observation.leaders[$0.group] != nil)
            })
        else { return nil }
        var slots: [Int] = []
        for giver in shares where giver.surplus > 0 && slots.count < -taker.surplus {
            slots += draft.slots.slots(of: giver.group).suffix(min(giver.surplus, -taker.surplus - slots.count))
        }
        return [.moveSlots(SlotMove(version: draft.slots.version, slots: slots.sorted(), home: taker.group))]
    }

    /// The clusters that must give up all slots come first. A general cluster without a quorum cannot hand anything over,
    /// so it keeps its slots and is left out.
    private func shares(_ load: FleetLoad) -> [Share] {
        let map = draft.slots
        let weights = weights(load)
        guard !weights.isEmpty else { return [] }
        let others = Set(map.counts.keys).subtracting(weights.keys).sorted().filter { group in
            draft.cluster(of: group).map { !$0.isGeneral || load.hasQuorum($0) } ?? false
        }
        let total = (others + weights.keys).reduce(0) { $0 + map.count(of: $1) }
        let sum = weights.values.reduce(0, +)
        var homes = weights.map { Share(group: $0, surplus: map.count(of: $0) - total * $1 / sum) }
            .sorted { ($1.surplus, $0.group) < ($0.surplus, $1.group) }
        // The slots that rounding leaves over stay where they are, if possible.
        for place in 0..<total - weights.values.reduce(0, { $0 + total * $1 / sum }) { homes[place].surplus -= 1 }
        return others.map { Share(group: $0, surplus: map.count(of: $0)) } + homes
    }

    /// The clusters that are to have slots, and the sizes of their shares.
    private func weights(_ load: FleetLoad) -> [GroupID: Int] {
        let working = load.clusters.filter { $0.isGeneral && load.hasQuorum($0) }
        guard policy.followsNodes else {
            // A limit of runs can make thousands of short-lived clusters. More homes than nodes would only add handovers.
            return Dictionary(
                uniqueKeysWithValues: working.map(\.group).sorted().prefix(draft.nodes.count).map { ($0, 1) })
        }
        // By the number of members that stay, so that every node gets the same load.
        let choice = MemberChoice(draft, among: Set(load.usable))
        return Dictionary(
            uniqueKeysWithValues: working.map {
                ($0.group, policy.targetClusterSize + reserve(of: $0, load, choice).count)
            })
    }
}
