/// The records of a key that a lagging member lacks.
///
/// A member that answers with fewer may have pruned the run, or lost its history. The answer looks the same, so two other
/// members are asked. If they lack the records too, the first member's are taken as they are.
struct HistoryNeed {
    private static let shortAnswersMax = 3

    var key: CheckpointKey
    /// The first sequence number that is missing.
    var from: UInt64
    /// The number behind the key's last record in the snapshot.
    var count: UInt64
    /// Only the asking member knows it.
    var series: HistorySeries?
    var shortAnswers = 0

    fileprivate var next: UInt64 { series?.next(from: from) ?? count }
    fileprivate var acceptsGaps: Bool { shortAnswers == Self.shortAnswersMax }
    var membersToSkip: Int { acceptsGaps ? 0 : shortAnswers }
}

extension [HistoryNeed] {
    /// The needs of the next question, which all go to one member.
    var asked: ArraySlice<HistoryNeed> { prefix(256).prefix { $0.shortAnswers == self[0].shortAnswers } }

    /// Returns the needs that an answer has not met yet. Removes its records behind a gap, which would hide that gap.
    /// - Parameter finished: for how many of the first needs the member has no more records.
    func left(after changes: inout [CheckpointChange], finished: Int) -> [HistoryNeed] {
        var (needs, short) = (self, Set(indices.prefix(finished)))
        let places = Dictionary(zip(map(\.key), indices)) { first, _ in first }
        changes = changes.filter { change in
            guard case .append(let key, let record) = change, let place = places[key] else { return true }
            guard record.sequence <= needs[place].next || needs[place].acceptsGaps else {
                short.insert(place)
                return false
            }
            needs[place].from = Swift.max(needs[place].from, record.sequence &+ 1)
            return true
        }
        return needs.enumerated().compactMap { place, need in
            guard need.next < need.count else { return nil }
            guard short.contains(place) else { return need }
            var need = need
            guard !need.acceptsGaps else { return nil }
            need.shortAnswers += 1
            return need
        }
    }
}
