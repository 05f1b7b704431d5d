package import FlotillaActors
import FlotillaIO
package import FlotillaRaft

/// Lets rows be read while the journal writes or flushes, and while its disk is full.
struct RowAccess: Sendable {
    private static let bytesPerTrim = 24 << 20

    let worker: any Worker
    let onBlockingRead: (@Sendable () -> Void)?
    /// Held during a read, so that the store is not closed under it.
    let store = Lock<(any CheckpointStore)?>(nil)
    fileprivate let unwritten = Lock<[GroupID: [UInt64: [UInt8]]]>([:])
    /// The groups whose rows were read or written.
    fileprivate let groups = Lock<Set<GroupID>>([])
    /// The last segment that a command of each group has written to.
    fileprivate let lastSegments = Lock<[GroupID: UInt64]>([:])
    /// How often the rows of a group were removed with its replica, under readers that may still be at work.
    fileprivate let removals = Lock<[GroupID: Int]>([:])
    /// The first failure of a read.
    let damage = Lock<LogError?>(nil)
    fileprivate let hasBlocked = Lock(false)
    fileprivate let isOpen = Lock<Bool?>(nil)
    fileprivate let freed = FreedMemory(few: 1, many: 1)
    /// About the memory of the runs that were stored since the last trim.
    fileprivate let freedBytes = Lock(0)

    func didWrite(_ changes: [CheckpointChange]) {
        for case .putRows(let group, let rows) in changes {
            unwritten.withLock { unwritten in
                for row in rows where unwritten[group]?[row.number] == row.bytes { unwritten[group]?[row.number] = nil }
                if unwritten[group]?.isEmpty == true { unwritten[group] = nil }
            }
            let isTrimDue = freedBytes.withLock { bytes in
                bytes = rows.reduce(bytes) { $0 + $1.bytes.count + Run.overheadBytes }
                defer { bytes %= Self.bytesPerTrim }
                return bytes >= Self.bytesPerTrim
            }
            if isTrimDue { freed.note(isLast: true) }
        }
    }
}

extension CheckpointJournal {
    var now: MonotonicTime { loop.now }

    /// Whether the store takes rows now. The first call begins to open it, which fails if RocksDB is not installed.
    package func acceptsRows() -> Bool {
        let known = rowAccess.isOpen.withLock { isOpen in exchange(&isOpen, with: isOpen ?? false) }
        guard known == nil else { return known == true && isWritable }
        let open: @Sendable () -> Void = { [self] in
            let isOpen = tryToOpen()
            rowAccess.isOpen.withLock { $0 = isOpen }
        }
        worker.submit(open, then: {}, on: loop)
        return false
    }

    func append(_ rows: [StoredRow], of group: GroupID) {
        if let last = rows.lazy.map({ RowManifest.place(of: $0.number).segment }).max() {
            rowAccess.lastSegments.withLock { $0[group] = max($0[group] ?? 0, last) }
        }
        rowAccess.unwritten.withLock { unwritten in
            for row in rows { unwritten[group, default: [:]][row.number] = row.bytes }
        }
        rowAccess.groups.withLock { _ = $0.insert(group) }
        append([.putRows(group, rows)])
    }

    /// Deletes the rows that an earlier fetch has brought and that a snapshot lacks. They may have filled the disk. Blocks.
    func removeFetchedRows(outside manifest: RowManifest, of group: GroupID, sparing pins: RowPins) throws(LogError) {
        guard manifest.next > 0 else { return }
        // A command that stores runs meanwhile writes them after this.
        try withStore { store throws(LogError) in
            let applied = rowAccess.lastSegments.withLock { $0[group] }.map { $0 + 1 } ?? 0
            let start = RowManifest.row(max(applied, pins.completeBefore), slot: 0)
            let rows = manifest.garbage(since: RowManifest()).map { $0.clamped(to: start..<UInt64.max) }.filter {
                !$0.isEmpty
            }
            if !rows.isEmpty, !pins.hasStopped { try store.apply([.removeRows(group, rows)]) }
        }
    }

    /// Call it after the group's replica has been removed.
    package func removeRows(of group: GroupID) {
        guard rowAccess.groups.withLock({ $0.remove(group) }) != nil else { return }
        rowAccess.removals.withLock { $0[group, default: 0] += 1 }
        rowAccess.lastSegments.withLock { $0[group] = nil }
        append([.removeRows(group, [0..<UInt64.max])])
        tidy { store throws(LogError) in try store.sync() }
    }

    /// Makes the backlog durable soon. It does not open the store for nothing.
    func flush() { inBackground("cannot flush the run store") { [self] () throws(LogError) in try sync() } }

    /// Has the store free what it can, also while the backlog waits for space. It does not open the store.
    func reclaim() {
        worker.submit({ self.withOpenStore { $0.reclaim() } }, then: {}, on: loop)
    }

    func rows(of group: GroupID) -> RowSource {
        let removals = rowAccess.removals.withLock { $0[group] }
        return RowSource(group: group) { [self] group, number throws(LogError) in
            if let bytes = rowAccess.unwritten.withLock({ $0[group]?[number] }) { return bytes }
            rowAccess.groups.withLock { _ = $0.insert(group) }
            let found = rowAccess.store.withLock { store in
                store.map { store in Result { () throws(LogError) in try store.row(number, of: group) } }
            }
            guard rowAccess.removals.withLock({ $0[group] }) == removals else {
                throw LogError(.closed, "\(group) has left this node")
            }
            if case .failure(let error)? = found { noteDamage(error) }
            if let found { return try found.get() }
            return try withStore { store throws(LogError) in try store.row(number, of: group) }
        } onFailure: { [self] in
            noteDamage($0)
        }
    }

    package var isDamaged: Bool { rowAccess.damage.withLock { $0 != nil } }

    /// Makes the status warn until the node is restarted.
    package func noteDamage(_ error: LogError) {
        guard error.code != .diskFull else { return }
        guard rowAccess.damage.withLock({ first in exchange(&first, with: first ?? error) }) == nil else { return }
        logger.error("cannot read a stored run", ["reason": error.message])
    }

    package func onRowWorker<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
        try await rowAccess.worker.call(on: loop, body)
    }

    func onRowWorker<Value: Sendable>(
        _ body: @escaping @Sendable () throws(LogError) -> Value,
        then completion: @escaping @Sendable (Result<Value, LogError>) -> Void
    ) {
        let outcome = Lock<Result<Value, LogError>?>(nil)
        let work: @Sendable () -> Void = {
            let result = Result(catching: body)
            outcome.withLock { $0 = result }
        }
        rowAccess.worker.submit(work, then: { outcome.withLock { $0.take() }.map(completion) }, on: loop)
    }

    /// Does work on the store that only frees space, so a failure loses nothing.
    func tidy(_ body: @escaping @Sendable (any CheckpointStore) throws(LogError) -> Void) {
        inBackground("cannot delete unused rows") { [self] () throws(LogError) in try withStore(body) }
    }

    private func inBackground(_ warning: String, _ body: @escaping @Sendable () throws(LogError) -> Void) {
        let work: @Sendable () -> Void = { [logger] in
            do throws(LogError) {
                try body()
            } catch {
                if error.code != .closed { logger.warning(warning, ["reason": error.message]) }
            }
        }
        worker.submit(work, then: {}, on: loop)
    }

    func noteBlockingRead() {
        rowAccess.onBlockingRead?()
        guard !rowAccess.hasBlocked.withLock({ exchange(&$0, with: true) }) else { return }
        logger.warning("the event loop has waited for a stored run; this is a bug that only costs latency")
    }
}
