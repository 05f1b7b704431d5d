import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

extension RunExecution {
    package func setCheckpoint<Value: Codable & Sendable>(_ name: String, _ value: Value) async throws {
        try checkName(name)
        try await append(value, to: name)
    }

    package func emit<Value: Codable & Sendable>(_ value: Value, to stream: String) async throws {
        try checkName(stream)
        try await append(value, to: StreamKey.text(stream))
    }

    private func append<Value: Codable & Sendable>(_ value: Value, to name: String) async throws {
        // Before a number is taken: a value that is refused must not leave a gap.
        let bytes = try encode(value, "checkpoint '\(name)'")
        let key = ByteText(name)
        guard enclosingStep == nil else { return try await appendInsideStep(bytes, to: key) }
        _ = try begin("checkpoint", name, counter: .checkpoints)
        defer { finish("checkpoint", name) }
        let slot = withWriter(of: key) { $0.claimForFunction() }
        let record = RecordKey(.checkpoint, StepKey(name, slot.number))
        if bytes.count <= WriteBehind.valueBytesMax, mayWriteBehind(record),
            withWriter(of: key, { $0.skipQueue(slot, value: bytes) })
        {
            writeBehind(.setCheckpoint(address, record.key, value: bytes))
            return progress.withLock { $0.latestCheckpoints[key] = bytes }
        }
        let reply = try await ask(record, .record) { [self] in
            write(bytes, to: key, slot) { if let error = $0 { self.fail(record, error) } }
        }
        guard case .outcome(.value(let latest)) = reply else { throw unexpected(record) }
        progress.withLock { $0.latestCheckpoints[key] = latest }
    }

    private func appendInsideStep(_ bytes: [UInt8], to key: ByteText) async throws {
        guard !isOver else { throw CancellationError() }
        let written = Promise<(any Error)?>()
        write(bytes, to: key, withWriter(of: key) { $0.claimForStep() }) { written.fulfill($0) }
        if let error = try await written.wait() { throw error }
    }

    private func withWriter<Result>(of key: ByteText, _ body: (inout CheckpointWriter) -> Result) -> Result {
        progress.withLock { body(&$0.writers[key, default: CheckpointWriter(key, in: recorded)]) }
    }

    private func write(
        _ bytes: [UInt8], to key: ByteText, _ slot: CheckpointWriter.Slot,
        _ done: @escaping @Sendable ((any Error)?) -> Void
    ) {
        guard !isOver else { return }
        withWriter(of: key) { $0.enqueue(CheckpointWriter.Write(slot: slot, value: bytes, done: done)) }
        submitNextWrite(to: key)
    }

    private func submitNextWrite(to key: ByteText) {
        guard let write = withWriter(of: key, { $0.takeNext() }) else { return }
        let submitValue: @Sendable () -> Void = { [self] in
            let checkpoint = StepKey(key.text, write.slot.number)
            submit(.setCheckpoint(address, checkpoint, value: write.value), refused: write.done) { _ in
                self.withWriter(of: key) { $0.didWrite(write) }
                write.done(nil)
                self.submitNextWrite(to: key)
            }
        }
        guard let marker = write.slot.marker else { return submitValue() }
        let number = Array("\(write.slot.number)".utf8)
        submit(.recordStep(address, marker, value: number), refused: write.done) { _ in submitValue() }
    }

    /// What the run was started with. One that is tried again, or asked something after its end, may have it in the
    /// history.
    package func input() async throws -> [UInt8] {
        guard recorded.content?.inputBytes != nil else { return try readable(recorded.input) }
        return try readable(try await record(0, of: HistorySeries(name: ArchivedContent.inputSeries, end: 1)).value)
    }

