import FlotillaIO
import FlotillaRaft

// A group's time is the highest timestamp of its commands, so one wrong timestamp would stay in force for long.

extension RaftGroup {
    /// Corrects the timestamps of commands that were made before this node learned that its clock is ahead.
    func restamp(_ sequences: [UInt64]) {
        guard !sequences.isEmpty else { return }
        let now = loop.wallNow.nanoseconds
        for sequence in sequences {
            pending.with(sequence) { item in
                guard item.timestamp &- now > AgreedClock.tolerance, var command = try? Command(decoding: item.payload)
                else { return }
                (command.timestamp, item.timestamp) = (now, now)
                item.payload = command.encoded()
            }
        }
    }

    /// Sets the group's time to this node's wall clock, even if that is earlier. All members must know
    /// `Command.resetsTime`.
    package nonisolated func resetTime() async throws {
        let completion = Completion<Answer>()
        var proposal = GroupInbox.Proposal(operations: [], ownerEpoch: 0, completion: completion)
        proposal.resetsTime = true
        try submit(.propose(proposal))
        _ = try await completion.wait()
    }

    /// The group's time on this replica, in nanoseconds since 1970. Loop only.
    package nonisolated var appliedTime: Int64 { assumeOnLoop { $0.time } }
}
