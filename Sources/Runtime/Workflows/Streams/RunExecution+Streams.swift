import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Writes the records of a stream that name an attempt, retract one, or close the stream.

/// The streams that one attempt has emitted to.
struct AttemptStreams {
    private var sources: [ByteText: StreamRecord.Source] = [:]
    private(set) var isRetracted = false

    mutating func source(in series: ByteText, of step: StepKey, at number: UInt64) -> StreamRecord.Source {
        let source = sources[series] ?? StreamRecord.Source(step: step, first: number, slot: UInt64(sources.count))
        sources[series] = source
        return source
    }

    mutating func retract() -> [OpenEmitter] {
        isRetracted = true
        return sources.map { OpenEmitter(series: $0.text, source: $1) }.sorted { $0.source.slot < $1.source.slot }
    }
}

extension CheckpointWriter {
    /// A retraction must not open a closed stream, so another close follows it there.
    fileprivate mutating func claimRetraction(of source: StreamRecord.Source) -> [(slot: Slot, record: StreamRecord)] {
        let wasClosed = isClosed
        let retraction = (claimForStep(), StreamRecord.retraction(of: source))
        guard wasClosed else { return [retraction] }
        let slot = claimForStep()
        noteClose(in: slot)
        return [retraction, (slot, .close)]
    }
}

extension RunExecution {
    package func closeStream(_ stream: String) async throws {
        try checkName(stream)
        try checkOutsideStep("closeStream")
        try checkRelease4(for: "closing a stream")
        try await append(encoded: StreamRecord.close.bytes, to: StreamKey.text(stream), nil)
    }

    func checkRelease4(for feature: String) throws {
        guard !followsRelease4 else { return }
        throw WorkflowError(.wrongState, "\(feature) needs version 0.3.0 on all nodes, and a run from 0.2.0 or later")
    }

    /// Numbers a step's write. A value of a stream also gets the name of its attempt.
    func claimSlot(for bytes: [UInt8], in series: ByteText, _ heart: StepHeart) throws -> (
        CheckpointWriter.Slot, [UInt8]
    ) {
        guard StreamKey.isStream(series), followsRelease4 else {
            return (withWriter(of: series) { $0.claimForStep() }, bytes)
        }
        // Both locks are held, so that no value gets behind its retraction.
        let claimed = withWriter(of: series) { writer in
            heart.withStreams { streams -> (CheckpointWriter.Slot, StreamRecord.Source)? in
                guard !streams.isRetracted else { return nil }
                let slot = writer.claimForStep()
                return (slot, streams.source(in: series, of: heart.step, at: slot.number))
            }
        }
        guard let (slot, source) = claimed else {
            throw WorkflowError(.contextEnded, "step \(heart.step) has emitted a value after its attempt had failed")
        }
        return (slot, StreamRecord(source.first == slot.number ? .first : .further, from: source, payload: bytes).bytes)
    }

    /// Returns when the retractions are recorded, even in a cancelled task. After a stop, the next owner writes them.
    func retract(_ emitters: [OpenEmitter]) async throws {
        guard !emitters.isEmpty else { return }
        let done = Latch()
        guard let handler = onStop({ done.open() }) else { throw CancellationError() }
        let records = emitters.flatMap { emitter in
            let series = ByteText(emitter.series)
            return withWriter(of: series) { $0.claimRetraction(of: emitter.source) }.map {
                (series, $0.slot, $0.record)
            }
        }
        let left = Lock(records.count)
        for (series, slot, record) in records {
            write(record.bytes, to: series, slot, nil) { error in
                let isLast = left.withLock { left in
                    left -= 1
                    return left == 0
                }
                if isLast || error != nil { done.open() }
            }
        }
        await done.wait()
        guard removeStopHandler(handler) else { throw CancellationError() }
    }
}
