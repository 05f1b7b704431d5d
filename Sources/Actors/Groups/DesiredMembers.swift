public import FlotillaRaft

/// The members that the management group wants a group to have. The leader converges on them in steps. See
/// `MembershipPlan`.
public struct DesiredMembers: Hashable, Sendable {
    /// The desired members, in ascending order.
    public var nodes: [NodeID]
    /// The members that may vote, in ascending order. The others are learners. If the list is empty, no member's vote
    /// changes.
    public var eligible: [NodeID]
    /// The maximum number of voters, which is odd.
    public var votersMax: Int
    /// The members that have been unreachable for the member timeout.
    package var lost: Set<NodeID> = []
    /// The members that keep their log in memory.
    package var diskless: Set<NodeID> = []
    /// Set if the leader chooses the voters among all members.
    package var preferences: VoterPreferences?

    public static let defaultVotersMax = 5

    /// Creates a desired membership.
    /// - Parameter eligible: the members that may vote. Nil means all of `nodes`.
    public init(
        _ nodes: [NodeID], eligible: [NodeID]? = nil, votersMax: Int = DesiredMembers.defaultVotersMax
    ) {
        let sorted = nodes.sorted()
        let mayVote = eligible.map { sorted.filter($0.contains) } ?? sorted
        self.nodes = sorted
        // Mostly they are the same, and then one list.
        self.eligible = mayVote == sorted ? sorted : mayVote
        self.votersMax = votersMax
    }

    /// The largest odd number of voters that there can be; zero where nobody may vote.
    package var voterCount: Int {
        let most = min(eligible.count, votersMax)
        return most.isMultiple(of: 2) && most > 0 ? most - 1 : most
    }
}
