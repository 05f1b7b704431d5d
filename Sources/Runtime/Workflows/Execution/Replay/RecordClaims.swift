import FlotillaRuns
import FlotillaValues

/// Tracks how much of the history the function has claimed by repeating its calls.
struct RecordClaims {
    /// The number of outcomes and timers in the history.
    let recordCount: UInt64
    private(set) var claimedCount: UInt64 = 0
    /// Calls that earlier executions started and did not finish, until the function repeats them.
    private(set) var startedCalls: Set<RecordKey>
    let hadStartedCalls: Bool

    init(_ run: Run) {
        (recordCount, startedCalls) = (run.replayedRecordCount, run.startedCalls)
        hadStartedCalls = !startedCalls.isEmpty
    }

    mutating func claim() { claimedCount += 1 }

    /// - Returns: whether it is one of the started calls.
    @discardableResult
    mutating func reach(_ call: RecordKey) -> Bool { hadStartedCalls && startedCalls.remove(call) != nil }
}
