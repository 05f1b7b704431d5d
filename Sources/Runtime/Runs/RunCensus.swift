package import FlotillaRaft
import FlotillaValues

/// A group's runs as they were at one moment, to be counted away from the loop.
package struct RunCensus: Sendable {
    private enum Part: Sendable {
        case known([WorkflowStatus: Int])
        case toCount(WorkflowState, WorkflowFilter)

        init(_ state: WorkflowState, _ filter: WorkflowFilter) {
            self = state.knownCount(filter).map(Self.known) ?? .toCount(state, filter)
        }

        var count: [WorkflowStatus: Int] {
            switch self {
            case .known(let counts): counts
            case .toCount(let state, let filter): RunSearch(filter, in: state).count(in: state)
            }
        }
    }

    private let all, queued, timedOut: Part
    package let moves: Moves

    package init(_ state: WorkflowState, _ filter: WorkflowFilter) {
        func part(_ flag: ByteText, _ term: RunIndex.Term) -> Part {
            var filter = filter
            let yes = QueueAttribute.yes.text
            guard filter.attributes.updateValue(yes, forKey: flag.text) ?? yes == yes,
                !state.index.sequences(of: term, .oldest, after: 0, limit: 1).isEmpty || !state.runs.stored.isEmpty
            else { return .known([:]) }
            return Part(state, filter)
        }
        (all, moves) = (Part(state, filter), Moves(state.transfers, filter))
        (queued, timedOut) = (part(QueueAttribute.queued, .queued), part(QueueAttribute.timedOut, .timedOut))
    }

    /// The number of runs by status. Unless it is known, this takes time in proportion to the candidates.
    package var count: [WorkflowStatus: Int] { all.count }

    package func count(asOf: Int64) -> WorkflowCount {
        var result = WorkflowCount(byStatus: count, asOf: asOf)
        (result.queued, result.timedOut) = (queued.count.values.reduce(0, +), timedOut.count.values.reduce(0, +))
        return result
    }
}

extension RunCensus {
    /// A group's transfers at the moment of its count. Those of all groups show where each moving run counts.
    package struct Moves: Codable, Sendable {
        /// The transfers between this group and another one, as one side knows them.
        package struct Link: Codable, Hashable, Sendable {
            var peer: GroupID
            /// The latest transfer that was begun, or that was answered on the receiving side.
            var last: UInt64
            /// The transfers that are not completed, or that were turned down on the receiving side.
            var open: [UInt64]
        }

        private struct Match: Codable, Sendable {
            var target: GroupID
            var number: UInt64
            var status: WorkflowStatus
            var isQueued, isTimedOut: Bool
        }

        private var sent, received: [Link]
        private var frozen: [Match]

        fileprivate init(_ transfers: Transfers, _ filter: WorkflowFilter) {
            let outgoing = transfers.outgoing.sorted { $0.key < $1.key }
            sent = transfers.outgoingCounts.sorted { $0.key < $1.key }.map { peer, last in
                Link(peer: peer, last: last, open: outgoing.filter { $0.key.target == peer }.map(\.key.number))
            }
            received = transfers.inboxes.sorted { $0.key < $1.key }.map {
                Link(peer: $0, last: $1.next &- 1, open: $1.turnedDown.keys.sorted())
            }
            frozen = outgoing.filter { filter.includes($1.run, $1.key, status: $1.run.status) }.map {
                Match(
                    target: $0.target, number: $0.number, status: $1.run.status, isQueued: $1.run.isQueued,
                    isTimedOut: $1.run.isTimedOut)
            }
        }

        /// Adds the runs that have left one group's count, and are not yet in the other's.
        /// - Returns: by source, both sides of the links over which a run has moved between the two counts.
        package static func settle(_ groups: [GroupID: Moves], in count: inout WorkflowCount) -> [GroupID: Set<[Link]>]
        {
            var crossed: [GroupID: Set<[Link]>] = [:]
            for (group, moves) in groups {
                for link in moves.sent {
                    let other =
                        groups[link.peer]?.received.first { $0.peer == group } ?? Link(peer: group, last: 0, open: [])
                    for run in moves.frozen
                    where run.target == link.peer && (run.number > other.last || other.open.contains(run.number)) {
                        count.byStatus[run.status, default: 0] += 1
                        if run.isQueued { count.queued += 1 }
                        if run.isTimedOut { count.timedOut += 1 }
                    }
                    let underWay = UInt64(link.open.count { $0 > other.last })
                    if groups[link.peer] != nil, other.last &+ underWay != link.last {
                        crossed[group, default: []].insert([link, other])
                    }
                }
                for link in moves.received
                where link.last > 0 && groups[link.peer]?.sent.contains(where: { $0.peer == group }) == false {
                    crossed[link.peer, default: []].insert([link])
                }
            }
            return crossed
        }
    }
}