    /// What earlier lives of the body recorded and the state has no more.
    package func findInHistory(_ record: RecordKey) async throws -> RecordedOutcome? {
        let (series, isStep): (HistorySeries, Bool)
        switch record.kind {
        case .step:
            guard let archive = recorded.archives?[record.key.name], archive.holds(record.key.occurrence) else {
                return nil
            }
            (series, isStep) = (
                HistorySeries(name: StepArchive.series(of: record.key.name), end: archive.end), true
            )
        case .checkpoint:
            guard let latest = recorded.checkpoints[record.key.name], record.key.occurrence < latest.count else {
                return nil
            }
            (series, isStep) = (HistorySeries(name: record.key.name, end: latest.count), false)
        case .sleep, .message, .receipt, .reply, .awakeable: return nil
        }
        let found = try await self.record(record.key.occurrence, of: series)
        let place = EventPosition(time: found.recordedAt, kind: record.kind, key: record.key)
        guard isStep else { return RecordedOutcome(place: place, outcome: .value(found.value)) }
        do throws(WireError) {
            return RecordedOutcome(place: place, outcome: .value(try found.step.value))
        } catch {
            environment.logger.log(.error, "step \(record.key) in the history cannot be decoded: \(error)", metadata)
            throw halt(.shutdown)
        }
    }

    /// A record that there is. They are read in pieces, because a body asks for one after the other.
    private func record(_ number: UInt64, of series: HistorySeries) async throws -> CheckpointRecord {
        if let record = takeRead(number, of: series) { return record }
        let key = CheckpointKey(run: recorded.checkpointRun(self.key, in: environment.group), name: series.name)
        // Its place among the outcomes is known when it is read.
        progress.withLock { $0.journal.beginLookUp() }
        defer { progress.withLock { $0.journal.endLookUp() } }
        let records = try await readingCheckpoints { journal in
            if let owner = environment.owner { return try await owner.page(of: series.name, from: number) }
            return try await journal.page(of: key, from: number, limit: Self.replayPage, until: series.end)
        }
        progress.withLock { $0.replayed[series.name] = records.count > 1 ? records : nil }
        return records[0]
    }

    /// Branches of a body may ask for those of one series in any order, so the ones before it stay, until the last of
    /// the piece is asked for.
    private func takeRead(_ number: UInt64, of series: HistorySeries) -> CheckpointRecord? {
        progress.withLock { progress in
            guard let read = progress.replayed[series.name], let first = read.first, number >= first.sequence,
                // Some numbers may be missing, so it is there or further to the front.
                let found = read.prefix(Int(clamping: number - first.sequence) + 1).last(where: {
                    $0.sequence <= number
                }), found.sequence == number
            else { return nil }
            if number == read.last?.sequence { progress.replayed[series.name] = nil }
            return found
        }
    }

    /// Records that are read at a time while a body is replayed.
    package static let replayPage = 256

    /// A store that fails is no failure of the run, which continues elsewhere. A missing record pauses the run.
    private func readingCheckpoints<Result>(
        _ body: (CheckpointJournal) async throws -> Result
    ) async throws -> Result {
        do {
            return try await body(environment.checkpoints)
        } catch let error as LogError {
            // A replica that installs a snapshot gets no history for runs that have moved or been pruned since. Its own
            // state does not show that yet, so this read goes through the leader.
            if error.code == .damaged, replay == nil {
                let isStale = try? await environment.readMachine { [key, epoch, runID = recorded.runID] machine in
                    machine.state.runs.read(key) { $0.runID != runID || $0.epoch != epoch || $0.status.isEndOfBody }
                        ?? true
                }
                if isStale == true { throw halt(.lost) }
                // The store works and lacks only this record, so the node's other runs can continue.
                if isStale == false, environment.checkpoints.warning == nil { throw stopForLostHistory(error) }
            }
            environment.logger.log(.error, "the history of checkpoints cannot be used: \(error)", metadata)
            throw halt(.shutdown)
        }
    }

    package func latestCheckpoint<Value: Codable>(_ name: String, as type: Value.Type) throws -> Value? {
        try checkName(name)
        let key = ByteText(name)
        let isInStep = enclosingStep != nil
        // The function sees only its own writes, because a step's writes have no position in the replay.
        guard
            let latest = isInStep
                ? withWriter(of: key, { $0.latest }) : progress.withLock({ $0.latestCheckpoints[key] })
        else { return nil }
        do {
            // Nothing is a value as well.
            return .some(try decode(latest, "checkpoint '\(name)'") as Value)
        } catch let error as WorkflowError where error.code == .undecodableResult && !isInStep {
            throw mismatch(error.message)
        }
    }
}
