import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaValues

// Records about the attempts at a step. No replay reads them, and no history lists them as events.

extension StepKey {
    private static let notePrefix = InnerKey.text("note ")
    fileprivate static let emitterPrefix = notePrefix + "emitter "

    /// The errors of the first attempts are kept, and the last slot is for that of the final one.
    package static let errorSlots = 1...4

    package var isNote: Bool { name.text.utf8.starts(with: Self.notePrefix.utf8) }

    package func errorNote(_ slot: Int) -> StepKey { StepKey("\(Self.notePrefix)error \(slot)/\(name)", occurrence) }

    fileprivate func emitterNote(_ slot: UInt64) -> StepKey {
        StepKey("\(Self.emitterPrefix)\(slot)/\(name)", occurrence)
    }
}

/// An attempt that has emitted to a stream, and has neither a result nor a retraction.
package struct OpenEmitter: Codable, Sendable {
    /// The name of the stream's checkpoint.
    package var series: String
    package var source: StreamRecord.Source

    package init(series: String, source: StreamRecord.Source) { (self.series, self.source) = (series, source) }
}

extension Run {
    /// The attempts that a new owner has to retract. A step with saved progress continues its values instead.
    package var openEmitters: [OpenEmitter] {
        guard checkpoints.count > 0 else { return [] }
        var found: [OpenEmitter] = []
        steps.visit { key, note in
            guard key.name.text.utf8.starts(with: StepKey.emitterPrefix.utf8),
                let emitter = try? JSONCoding.decode(OpenEmitter.self, from: note.value),
                !hasEnded(emitter.source.step), progress[emitter.source.step]?.value.isEmpty != false
            else { return }
            found.append(emitter)
        }
        return found.sorted { ($0.series, $0.source.first) < ($1.series, $1.source.first) }
    }

    private func hasEnded(_ step: StepKey) -> Bool { outcome(of: RecordKey(.step, step)) != nil || isArchived(step) }

    /// Call this for each value that is appended to a checkpoint or a stream.
    mutating func noteEmitter(of value: [UInt8], in series: ByteText, at time: Int64) {
        guard let kind = StreamRecord.kind(of: value), kind != .further, let source = StreamRecord(value)?.source else {
            return
        }
        let key = source.step.emitterNote(source.slot)
        if kind == .retraction {
            steps.remove(key)
        } else if !hasEnded(source.step),
            let note = try? JSONCoding.encode(OpenEmitter(series: series.text, source: source))
        {
            steps.insert(Step(value: note, epoch: epoch, recordedAt: time, owner: recordingNode ?? NodeID(0)), for: key)
        }
    }

    /// Call this when a step has got its result.
    mutating func forgetEmitters(of step: StepKey) {
        guard checkpoints.count > 0 else { return }
        for key in (0...UInt64.max).lazy.map(step.emitterNote) {
            guard steps[key] != nil else { return }
            steps.remove(key)
        }
    }
}
