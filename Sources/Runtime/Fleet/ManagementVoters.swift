import FlotillaActors
package import FlotillaRaft

/// Who should vote in the management group: a pure function of the replicated state and of what the leader sees. Once
/// its changes are applied it has nothing more to say until something happens.
///
/// Every change leaves an odd number of voters, and nobody becomes one whose log is not close to the leader's.
package struct ManagementVoters {
    package let state: ManagementState
    package let observation: FleetObservation
    /// Learners of the management group that have caught up with its leader.
    package var caughtUp: Set<NodeID>
    /// It keeps its vote where there is a choice.
    package var leader: NodeID?

    /// The operations of one command; empty if the voters are as they should be, or nobody can take a place now.
    package var changes: [ManagementOperation] {
        let changes = replacements + [growth, shrinkage, spread].compactMap(\.self)
        return changes.first { change in
            var next = state
            return (try? next.apply(change, time: observation.now)) != nil
                && (isFixed || Self.isDurable(next) || !Self.isDurable(state))
        } ?? []
    }

    private var voters: [NodeID] { state.voters }
    private var isFixed: Bool { if case .fixed = state.policy.voterSelection { true } else { false } }

    /// Whether every quorum includes a disk.
    private static func isDurable(_ state: ManagementState) -> Bool {
        state.voters.count(where: state.isDiskless) * 2 < state.voters.count
    }

    private func isLost(_ node: NodeID) -> Bool { observation.isSilent(node, for: state.policy.voterFailureTimeout) }

    /// Whether a node's own configuration asks that it votes.
    private func asks(_ node: NodeID) -> Bool { state.nodes[node]?.wantedRole == .voter }

    /// Learners that may take a place now: first those with a disk, then those that ask for it, and of equals those in
    /// domains without a voter.
    private var substitutes: [NodeID] {
        let voters = Set(voters)
        let ready = state.mayVote.filter {
            !voters.contains($0) && caughtUp.contains($0) && !isLost($0) && state.nodes[$0]?.isJoining == false
        }
        var chosen: [NodeID] = []
        for asking in [true, false] {
            let candidates = ready.filter { asks($0) == asking }
            var choice = MemberChoice(state, among: candidates)
            if isFixed { choice.candidates = candidates }
            while let next = choice.next(beside: voters.filter { !isLost($0) } + chosen) { chosen.append(next) }
        }
        return chosen.filter { !state.isDiskless($0) } + chosen.filter(state.isDiskless)
    }

    /// For each voter that is lost, may not vote any more, has no disk or makes room for one that asks to vote: the command
    /// in which a learner takes its place. The most urgent comes first.
    private var replacements: [[ManagementOperation]] {
        let eligible = state.mayVote
        let unfit =
            voters.filter { isLost($0) } + voters.filter { !isLost($0) && !eligible.contains($0) && $0 != leader }
        let last = leader.map { voters.contains($0) && !eligible.contains($0) ? [$0] : [] } ?? []
        // Who could take a place is worked out for a reason only: it is asked at every tick.
        let diskless = voters.filter(state.isDiskless)
        guard
            !unfit.isEmpty || !last.isEmpty || !diskless.isEmpty
                || eligible.contains(where: { asks($0) && !voters.contains($0) }),
            let substitute = substitutes.first
        else { return [] }
        let hasDisk = !state.isDiskless(substitute)
        let yielding =
            asks(substitute)
            ? (hasDisk ? voters : diskless).filter { !asks($0) }.sorted {
                ($0 == leader ? 1 : 0) < ($1 == leader ? 1 : 0)
            } : []
        return (unfit + last + (hasDisk ? diskless : []) + yielding).map {
            [.changeNodeRole(substitute, .voter), .changeNodeRole($0, .learner)]
        }
    }

    /// Takes a vote from a zone that has the majority, unless `replacements` would give it back.
    private var spread: [ManagementOperation]? {
        let (zones, voters) = (state.zones, voters.filter { $0 != leader } + voters.filter { $0 == leader })
        guard state.healsMembership, !zones.crowded(voters).isEmpty, voters.allSatisfy(observation.isReachable),
            !zones.swaps(of: voters, for: Array(state.mayVote)).isEmpty
        else { return nil }
        let swap = zones.swaps(of: voters, for: substitutes).first { voter, spare in
            (asks(spare) || !asks(voter)) && (state.isDiskless(voter) || !state.isDiskless(spare))
        }
        return swap.map { [.changeNodeRole($0.spare, .voter), .changeNodeRole($0.voter, .learner)] }
    }

    /// Two more at once, or one where the number is even: a voter that was removed left it so.
    private var growth: [ManagementOperation]? {
        let count = voters.count
        guard count < wanted else { return nil }
        // A larger quorum must not count on a voter that is down.
        if state.healsMembership, !voters.allSatisfy(observation.isReachable) { return nil }
        let joining = substitutes.prefix(count.isMultiple(of: 2) ? 1 : 2)
        guard !joining.isEmpty else { return nil }
        if !isFixed, count >= 3, Self.isDurable(state), joining.contains(where: state.isDiskless) { return nil }
        return joining.map { .changeNodeRole($0, .voter) }
    }

    /// Two fewer at once, or one where the number is even and nobody can make it odd by joining.
    private var shrinkage: [ManagementOperation]? {
        let count = voters.count
        let isEven = count.isMultiple(of: 2)
        guard count > wanted || isEven else { return nil }
        let eligible = state.mayVote
        func order(_ node: NodeID) -> (Int, Int, Int, Int, Int, NodeID) {
            (
                isLost(node) ? 0 : 1, eligible.contains(node) ? 1 : 0, state.isDiskless(node) ? 0 : 1,
                asks(node) ? 1 : 0, node == leader ? 1 : 0,
                NodeID(.max - node.rawValue)
            )
        }
        let leaving = voters.sorted { order($0) < order($1) }.prefix(isEven ? 1 : 2)
        // What is left must have a majority that is alive.
        let left = voters.filter { !leaving.contains($0) }
        guard left.filter({ !isLost($0) }).count * 2 > left.count else { return nil }
        return leaving.map { .changeNodeRole($0, .learner) }
    }

    /// The largest odd number of voters that policy and nodes allow.
    private var wanted: Int {
        // One of three that is drained keeps its vote: without it a healthy one would lose its own too.
        let kept = min(3, voters.count { state.healsMembership || !isLost($0) })
        let most = min(state.policy.voterCount(nodes: state.nodes.count), max(state.mayVote.count, kept))
        return max(state.leastVoters, most.isMultiple(of: 2) ? most - 1 : most)
    }

    package init(state: ManagementState, observation: FleetObservation, caughtUp: Set<NodeID>, leader: NodeID? = nil) {
        self.state = state
        self.observation = observation
        self.caughtUp = caughtUp
        self.leader = leader
    }
}
