import FlotillaIO
public import FlotillaRaft

// A leader adds a member only once its node has learned, in the term that it leads, whom management wants now. Otherwise a
// new leader with an old view could add a node again whose departure the leader before had confirmed; whoever comes under
// that node's id afterwards, without data, would be taken for the replica that it was.

/// How far a leader is with making sure of management's wish.
struct MembershipConfirmation {
    /// The last term in which it asked, and the last in which it had an answer.
    private(set) var askedIn = Term.zero
    private(set) var knownIn = Term.zero

    /// - Returns: whether the question is new.
    mutating func ask(in term: Term) -> Bool {
        defer { askedIn = term }
        return askedIn != term
    }

    mutating func learn(in term: Term) { knownIn = max(knownIn, term) }
}

extension RaftGroup {
    /// Whether a member may be added now; asks for what is missing. Nobody is asked where no management stands above.
    func mayAddMembers() -> Bool {
        let term = core.status.term
        if confirmation.knownIn == term || mutated(.addsUnconfirmedMembers) { return true }
        guard let ask = context.confirmationHandler else { return true }
        if confirmation.ask(in: term) { ask(identity.group, term) }
        return false
    }
}

extension NodeCore {
    /// Sets the handler that confirms the desired members of a group.
    /// - Parameter handler: called on the loop when a group that this node leads wants to add a member. Call
    ///   `setDesired` with a desired membership that is at least as recent as this request, and then `confirmMembers`
    ///   with the same term.
    public func setConfirmationHandler(_ handler: @escaping @Sendable (GroupID, Term) -> Void) {
        context.setConfirmationHandler(handler)
    }

    /// Confirms that this node's view of the desired members is newer than the start of the term.
    public func confirmMembers(of id: GroupID, in term: Term) {
        loop.execute { [hosted, scheduler] in
            guard let group = hosted[id] else { return }
            let leads = group.assumeOnLoop { group in
                // Who leads no more is not woken: its leader may be quiet, and would be missed.
                guard group.core.status.role == .leader, group.core.status.term == term else { return false }
                group.confirmation.learn(in: term)
                group.core.wake()
                return true
            }
            if leads { scheduler.assumeOnLoop { $0.markDirty(group) } }
        }
    }
}
