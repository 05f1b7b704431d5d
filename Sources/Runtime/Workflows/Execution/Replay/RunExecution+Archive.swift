package import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Reads the records that have left the state machine's memory: older steps and checkpoints, and archived inputs.

/// The page of each series that a replay is reading.
struct ArchivePages {
    private var pages: [ByteText: [CheckpointRecord]] = [:]

    /// Gets its record, or nil if it has to read the next page.
    typealias Waiter = UnsafeContinuation<CheckpointRecord?, Never>
    /// The branches that wait for a series that is being read. Each would otherwise read a page of its own.
    private var waiters: [ByteText: OrderedMap<UInt64, [Waiter]>] = [:]

    /// - Returns: false if another branch is reading the series.
    mutating func beginRead(of series: ByteText) -> Bool {
        guard waiters[series] == nil else { return false }
        waiters[series] = OrderedMap()
        return true
    }

    mutating func add(_ waiter: Waiter, for number: UInt64, of series: ByteText) {
        guard !beginRead(of: series) else { return waiter.resume(returning: nil) }
        let others = waiters[series]?[number] ?? []
        waiters[series]?.insert(others + [waiter], for: number)
    }

    /// Keeps a page, which is empty after an error. Returns the waiters that it serves, and the next reader.
    mutating func endRead(_ page: [CheckpointRecord], of series: ByteText) -> [(Waiter, CheckpointRecord?)] {
        pages[series] = page.count > 1 ? page : nil
        var left = waiters.removeValue(forKey: series) ?? OrderedMap()
        var served: [(Waiter, CheckpointRecord?)] = []
        for record in page { served += (left.remove(record.sequence) ?? []).map { ($0, record) } }
        guard let (number, next) = left.first else { return served }
        left.remove(number)
        if next.count > 1 { left.insert(Array(next.dropFirst()), for: number) }
        waiters[series] = left
        return served + [(next[0], nil)]
    }

    /// Branches may read a page in any order, so it is kept until its last record is read.
    mutating func take(_ number: UInt64, of series: ByteText) -> CheckpointRecord? {
        guard let page = pages[series], let first = page.first, number >= first.sequence,
            // Some numbers may be missing, so the record is at its offset or before it.
            let found = page.prefix(Int(clamping: number - first.sequence) + 1).last(where: { $0.sequence <= number }),
            found.sequence == number
        else { return nil }
        if number == page.last?.sequence { pages[series] = nil }
        return found
    }
}

extension RunExecution {
    /// The number of records that a replay reads at a time.
    package static let replayPage = 256

    /// Returns the run's input. That of a run that has finished once may be archived.
    package func input() async throws -> [UInt8] {
        guard recorded.content?.inputBytes != nil else { return try readable(recorded.input) }
        return try readable(try await record(0, of: HistorySeries(name: ArchivedContent.inputSeries, end: 1)).value)
    }

    /// Returns the outcome of an archived step or checkpoint, or nil if the record is not archived.
    func archivedOutcome(of record: RecordKey) async throws -> RecordedOutcome? {
        let series: HistorySeries
        switch record.kind {
        case .step:
            guard let archive = recorded.archives?[record.key.name], archive.holds(record.key.occurrence) else {
                return nil
            }
            series = HistorySeries(step: record.key.name, archive)
        case .checkpoint:
            guard let latest = recorded.checkpoints[record.key.name], record.key.occurrence < latest.count else {
                return nil
            }
            series = HistorySeries(name: record.key.name, end: latest.count)
        case .sleep, .message, .receipt, .reply, .awakeable: return nil
        }
        let found = try await self.record(record.key.occurrence, of: series)
        let place = EventPosition(time: found.recordedAt, kind: record.kind, key: record.key)
        guard record.kind == .step else { return RecordedOutcome(place: place, outcome: .value(found.value)) }
        return RecordedOutcome(place: place, outcome: .value(try step(in: found, named: record.key.name).value))
    }

