import FlotillaRuns
import FlotillaValues

/// How far a replay has got in the history, as the time of the latest delivered outcome.
///
/// The outcome of a call that a deploy added does not count. It was recorded after the calls that follow it in the code,
/// so it would make those look dropped.
struct HistoryPosition {
    /// Counts steps and waits. A new `now` or checkpoint has no marker, and must not move this.
    private(set) var ofWaits = Int64.min
    /// Counts all records.
    private(set) var ofRecords = Int64.min
    private var added: Set<RecordKey> = []

    init(_ run: Run) {
        run.steps.visit { key, _ in if let call = AddedCall.call(markedBy: key) { added.insert(call) } }
    }

    mutating func advance(to place: EventPosition, _ kind: PendingCall.Kind) {
        guard added.isEmpty || !added.contains(RecordKey(place.kind, place.key)) else { return }
        ofRecords = max(ofRecords, place.time)
        if kind != .record { ofWaits = max(ofWaits, place.time) }
    }

    /// - Returns: false if the call is marked already, or if `limit` calls are.
    mutating func markAdded(_ call: RecordKey, limit: Int) -> Bool {
        added.count < limit && added.insert(call).inserted
    }
}

/// The records that mark a step or a timer as added before the end of the history.
enum AddedCall {
    private static let (step, sleep) = (InnerKey.text("added step/"), InnerKey.text("added sleep/"))

    static func marker(of call: RecordKey) -> StepKey {
        StepKey((call.kind == .sleep ? sleep : step) + call.key.name.text, call.key.occurrence)
    }

    static func call(markedBy marker: StepKey) -> RecordKey? {
        guard InnerKey.isInner(marker) else { return nil }
        let name = marker.name.text.utf8
        for (kind, prefix) in [(EventPosition.Kind.step, step.utf8), (.sleep, sleep.utf8)]
        where name.starts(with: prefix) {
            return RecordKey(
                kind, StepKey(String(decoding: name.dropFirst(prefix.count), as: UTF8.self), marker.occurrence))
        }
        return nil
    }
}
