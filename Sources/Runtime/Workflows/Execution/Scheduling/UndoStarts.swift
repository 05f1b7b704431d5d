import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The undo steps whose starts are not recorded yet. No later call starts before them, except for other undo steps.
///
/// So if the history has a later call and lacks the undo step, the earlier execution did not compensate.
struct UndoStarts {
    /// The undo steps, by call number.
    private var pending = OrderedMap<UInt64, RecordKey>()
    /// The latest call that an earlier execution has started, and the number of calls before it.
    private var lastOld: (call: RecordKey, number: UInt64)?

    var isEmpty: Bool { pending.first == nil }

    mutating func insert(_ undo: RecordKey, number: UInt64) { pending.insert(undo, for: number) }
    mutating func remove(_ number: UInt64) { pending.remove(number) }

    func delays(_ number: UInt64) -> Bool {
        guard let first = pending.first?.key else { return false }
        return first < number && pending[number] == nil
    }

    mutating func noteOldCall(_ call: RecordKey, after number: UInt64) { lastOld = (call, number) }

    func oldCall(after number: UInt64) -> RecordKey? {
        guard let lastOld, number <= lastOld.number, pending[number] != nil else { return nil }
        return lastOld.call
    }
}
