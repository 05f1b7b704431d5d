import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// Chooses the runs of the leader's next `AssignRuns` or `AdvanceQueues`, and limits the bytes that they load from disk.
/// Deadlines that pass together could otherwise load more than the node's memory.
package struct LoadBudget: Sendable {
    typealias Wake = AssignmentIndex.Wake

    private struct Load {
        var sequence: UInt64
        var row: UInt64
        var bytes: Int
        var time: MonotonicTime
    }

    /// Smaller runs are limited well enough by their number, unless the budget is 0 because no run can make progress.
    private static let rowBytesMin = 4 << 10
    /// The longest time that a run counts, so that slow steps do not stop the timers of other runs.
    private static let countedFor = Duration.seconds(15)

    private var loads: ArraySlice<Load> = []
    private var bytes = 0
    private var bytesMax = 0
    private var now = MonotonicTime(nanoseconds: 0)
    /// The position of the search for small runs, after the large ones that wait.
    private var hand = Wake.earliest

    fileprivate var isSpent: Bool { bytesMax > 0 && bytes >= bytesMax }

    /// Frees the share of the runs that are idle again. Call it before each choice.
    package mutating func refresh(in state: WorkflowState, bytesMax: Int, at now: MonotonicTime) {
        (self.bytesMax, self.now) = (bytesMax, now)
        for _ in 0..<min(2_000, loads.count) {
            let load = loads.removeFirst()
            let isActive = state.residentOrder[load.sequence].flatMap(state.runs.resident)?.value.isIdle == false
            // The command that loads a run may not be applied yet.
            let isAwaited = state.runs.stored.rows[load.sequence] == load.row
            if load.time.duration(to: now) < (isActive ? Self.countedFor : isAwaited ? .seconds(1) : .zero) {
                loads.append(load)
            } else {
                bytes -= load.bytes
            }
        }
    }

    /// The parked and the dormant runs to assign, or nil if no run is stored.
    package mutating func assignments(limit: Int, wakingUntil time: Int64?, in state: WorkflowState) -> [UInt64]? {
        guard !state.runs.stored.isEmpty else { return nil }
        let (orphans, parked) = state.unassigned(limit: limit)
        let chosen = parked.filter { take($0, in: state) }
        guard let time else { return chosen }
        return chosen
            + choose(limit - orphans.count - chosen.count, in: state) { state.wakes(from: $0, dueBy: time, limit: $1) }
    }

    /// The runs whose delay or timeout is to fire, and the fronts of queues to load. Nil if no run is stored.
    package mutating func gates(limit: Int, dueBy time: Int64, in state: WorkflowState) -> [UInt64]? {
        guard !state.runs.stored.isEmpty else { return nil }
        // A queue needs several runs of its front at once.
        let hasRoom = bytes < bytesMax
        let due = choose(limit, in: state) { state.queues.timers(from: $0, dueBy: time, state.timeoutClock, limit: $1) }
        return due + state.storedFronts(limit: limit, at: time).filter { take($0, in: state, isForced: hasRoom) }
    }

    private mutating func choose(
        _ limit: Int, in state: WorkflowState, among due: (_ start: Wake, _ limit: Int) -> [Wake]
    ) -> [UInt64] {
        let first = due(.earliest, limit)
        let chosen = first.map(\.sequence).filter { take($0, in: state) }
        guard chosen.count < first.count, let last = first.last else { return chosen }
        let later = due(max(hand, last.next), limit - chosen.count)
        hand = later.last?.next ?? .earliest
        return chosen + later.map(\.sequence).filter { take($0, in: state) }
    }

    private mutating func take(_ sequence: UInt64, in state: WorkflowState, isForced: Bool = false) -> Bool {
        guard let entry = state.runs.stored[sequence: sequence], entry.rowBytes >= Self.rowBytesMin || bytesMax == 0
        else { return true }
        // A bulk operation may be what ends the backlog, and it continues during a hold.
        guard isForced || bytes < bytesMax || InternalID.isBulkOperation(entry.key.workflowID.text) else {
            return false
        }
        loads.append(Load(sequence: sequence, row: entry.row, bytes: entry.rowBytes, time: now))
        bytes += entry.rowBytes
        return true
    }
}

extension WorkflowStateMachine {
    /// Set on a leader whose budget makes sleeps late by several seconds.
    package func lateWakeWarning(at now: WallTime) -> String? {
        guard isLeader, wakeBudget.isSpent, let due = state.assignments.firstWake?.time,
            due < now.nanoseconds &- 5_000_000_000
        else { return nil }
        return "sleeps of \(group) end late, because the runs that woke before them use the memory for waking runs: "
            + "raise --max-memory"
    }
}

extension AssignmentIndex.Wake {
    static let earliest = Self(time: .min, sequence: 0)

    fileprivate var next: Self { Self(time: time, sequence: sequence + 1) }
}
