import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Between a failure and its retry, the failure's handler and the other branches have written to the same series. After the
// retry, the handler's writes are missing, and a branch that the failure had cancelled may make new ones at those positions.

/// The number of values that a checkpoint or a stream had at a retry, with the times of the failure and the retry.
struct RetriedWrites {
    var count: UInt64
    var failedAt: Int64
    var retriedAt: Int64

    init(_ marker: StepKey, _ record: Run.Step) {
        (count, retriedAt) = (marker.occurrence, record.recordedAt)
        failedAt = Int64(String(decoding: record.value, as: UTF8.self)) ?? record.recordedAt
    }
}

extension RunExecution {
    /// How a write of the function is matched with the value in its slot.
    enum WriteMatch {
        case byOrder, byValue, never
    }

    /// Passes over the values that the handler of a retried failure has written.
    func nextSlot(of key: ByteText, closes: Bool) -> CheckpointWriter.Slot {
        let (earlier, retriedAt) = state.withLock { state in
            let position = state.scheduler.position.ofWaits
            return (
                state.matcher.retriedWrites[key]?.lazy.filter { $0.retriedAt < position }.map(\.count).max() ?? 0,
                state.matcher.retries.lazy.map(\.retriedAt).filter { $0 < position }.max()
            )
        }
        while true {
            let slot = withWriter(of: key) { writer in
                let slot = writer.claimForFunction()
                if closes { writer.noteClose(in: slot) }
                return slot
            }
            guard slot.number < earlier, slot.number < recorded.checkpoints[key]?.count ?? 0 else {
                if let retriedAt { withWriter(of: key) { $0.skipPositions(from: slot.number, before: retriedAt) } }
                return slot
            }
            claim(RecordKey(.checkpoint, StepKey(key.text, slot.number)))
        }
    }

    /// Replays compare only until the run has a new step or value. Later ones follow the markers, whatever is edited.
    func match(ofWrite slot: StepKey) -> WriteMatch {
        guard let count = recorded.checkpoints[slot.name]?.count, slot.occurrence < count else { return .byOrder }
        return state.withLock { state in
            guard !state.matcher.retriedWrites.isEmpty else { return .byOrder }
            if state.matcher.has(.unrepeated, RecordKey(.step, slot)) { return .never }
            let lastStepAt = state.matcher.lastStepAt
            let retry = state.matcher.retriedWrites[slot.name]?.first { $0.count == count && $0.retriedAt > lastStepAt }
            return retry?.failedAt ?? .max <= state.scheduler.position.ofWaits ? .byValue : .byOrder
        }
    }

    /// Whether a write takes the stored value for its own. A dropped one is empty, and shows no difference.
    func takes(_ stored: [UInt8], at slot: StepKey, for bytes: [UInt8], _ match: WriteMatch) throws -> Bool {
        guard match == .byValue, !stored.isEmpty, stored != bytes else { return match != .never }
        if StreamRecord.kind(of: stored) == nil, StreamRecord.kind(of: bytes) == nil {
            if try Self.withoutTokens(readable(stored)) == Self.withoutTokens(readable(bytes)) { return true }
        }
        record(ReplayMarker(.unrepeated, RecordKey(.step, slot)))
        return false
    }

    /// A token changes when its run moves. An exported history lacks its secret, or has it masked.
    private static func withoutTokens(_ value: [UInt8]) -> [UInt8] {
        guard value.contains(AwakeableToken.prefix.utf8) else { return value }
        var masked = value
        AwakeableToken.mask(in: &masked)
        return masked.filter { $0 != UInt8(ascii: "*") }
    }
}
