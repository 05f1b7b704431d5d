import FlotillaRuns
import FlotillaValues

/// How far a replay has got in the history, as the time of the latest delivered outcome.
///
/// The outcome of a call that a deploy added does not count. It was recorded after the calls that follow it in the code,
/// so it would make those look dropped.
struct HistoryPosition {
    /// Counts steps and waits. A new `now` or checkpoint has no marker, and must not move this.
    private(set) var ofWaits = Int64.min
    /// Counts steps, timers and conditions.
    private(set) var withoutReceipts = Int64.min
    /// Counts all records.
    private(set) var ofRecords = Int64.min
    /// Also counts an added wait for a message or a condition, if that is the latest outcome. It may be an old wait that
    /// was too young to be recorded.
    private(set) var ofAllWaits = Int64.min
    /// The time of the latest outcome if that belongs to an added step or child.
    private(set) var ofAddedStep = Int64.min
    /// The time of the latest outcome of a wait for a message that was not the first wait of its name.
    private(set) var ofRepeatedWaits = Int64.min
    /// The time of the latest outcome of a step that was the first of its name.
    private(set) var ofFirstSteps = Int64.min
    /// The time of the latest sleep, message or condition that followed all outcomes before it. In a loop over a set, a
    /// step that takes its record early makes the waits before that record come late.
    private(set) var ofOrderlyWaits = Int64.min
    /// The wait for a message that has ended last.
    private(set) var lastWait: StepKey?
    /// The outcome of a step or a wait that was delivered last.
    private(set) var latest: EventPosition?
    private(set) var added: Set<RecordKey> = []
    private var ignored: Set<RecordKey> = []
    private var beforeReceipt: (place: EventPosition, ofWaits: Int64, ofRecords: Int64)?

    init(_ run: Run) {
        run.steps.visit { key, _ in
            guard let marker = ReplayMarker(key) else { return }
            if marker.kind == .added { _ = markAdded(marker.call, limit: .max) }
            if marker.kind == .bypassed { ignore(marker.call) }
        }
    }

    mutating func advance(to place: EventPosition, _ kind: PendingCall.Kind) {
        if kind != .record { latest = place }
        if kind == .step, place.key.occurrence == 0 { ofFirstSteps = max(ofFirstSteps, place.time) }
        if place.kind == .receipt { (lastWait, beforeReceipt) = (place.key, (place, ofWaits, ofRecords)) }
        guard !isAdded(RecordKey(place.kind, place.key)) else {
            if place.kind == .receipt || ConditionKey(step: place.key) != nil {
                ofAllWaits = max(ofAllWaits, place.time)
            } else if place.kind == .step {
                ofAddedStep = place.time
            }
            return
        }
        guard ignored.isEmpty || ignored.remove(RecordKey(place.kind, place.key)) == nil else { return }
        ofRecords = max(ofRecords, place.time)
        guard kind != .record else { return }
        if kind == .wait, place.time > ofWaits, place.kind != .step || ConditionKey(step: place.key) != nil {
            ofOrderlyWaits = place.time
        }
        ofWaits = max(ofWaits, place.time)
        if place.kind != .receipt { withoutReceipts = max(withoutReceipts, place.time) }
        if place.kind == .receipt, place.key.occurrence > 0 { ofRepeatedWaits = max(ofRepeatedWaits, place.time) }
        (ofAllWaits, ofAddedStep) = (ofWaits, .min)
    }

    /// The time of the latest outcome of a wait for a message.
    var ofReceipts: Int64 { beforeReceipt?.place.time ?? .min }

    /// Goes back to before the delivery that has just ended a wait, which may be an added one.
    /// - Returns: the position to pass to `advance` again.
    mutating func retract(_ wait: StepKey) -> EventPosition? {
        guard let before = beforeReceipt, before.place.key == wait else { return nil }
        (ofWaits, ofRecords) = (before.ofWaits, before.ofRecords)
        return before.place
    }

    /// A receipt has the time of its message. A strict run also records when it took a message that was waiting.
    mutating func noteReceipt(_ ask: StepKey, takenAt time: Int64) {
        if ask.occurrence > 0, !isAdded(RecordKey(.receipt, ask)) { ofRepeatedWaits = max(ofRepeatedWaits, time) }
    }

    /// Leaves out a record that its call took ahead of others, which may still be claimed, or that came after them.
    mutating func ignore(_ record: RecordKey) { ignored.insert(record) }

    /// A marker does not tell a wait for a message from a step.
    func isAdded(_ call: RecordKey) -> Bool {
        !added.isEmpty && (added.contains(call) || call.kind == .receipt && added.contains(RecordKey(.step, call.key)))
    }

    /// - Returns: false if the call is marked already, or if `limit` calls are.
    mutating func markAdded(_ call: RecordKey, limit: Int) -> Bool {
        guard added.count < limit, added.insert(call).inserted else { return false }
        // The end of an added child is as late as its start.
        if ChildKey.isStart(call.key) { added.insert(RecordKey(.step, ChildKey.end(of: call.key))) }
        return true
    }
}