    func visitArchivedSteps(_ name: ByteText, _ archive: StepArchive, _ visit: (StepKey, Run.Step) -> Void) async throws
    {
        let series = HistorySeries(step: name, archive)
        // Keeps a cancellation from being delivered before the function has started.
        state.withLock { $0.scheduler.beginRead() }
        defer { state.withLock { $0.scheduler.endRead() } }
        var next = archive.first(from: 0)
        while let number = next {
            let records = try await page(of: series, from: number)
            for record in records { visit(StepKey(name.text, record.sequence), try step(in: record, named: name)) }
            next = records.last.flatMap { archive.first(from: $0.sequence + 1) }
        }
    }

    private func step(in record: CheckpointRecord, named name: ByteText) throws -> Run.Step {
        do throws(WireError) {
            return try record.step
        } catch {
            let step = StepKey(name.text, record.sequence)
            environment.logger.log(.error, "step \(step) in the history cannot be decoded: \(error)", metadata)
            throw halt(.shutdown)
        }
    }

    private func record(_ number: UInt64, of series: HistorySeries) async throws -> CheckpointRecord {
        if let record = state.withLock({ $0.archive.take(number, of: series.name) }) { return record }
        // Nothing is delivered meanwhile, because this record may be the earliest.
        state.withLock { $0.scheduler.beginRead() }
        defer { state.withLock { $0.scheduler.endRead() } }
        if !state.withLock({ $0.archive.beginRead(of: series.name) }) {
            let served = await withUnsafeContinuation { waiter in
                state.withLock { $0.archive.add(waiter, for: number, of: series.name) }
            }
            if let served { return served }
        }
        var page: [CheckpointRecord] = []
        defer {
            for (waiter, record) in state.withLock({ $0.archive.endRead(page, of: series.name) }) {
                waiter.resume(returning: record)
            }
        }
        guard !isOver else { throw CancellationError() }
        page = try await self.page(of: series, from: number)
        return page[0]
    }

    /// A store that fails is no failure of the run, which continues elsewhere. A missing record pauses the run.
    private func page(of series: HistorySeries, from number: UInt64) async throws -> [CheckpointRecord] {
        do {
            if let remoteOwner { return try await remoteOwner.page(of: series.name, from: number) }
            return try await environment.checkpoints.page(
                of: series, of: recorded.checkpointRun(key, in: environment.group), from: number, limit: Self.replayPage
            )
        } catch let error as LogError {
            switch await cause(of: error) {
            case .staleRun: throw halt(.lost)
            case .lostRecord(let reason):
                note(mismatch: reason)
                throw halt(.mismatch)
            case .store:
                environment.logger.log(.error, "the history of checkpoints cannot be used: \(error)", metadata)
                throw halt(.shutdown)
            }
        }
    }

    package enum HistoryFault {
        case staleRun, store
        /// The store works and lacks only this record, so the node's other runs can continue.
        case lostRecord(reason: String)
    }

    /// Finds out why the run's history cannot be read. A lost record also makes the node's status warn.
    package func cause(of error: LogError) async -> HistoryFault {
        guard error.code == .damaged, !isDryRun else { return .store }
        // A replica that installs a snapshot gets no history for runs that have moved or been pruned since. Its own
        // state does not show that yet, so this read goes through the leader.
        guard (try? await environment.catchUp()) != nil else { return .store }
        let isStale = try? await environment.withMachine { [key, epoch, runID = recorded.runID] machine in
            machine.state.runs.read(key) { $0.runID != runID || $0.epoch != epoch || $0.status.isEndOfBody } ?? true
        }
        if isStale == true { return .staleRun }
        guard isStale == false, environment.checkpoints.isWritable else { return .store }
        environment.checkpoints.noteDamage(error)
        return .lostRecord(reason: Self.reason(forLostHistory: error))
    }
}
