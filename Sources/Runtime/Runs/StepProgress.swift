import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// How far a step is that has no result yet, as its body told last: the next attempt is given it. Times are the
/// group's, in nanoseconds since 1970.
package struct StepProgress: Hashable, Sendable {
    /// Empty where it has only begun.
    package var value: [UInt8]
    /// Which attempt told it.
    package var attempt: UInt32
    package var recordedAt: Int64
    package var owner: NodeID
    /// When the group heard first of the step; 0 where it starts over.
    package var begunAt: Int64
    /// As in `Run.Step`.
    package var fingerprint: UInt64 = 0

    package init(value: [UInt8], attempt: UInt32, recordedAt: Int64, owner: NodeID, begunAt: Int64) {
        (self.value, self.attempt, self.recordedAt) = (value, attempt, recordedAt)
        (self.owner, self.begunAt) = (owner, begunAt)
    }
}

extension Run {
    /// When the first attempt at a step began, as far as that is recorded.
    package func begunAt(of step: StepKey) -> Int64? {
        attempts[step]?.startedAt ?? progress[step].flatMap { $0.begunAt == 0 ? nil : $0.begunAt }
    }

    /// The progress of an attempt that has neither failed nor been started over by a retry.
    package func openProgress(of step: StepKey) -> StepProgress? {
        progress[step].flatMap { $0.begunAt != 0 && $0.attempt > attempts[step]?.effort.attempt ?? 0 ? $0 : nil }
    }

    /// - Parameter progress: empty where the attempt begins.
    package mutating func note(_ progress: [UInt8], of step: StepKey, attempt: UInt32, _ context: ApplyContext) {
        guard let owner = recordingNode else { preconditionFailure("running run \(runID) has no owner") }
        let known = self.progress[step]
        let begunAt = self.begunAt(of: step) ?? placeOfStart(context)
        self.progress[step] = StepProgress(
            value: progress.isEmpty ? known?.value ?? [] : progress, attempt: attempt, recordedAt: context.time,
            owner: owner, begunAt: begunAt)
    }

    /// A replay compares a step's start with other records, so it needs a position of its own.
    private mutating func placeOfStart(_ context: ApplyContext) -> Int64 {
        context.featureLevel >= FeatureLevel.release4 ? placeWithoutProgress(context) : context.time
    }
}

extension StepProgress {
    package func write(_ key: StepKey, to writer: inout ProtobufWriter) {
        writer.string(1, key.name.text)
        writer.varint(2, key.occurrence)
        writer.bytes(3, value)
        writer.varint(4, UInt64(attempt))
        writer.signed(5, recordedAt)
        writer.varint(6, owner.rawValue)
        writer.signed(7, begunAt)
        writer.fixed64(8, fingerprint)
    }

    package static func read(from reader: inout ProtobufReader) throws(WireError) -> (StepKey, StepProgress) {
        var (name, occurrence) = ("", UInt64(0))
        var progress = StepProgress(value: [], attempt: 0, recordedAt: 0, owner: NodeID(0), begunAt: 0)
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: occurrence = try reader.varint()
            case 3: progress.value = try reader.bytes()
            case 4: progress.attempt = try reader.uint32()
            case 5: progress.recordedAt = try reader.signed()
            case 6: progress.owner = NodeID(try reader.varint())
            case 7: progress.begunAt = try reader.signed()
            case 8: progress.fingerprint = try reader.fixed64()
            default: throw reader.unknownField(in: "the progress of a step")
            }
        }
        return (StepKey(name, occurrence), progress)
    }
}
