package import FlotillaRaft

/// How far a group's transfers had got while it was listed. A list misses a run that has arrived in one group after that
/// was read, and has left the other before that was read.
package struct MoveMarks: Codable, Sendable {
    package struct Mark: Codable, Hashable, Sendable {
        package var peer: GroupID
        var number: UInt64
    }

    /// The latest transfer from each group.
    private var received: [Mark]
    /// The latest completed transfer to each group.
    private var completed: [Mark]

    package init(_ state: WorkflowState) {
        received = state.transfers.inboxes.sorted { $0.key < $1.key }.map { Mark(peer: $0, number: $1.next &- 1) }
        completed = state.transfers.outgoingCounts.sorted { $0.key < $1.key }.map { peer, last in
            var number = last
            while state.transfers.outgoing[Transfers.ID(target: peer, number: number)] != nil { number &-= 1 }
            return Mark(peer: peer, number: number)
        }
    }

    /// The transfers that the lists of these groups may have missed.
    package static func missed(by groups: [GroupID: MoveMarks]) -> Set<Mark> {
        Set(
            groups.flatMap { source, marks in
                marks.completed.filter { sent in
                    guard let target = groups[sent.peer] else { return false }
                    return sent.number > target.received.first { $0.peer == source }?.number ?? 0
                }
            })
    }
}
