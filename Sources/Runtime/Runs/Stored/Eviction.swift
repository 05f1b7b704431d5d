import FlotillaActors
package import FlotillaIO
import FlotillaRaft
package import FlotillaValues

/// The leader's choice of the runs that leave memory. Like the hand of a clock, it passes over the idle runs in turn.
package struct Eviction: Sendable {
    /// The most runs that one command stores or one choice examines, and about the most bytes.
    private static let portion = (runs: 2_048, bytes: 4 << 20)
    /// Runs that retention removes within this time are not worth a write, if all of them fit into a few caches.
    private static let briefLife = (seconds: 60.0, caches: 8.0)

    private var hands: (finished: UInt64, open: UInt64) = (0, 0)
    private var reportedAt: MonotonicTime?

    /// - Returns: the sequence numbers of the runs to store now, or nil if the idle runs fit into the cache.
    package mutating func choose(
        in state: WorkflowState, cacheBytes: Int, retention: WorkflowRetention, at now: Int64
    ) -> [UInt64]? {
        let idle = state.idle
        guard idle.bytes > cacheBytes else { return nil }
        let sparesFinished = Self.isBrief(retention, in: state, cacheBytes, now)
        let used = sparesFinished ? idle.open.bytes : idle.bytes
        guard used > cacheBytes else { return [] }
        // Going below the limit makes the segments large.
        var room = (runs: Self.portion.runs, bytes: min(Self.portion.bytes, used - cacheBytes / 4 * 3))
        var (chosen, fronts) = ([UInt64](), [ByteText: Set<UInt64>]())
        func pass(_ lane: IdleRuns.Lane, _ hand: inout UInt64) {
            let later = lane.sizes.elements(after: hand, limit: room.runs)
            for (sequence, size) in later + lane.sizes.elements(in: 0...hand, limit: room.runs - later.count) {
                guard room.bytes > 0 else { return }
                hand = sequence
                guard size <= Run.storedBytesMax, let run = state.residentOrder[sequence].flatMap(state.runs.resident),
                    run.value.isStorable
                else { continue }
                if let gate = run.value.gate, run.value.isQueued, let line = state.queues.lines[gate.queue] {
                    let front = fronts[gate.queue] ?? Set(state.keptFront(of: line, bytesForAll: cacheBytes / 2))
                    fronts[gate.queue] = front
                    if front.contains(sequence) { continue }
                }
                chosen.append(sequence)
                room = (room.runs - 1, room.bytes - size)
            }
        }
        if !sparesFinished { pass(idle.finished, &hands.finished) }
        pass(idle.open, &hands.open)
        return chosen
    }

    /// Whether to log the progress. The first eviction after an upgrade can take minutes.
    mutating func isReportDue(excessBytes: Int, at now: MonotonicTime) -> Bool {
        guard excessBytes > 32 << 20, reportedAt.map({ $0.duration(to: now) > .seconds(10) }) ?? true else {
            return false
        }
        reportedAt = now
        return true
    }

    private static func isBrief(
        _ retention: WorkflowRetention, in state: WorkflowState, _ cacheBytes: Int, _ now: Int64
    ) -> Bool {
        let (kept, lane) = (state.finished.others, state.idle.finished)
        guard let most = retention.count.map(Double.init), let oldest = kept.first?.key else { return false }
        let seconds = Double(now &- oldest.finishedAt) / 1e9 * most / Double(kept.count)
        let bytes = Double(lane.bytes) * max(1, most / Double(max(1, lane.sizes.count)))
        return seconds < briefLife.seconds && bytes < Double(cacheBytes) * briefLife.caches
    }
}

extension WorkflowStateMachine {
    package func noteEviction(cacheBytes: Int, at now: MonotonicTime) {
        evictionProposedAt = now
        let excess = state.idle.bytes - cacheBytes
        guard eviction.isReportDue(excessBytes: excess, at: now) else { return }
        checkpoints.logger.info(
            "\(group) is moving idle runs to disk",
            ["stored": "\(state.runs.storedCount)", "left": "\(excess >> 20) MiB"])
    }
}
