import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension RunExecution {
    package func setCheckpoint<Value: Codable & Sendable>(_ name: String, _ value: Value, keepLast: Int? = nil)
        async throws
    {
        try checkName(name)
        try await append(value, to: name, keepLast)
    }

    package func emit<Value: Codable & Sendable>(_ value: Value, to stream: String, keepLast: Int? = nil) async throws {
        try checkName(stream)
        try await append(value, to: StreamKey.text(stream), keepLast)
    }

    private func append<Value: Codable & Sendable>(_ value: Value, to name: String, _ keepLast: Int?) async throws {
        if let keepLast, keepLast < 1 {
            throw WorkflowError(.invalidInput, "keepLast must be at least 1, got \(keepLast)").permanent
        }
        // Before a number is taken: a value that is refused must not leave a gap.
        try await append(encoded: try encode(value, "checkpoint '\(name)'"), to: name, keepLast)
    }

    func append(encoded bytes: [UInt8], to name: String, _ keepLast: Int?) async throws {
        let key = ByteText(name)
        if let heart = enclosingStep?.context.heart {
            return try await heart.excusing { try await appendInsideStep(bytes, to: key, keepLast, heart) }
        }
        try begin("checkpoint", name, counter: .checkpoints)
        defer { finish("checkpoint", name) }
        _ = count(name, counter: .checkpoints)
        while try await !appendInNextSlot(bytes, to: key, keepLast) {}
    }

    /// Returns false if the slot holds a value that only the way to a retried failure has written.
    private func appendInNextSlot(_ bytes: [UInt8], to key: ByteText, _ keepLast: Int?) async throws -> Bool {
        let slot = nextSlot(of: key, closes: StreamRecord.kind(of: bytes) == .close)
        let record = RecordKey(.checkpoint, StepKey(key.text, slot.number))
        let match = match(ofWrite: record.key)
        if match == .byOrder { warnIfLate(record) }
        let isLastJob = executor.isLastJob
        state.withLock { state in
            let isAlone =
                isLastJob && state.scheduler.hasNothingPending
                && state.foreign?.function.allowsShortcut != false
            if !StreamKey.isStream(key) { state.checkpoints.willWrite(slot.number, of: key, isAlone: isAlone) }
        }
        if bytes.count <= WriteBehind.valueBytesMax, mayWriteBehind(record),
            withWriter(of: key, { $0.skipQueue(slot, value: bytes) })
        {
            let keeping = keeping(keepLast, at: record.key, of: bytes)
            writeBehind(.setCheckpoint(address, record.key, value: bytes, keeping: keeping))
            state.withLock { $0.checkpoints.didWrite(bytes, as: record.key) }
            return true
        }
        if inheritedPlace(of: record) != nil, !isRecorded(record), !isDryRun {
            // The call has its outcome already, and later outcomes must not overtake it during the write.
            holdDeliveries()
            write(bytes, to: key, slot, keepLast) { [self] error in
                if let error { stop(afterLostRecords: error) }
                releaseDeliveries()
            }
        }
        let reply = try await schedule(record, .record) { [self] in
            write(bytes, to: key, slot, keepLast) { if let error = $0 { self.fail(record, error) } }
        }
        guard case .outcome(.value(let latest)) = reply else { throw unexpected(record) }
        guard try takes(latest, at: record.key, for: bytes, match) else { return false }
        withWriter(of: key) { $0.note(latest.isEmpty ? bytes : latest, in: slot) }
        let wasDropped = latest.isEmpty && slot.number < recorded.checkpoints[key]?.dropped ?? 0
        state.withLock {
            $0.checkpoints.didWrite(latest.isEmpty ? bytes : latest, as: record.key, wasDropped: wasDropped)
        }
        return true
    }

    /// A deploy that removes a write leaves its record to a later one. A loop over a set can look the same.
    private func warnIfLate(_ write: RecordKey) {
        guard let last = recorded.checkpoints[write.key.name], write.key.occurrence < last.count, followsRelease4,
            state.withLock({ $0.hasPassedInOrder(last.recordedAt) }), inheritedPlace(of: write) == nil
        else { return }
        warn(ReplayMarker(.unwritten, RecordKey(.step, StepKey(write.key.name.text, 0))))
    }

    /// The position of a fork's write in the history of its source.
    func inheritedPlace(of write: RecordKey) -> EventPosition? {
        withWriter(of: write.key.name) { $0.inheritedPosition(of: write.key.occurrence) }
            .map { EventPosition(time: $0, kind: write.kind, key: write.key) }
    }

    /// A worker sets this bit of `SetCheckpoint.keeping` to ask for the setting of the run's node. The rest is a minimum.
    private static let keepingOfNode: UInt64 = 1 << 63

    package func keeping(askedByWorker asked: UInt64) -> UInt64 {
        // Replicas of an earlier version would stop at the field.
        guard environment.context.featureLevel.agreed >= FeatureLevel.release4 else { return 0 }
        guard asked >= Self.keepingOfNode else { return asked }
        return defaultKeeping == 0 ? 0 : max(defaultKeeping, asked - Self.keepingOfNode)
    }

    private var defaultKeeping: UInt64 {
        remoteOwner == nil ? UInt64(clamping: environment.limits.keptValues ?? 0) : Self.keepingOfNode
    }

    /// A replay needs every value that the function has read, or may still read.
    private func keeping(_ keepLast: Int?, at write: StepKey, of value: [UInt8]) -> UInt64 {
        guard StreamRecord.kind(of: value)?.isValue != false else { return 0 }
        let count = keepLast.map { UInt64($0) } ?? defaultKeeping
        guard count > 0, environment.context.featureLevel.agreed >= FeatureLevel.release4 else { return 0 }
        guard let first = state.withLock({ $0.checkpoints.firstNeeded(of: write.name) }), first < write.occurrence
        else { return count }
        let needed = write.occurrence - first + 1
        if keepLast != nil, needed - 1 > count, !state.withLock({ exchange(&$0.checkpoints.hasWarned, with: true) }) {
            environment.logger.log(
                .warning,
                "checkpoint '\(write.name.text.printable)' keeps more than \(count) values, because the workflow function "
                    + "reads it, or shares it among branches or with steps; read a variable instead, and give each writer its own key",
                metadata)
        }
        return count == Self.keepingOfNode ? Self.keepingOfNode | needed : max(count, needed)
    }

    private func appendInsideStep(_ bytes: [UInt8], to key: ByteText, _ keepLast: Int?, _ heart: StepHeart) async throws
    {
        guard !isOver else { throw CancellationError() }
        let (slot, record) = try claimSlot(for: bytes, in: key, heart)
        let written = Promise<(any Error)?>()
        write(record, to: key, slot, keepLast) { written.fulfill($0) }
        if let error = try await written.wait() { throw error }
    }

    func withWriter<Result>(of key: ByteText, _ body: (inout CheckpointWriter) -> Result) -> Result {
        state.withLock { $0.checkpoints.withWriter(of: key, in: recorded, body) }
    }

    func write(
        _ bytes: [UInt8], to key: ByteText, _ slot: CheckpointWriter.Slot, _ keepLast: Int?,
        _ done: @escaping @Sendable ((any Error)?) -> Void
    ) {
        guard !isOver else { return }
        withWriter(of: key) {
            $0.enqueue(CheckpointWriter.Write(slot: slot, value: bytes, keepLast: keepLast, done: done))
        }
        submitNextWrite(to: key)
    }

    private func submitNextWrite(to key: ByteText) {
        guard let write = withWriter(of: key, { $0.takeNext() }) else { return }
        let submitValue: @Sendable () -> Void = { [self] in
            let checkpoint = StepKey(key.text, write.slot.number)
            let keeping = keeping(write.keepLast, at: checkpoint, of: write.value)
            submit(.setCheckpoint(address, checkpoint, value: write.value, keeping: keeping), refused: write.done) {
                _ in
                self.withWriter(of: key) { $0.didWrite(write) }
                write.done(nil)
                self.submitNextWrite(to: key)
            }
        }
        guard let marker = write.slot.marker else { return submitValue() }
        let number = Array("\(write.slot.number)".utf8)
        submit(.recordStep(address, marker, value: number), refused: write.done) { _ in submitValue() }
    }

    /// The state lacks the last value of a run that was archived before a retry, and of a fork that inherited a dropped one.
    private func latestInsideStep(of key: ByteText) async throws -> [UInt8]? {
        guard !withWriter(of: key, { $0.lacksLatest(in: recorded) }) else {
            throw WorkflowError(
                .wrongState,
                "checkpoint '\(key)' was too large for the fork; fork the original run from an earlier step"
            ).permanent
        }
        if let latest = withWriter(of: key, { $0.latest }) { return latest }
        guard let count = recorded.checkpoints[key]?.count, count > 0 else { return nil }
        let record = RecordKey(.checkpoint, StepKey(key.text, count - 1))
        let found = try await withoutDeliveries { try await archivedOutcome(of: record) }
        if case .value(let value)? = found?.outcome, !value.isEmpty { return value }
        if let latest = withWriter(of: key, { $0.latest }) { return latest }
        throw WorkflowError(
            .wrongState, "checkpoint '\(key)' was dropped before the fork; fork from a later step, or start a new run"
        ).permanent
    }

    /// A deploy can add the read of a dropped value. A retry can return to one that the failure's handler has replaced.
    private func latestInFunction(of key: ByteText) throws -> [UInt8]? {
        if let number = state.withLock({ $0.checkpoints.recomputed[key] }) {
            let marker = ReplayMarker(.recomputed, RecordKey(.step, StepKey(key.text, 0)))
            if !isAccepted, recorded.steps[marker.key] == nil {
                let text = "the function reads checkpoint '\(key)', whose value \(number) was dropped"
                guard !isStrict else {
                    throw pause(
                        "in strict mode, \(text)", remedy: "read a variable instead",
                        accepting: "reads the argument of the replayed write")
                }
                notes?.note(loss: text)
            }
            warn(marker)
        }
        return state.withLock { $0.checkpoints.readLatest(of: key) }
    }

    package func latestCheckpoint<Value: Codable>(_ name: String, as type: Value.Type) async throws -> Value? {
        try checkName(name)
        let key = ByteText(name)
        let isInStep = enclosingStep != nil
        // The function sees only its own writes, because a step's writes have no position in the replay.
        guard
            let latest = isInStep
                ? try await latestInsideStep(of: key) : try latestInFunction(of: key)
        else { return nil }
        do {
            let value: Value = try decode(latest, "checkpoint '\(name)'")
            try check(.checkpoint, named: name, recorded: try readable(latest), as: value, isInStep: isInStep)
            // Nothing is a value as well.
            return .some(value)
        } catch let error as WorkflowError where error.code == .undecodableResult {
            guard let heart = enclosingStep?.context.heart else { throw mismatch(error.message) }
            heart.decodingProblem = error.message
            throw error
        }
    }
}
