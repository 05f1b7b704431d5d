package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// The way to a node's checkpoint store. Commands are applied on a loop and the store blocks, so changes wait here until
/// a worker writes them; whoever reads, or wants everything durable, writes what waits first. So a reader finds all that
/// was applied before, and a snapshot counts only once all that its state refers to is durable.
///
/// The store is opened by its first use: a node without checkpoints and stored runs has none.
package final class CheckpointJournal: Sendable {
    private struct Backlog {
        /// Changes that the worker has yet to compute. They come before `changes`.
        var deferred: [@Sendable () -> [CheckpointChange]] = []
        var changes: [CheckpointChange] = []
        var bytes = 0
        /// A worker has been told.
        var isScheduled = false
        /// Why it does not get shorter, or why nothing is taken any more.
        var problem: Problem?
    }

    private enum Problem {
        /// The disk is full. It is tried again then.
        case stalled(LogError, retryAt: MonotonicTime)
        case failed(LogError)
    }

    private enum State {
        /// Can transition to: open; failed; closed.
        case unopened
        /// Also while the disk is full. Can transition to: failed; closed.
        case open(any CheckpointStore)
        /// Nobody knows what is on the disk. The log still has all that no durable snapshot covers, so a restart makes
        /// the history whole. Can transition to: closed.
        case failed(LogError)
        case closed
    }

    /// While more waits, nothing is applied.
    package static let backlogBytesMax = 8 << 20
    private static let retryInterval: Duration = .seconds(1)

    private let backlog = Lock(Backlog())
    /// Held while the store is used.
    private let state = Lock(State.unopened)
    private let makeStore: @Sendable () throws(LogError) -> any CheckpointStore
    let worker: any Worker
    let loop: any Loop
    let logger: FlotillaLogger
    let rowAccess: RowAccess

    /// - Parameters:
    ///   - rowWorker: reads stored runs, so that they do not wait for a snapshot. The default is `worker`.
    ///   - onBlockingRead: called when a loop reads a stored run itself, which is a bug.
    package init(
        worker: any Worker, rowWorker: (any Worker)? = nil, loop: any Loop, logger: FlotillaLogger,
        onBlockingRead: (@Sendable () -> Void)? = nil,
        makeStore: @escaping @Sendable () throws(LogError) -> any CheckpointStore
    ) {
        self.worker = worker
        self.loop = loop
        self.logger = logger
        self.makeStore = makeStore
        rowAccess = RowAccess(worker: rowWorker ?? worker, onBlockingRead: onBlockingRead)
    }

    /// A journal that keeps its records in memory.
    package convenience init(inMemoryOn worker: any Worker, loop: any Loop) {
        self.init(worker: worker, loop: loop, logger: .silent) { MemoryCheckpointStore() }
    }

    // MARK: Writing

    /// Takes changes in their order. On the loop that applies them.
    package func append(_ changes: [CheckpointChange]) {
        guard !changes.isEmpty else { return }
        extendBacklog { backlog in
            backlog.changes += changes
            backlog.bytes += changes.reduce(0) { $0 + $1.bytes }
        }
    }

    /// Takes changes that are too much work to compute on a loop. They keep their place in the order.
    package func append(computing changes: @escaping @Sendable () -> [CheckpointChange]) {
        extendBacklog { backlog in
            backlog.deferred += [{ [earlier = backlog.changes] in earlier }, changes]
            backlog.changes = []
        }
    }

    private func extendBacklog(_ extend: (inout Backlog) -> Void) {
        let mustSchedule = backlog.withLock { backlog in
            // What is lost here is in the log.
            if case .failed = backlog.problem { return false }
            extend(&backlog)
            // While the disk is full, `retry` decides.
            guard backlog.problem == nil, !backlog.isScheduled else { return false }
            backlog.isScheduled = true
            return true
        }
        if mustSchedule { schedule() }
    }

    /// Tries again what a full disk refused, if it is time to. On the loop, now and then.
    package func retry(now: MonotonicTime) {
        let isDue = backlog.withLock { backlog in
            guard case .stalled(let error, let retryAt) = backlog.problem, retryAt <= now, !backlog.isScheduled else {
                return false
            }
            backlog.problem = .stalled(error, retryAt: now.advanced(by: Self.retryInterval))
            backlog.isScheduled = true
            return true
        }
        if isDue { schedule() }
    }

    private func schedule() {
        worker.submit({ self.writeBacklog() }, then: {}, on: loop)
    }

    private func writeBacklog() {
        backlog.withLock { $0.isScheduled = false }
        guard !isUnused else { return }
        do throws(LogError) {
            try withStore { _ throws(LogError) in }
        } catch {
            // `stall` or `fail` has said so.
        }
    }

    /// Whether so little waits that more may be applied: what is not on the disk is in memory.
    package var hasRoom: Bool { backlog.withLock { $0.bytes <= Self.backlogBytesMax } }

    package var isWritable: Bool { backlog.withLock { $0.problem == nil } }

    /// What an operator has to know; nil if all is well.
    package var warning: String? {
        switch backlog.withLock({ $0.problem }) {
        case nil: rowAccess.damage.withLock { $0 }.map { "a stored run cannot be read: \($0.message)" }
        case .stalled(let error, _): "checkpoints wait for free disk space: \(error.message)"
        case .failed(let error): "checkpoints are not stored until this node is restarted: \(error.message)"
        }
    }

    /// Makes everything durable that was appended. Blocks.
    package func sync() throws(LogError) {
        guard !isUnused else { return }
        try withStore { store throws(LogError) in try store.sync() }
    }

    /// Whether the store was never opened and nothing waits for it. Blocks.
    private var isUnused: Bool {
        state.withLock { state in
            guard case .unopened = state else { return false }
            let taken = takeBacklog()
            putBack(taken)
            return taken.changes.isEmpty
        }
    }

    /// Only while `state` is locked, so that nobody writes later changes first.
    private func takeBacklog() -> (changes: [CheckpointChange], bytes: Int) {
        let taken = backlog.withLock { backlog in
            defer { (backlog.deferred, backlog.changes, backlog.bytes) = ([], [], 0) }
            return backlog
        }
        return (taken.deferred.isEmpty ? taken.changes : taken.deferred.flatMap { $0() } + taken.changes, taken.bytes)
    }

    private func putBack(_ taken: (changes: [CheckpointChange], bytes: Int)) {
        guard !taken.changes.isEmpty else { return }
        backlog.withLock { backlog in
            backlog.deferred.insert({ taken.changes }, at: 0)
            backlog.bytes += taken.bytes
        }
    }

    // MARK: Reading

    /// Reads on the worker what was appended before the call.
    package func read<Result: Sendable>(
        _ body: @escaping @Sendable (any CheckpointStore) throws(LogError) -> Result
    ) async throws -> Result {
        try await worker.call(on: loop) { try self.withStore(body) }
    }

    /// Begins a scan for each group, of all that was appended before the call.
    /// - Parameter isOnDisk: whether there is a store already. A backup must not create one.
    /// - Returns: no scans if there is no history at all.
    package func scan(
        _ groups: [GroupID], isOnDisk: @escaping @Sendable () -> Bool
    ) async throws -> [GroupID: HistoryScan] {
        try await worker.call(on: loop) {
            guard !self.isUnused || isOnDisk() else { return [:] }
            return try self.withStore { store in Dictionary(uniqueKeysWithValues: groups.map { ($0, store.scan($0)) }) }
        }
    }

    /// A part of a key's history. The records that there must be are there, or it throws.
    /// - Parameters:
    ///   - start: the number of a record that there is.
    ///   - count: the number behind the key's last record, by the state that was applied.
    package func page(
        of key: CheckpointKey, from start: UInt64, limit: Int, until count: UInt64
    ) async throws -> [CheckpointRecord] {
        try await page(of: HistorySeries(name: key.name, end: count), of: key.run, from: start, limit: limit)
    }

    /// The same for a series that may have gaps.
    package func page(
        of series: HistorySeries, of run: CheckpointRun, from start: UInt64, limit: Int
    ) async throws -> [CheckpointRecord] {
        guard start < series.end else { return [] }
        let records = try await read { store throws(LogError) in
            try series.records(of: run, from: start, limit: limit, bytesMax: Self.pageBytesMax, in: store)
        }
        guard records[0].sequence == start else {
            throw Self.missing(start, of: CheckpointKey(run: run, name: series.name), series.end)
        }
        return records
    }

    /// Reads what the history has of a step, in its order, until `body` returns false.
    package func visitSteps(
        _ name: ByteText, _ archive: StepArchive, of owner: CheckpointRun, from start: UInt64 = 0,
        _ body: (CheckpointRecord) throws -> Bool
    ) async throws {
        var start = start
        while let next = archive.first(from: start) {
            for record in try await page(of: HistorySeries(step: name, archive), of: owner, from: next, limit: 1_000) {
                guard try body(record) else { return }
                start = record.sequence + 1
            }
        }
    }

    private static let pageBytesMax = 1 << 20

    package static func missing(_ number: UInt64, of key: CheckpointKey, _ count: UInt64) -> LogError {
        LogError(
            .damaged,
            "the history of '\(key.name)' of \(key.run.run) has \(count) records, and number \(number) is not there")
    }

    /// Writes what waits, then runs `body`. Blocks.
    package func withStore<Result>(
        _ body: (any CheckpointStore) throws(LogError) -> Result
    ) throws(LogError) -> Result {
        let result: Swift.Result<Result, LogError> = state.withLock { state in
            do throws(LogError) {
                let store = try openStore(&state)
                try writeBacklog(to: store, &state)
                return .success(try body(store))
            } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }

    /// Runs `body` if the store is open, without writing the backlog. Blocks.
    func withOpenStore(_ body: (any CheckpointStore) -> Void) {
        state.withLock { if case .open(let store) = $0 { body(store) } }
    }

    private func writeBacklog(to store: any CheckpointStore, _ state: inout State) throws(LogError) {
        let (changes, bytes) = takeBacklog()
        do throws(LogError) {
            if !changes.isEmpty { try store.apply(changes) }
        } catch {
            guard error.code == .diskFull else {
                rowAccess.store.withLock { $0 = nil }
                store.close()
                throw fail(error, &state)
            }
            putBack((changes, bytes))
            throw stall(error)
        }
        rowAccess.didWrite(changes)
        let hadStalled = backlog.withLock { backlog in
            defer { backlog.problem = nil }
            return backlog.problem != nil
        }
        if hadStalled { logger.info("the disk with the checkpoint history has free space again") }
    }

    /// The disk is full: what waits goes on waiting.
    private func stall(_ error: LogError) -> LogError {
        let isNew = backlog.withLock { backlog in
            guard backlog.problem == nil else { return false }
            backlog.problem = .stalled(error, retryAt: loop.now.advanced(by: Self.retryInterval))
            return true
        }
        if isNew { logger.error("checkpoints wait for free disk space", ["reason": error.message]) }
        return error
    }

    private func fail(_ error: LogError, _ state: inout State) -> LogError {
        state = .failed(error)
        backlog.withLock { backlog in
            backlog = Backlog()
            backlog.problem = .failed(error)
        }
        logger.error(
            "cannot store checkpoints; the group stops at its next snapshot"
                + (error.code == .damaged ? "" : ", and a restart repairs them"),
            ["reason": error.description])
        return error
    }

    /// Opens the store, unless that fails. The journal stays usable, because nothing needs the store yet. Blocks.
    /// - Returns: nil if it is worth another try.
    func tryToOpen() -> Bool? {
        state.withLock { state in
            guard case .unopened = state else { return true }
            do throws(LogError) {
                _ = try open(&state)
                return true
            } catch {
                guard error.code != .diskFull else { return nil }
                logger.error("idle runs stay in memory until this node is restarted", ["reason": error.message])
                return false
            }
        }
    }

    private func open(_ state: inout State) throws(LogError) -> any CheckpointStore {
        let store = try makeStore()
        state = .open(store)
        rowAccess.store.withLock { $0 = store }
        return store
    }

    private func openStore(_ state: inout State) throws(LogError) -> any CheckpointStore {
        switch state {
        case .open(let store): return store
        case .unopened:
            do throws(LogError) {
                return try open(&state)
            } catch {
                throw error.code == .diskFull ? stall(error) : fail(error, &state)
            }
        case .failed(let error): throw error
        case .closed: throw LogError(.closed, "the store of checkpoints is closed")
        }
    }

    /// Blocks. Nothing is written afterwards; what waits is in the log.
    package func close() {
        state.withLock { state in
            rowAccess.store.withLock { $0 = nil }
            if case .open(let store) = state { store.close() }
            state = .closed
        }
    }
}
