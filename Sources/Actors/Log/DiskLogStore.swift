public import FlotillaIO
public import FlotillaRaft

/// A node's on-disk log, which all its groups share. LogFormat.swift describes the files.
///
/// Calls block, are mutually exclusive, and can be made from any thread.
///
/// After a failed write or fsync, the disk's contents are unknown: the kernel may have dropped the pages, and may
/// report the next fsync as successful. Nothing is therefore retried. Every later call throws `ioFailed`, and the log
/// is verified when the node restarts. Space is allocated before a write starts, so a full disk does not cause such a
/// failure.
public final class DiskLogStore: LogStore {
    /// The default size in bytes after which the log rolls over to a new segment.
    public static let defaultSegmentSizeLimit: UInt64 = 64 << 20
    /// The default size in bytes above which a payload is stored in a separate file.
    public static let defaultPayloadFileLimit = 256 << 10

    private enum State {
        /// Can transition to: open; closed.
        case new
        /// Can transition to: failed; closed.
        case open(DiskLog)
        /// Can transition to: closed.
        case failed(DiskLog, LogError)
        case closed
    }

    private let directory: String
    private let fileSystem: any FileSystem
    private let segmentSizeLimit: UInt64
    private let payloadFileLimit: Int
    private let makeSegmentID: @Sendable () -> UInt64
    private let firstBoot: UInt64
    private let acceptsLoss: Bool
    private let state = Lock(State.new)
    /// Apart from the state, which is locked while a write is under way.
    private let durableWrites = Lock(UInt64(0))
    /// `DiskLog.burstBytes` at the last call of `shortage`.
    let burstBytes = Lock(Int.max)
    /// Apart from the state, which a write holds through its fsync.
    private let reader = Lock<DiskLogReader?>(nil)
    /// Nil unless the files are the machine's, whose clock says nothing of others.
    private let pace: Lock<WritePace>?

    /// Creates a store without accessing the disk.
    /// - Parameters:
    ///   - segmentSizeLimit: the size in bytes after which the log rolls over to a new segment. Small values are for
    ///     tests.
    ///   - payloadFileLimit: the size in bytes above which an entry's payload is stored in a separate file, which keeps
    ///     the log compact. Data that was written under another limit is unchanged.
    ///   - makeSegmentID: generates the number that binds records to their segment. A simulation supplies its own.
    ///   - firstBoot: the initial boot count of a new directory. Migrated data continues with its own count.
    ///   - acceptsLoss: whether groups without other voters drop damaged entries and all later ones. If false, such a
    ///     log is rejected. This is the operator's decision.
    public init(
        directory: String, fileSystem: any FileSystem,
        segmentSizeLimit: UInt64 = DiskLogStore.defaultSegmentSizeLimit,
        payloadFileLimit: Int = DiskLogStore.defaultPayloadFileLimit,
        makeSegmentID: @escaping @Sendable () -> UInt64 = { .random(in: .min ... .max) },
        firstBoot: UInt64 = 1, acceptsLoss: Bool = false
    ) {
        self.directory = directory
        self.fileSystem = fileSystem
        pace = fileSystem is PosixFileSystem ? Lock(WritePace()) : nil
        self.segmentSizeLimit = segmentSizeLimit
        self.payloadFileLimit = payloadFileLimit
        self.makeSegmentID = makeSegmentID
        self.firstBoot = firstBoot
        self.acceptsLoss = acceptsLoss
    }

    /// Opens and verifies the log.
    /// - Throws: `inUse`, `damaged`, `missing`, `unknownVersion` or `ioFailed`. You can then try to open the store
    ///   again. Nothing was changed, except possibly after `ioFailed`.
    public func open() throws(LogError) -> RecoveredLog {
        try locked { state throws(LogError) in
            guard case .new = state else {
                throw LogError(.closed, "the log in \(self.directory) was opened before")
            }
            let log = try DiskLog(
                directory: self.directory, files: self.fileSystem,
                segmentSizeLimit: self.segmentSizeLimit, payloadFileLimit: self.payloadFileLimit,
                makeSegmentID: self.makeSegmentID, firstBoot: self.firstBoot, acceptsLoss: self.acceptsLoss)
            do throws(LogError) {
                let recovered = try log.recover()
                state = .open(log)
                self.noteWrites(of: log)
                self.reader.withLock {
                    $0 = DiskLogReader(
                        files: self.fileSystem, directory: log.logDirectory, index: log.index, payloads: log.payloads)
                }
                return recovered
            } catch {
                log.unlock()
                throw error
            }
        }
    }

    public func persistIdentity(_ identity: NodeIdentity) throws(LogError) {
        try changing { log throws(LogError) in try log.persist(identity) }
    }

    public func write(_ batch: LogBatch) throws(LogError) {
        try changing { log throws(LogError) in
            let start = ContinuousClock.now
            try log.write(batch)
            self.noteWrites(of: log)
            self.pace?.withLock { pace in
                if pace.isSmall(batch) { pace.note(from: start, to: .now) }
                pace.room = log.roomAtHand
            }
        }
    }

    public func isQuick(_ batch: LogBatch) -> Bool { pace?.withLock { $0.isFast && $0.isSmall(batch) } ?? false }

    public func shortage() -> LogError? {
        var found: LogError?
        // A failure is what the next write throws.
        try? changing { log throws(LogError) in
            try log.lookAtRoom()
            found = log.shortage
            self.burstBytes.withLock { $0 = log.burstBytes }
        }
        return found
    }

    /// Whether the file system reports its free space.
    var knowsRoom: Bool { fileSystem.room(at: directory) != nil }

    /// Updates `shortage`. Blocks.
    func lookAtRoom(keeping snapshotBytes: UInt64) {
        // A write on the loop takes the log's lock, and must not wait for the measurement.
        let room = fileSystem.room(at: directory)
        try? changing { log throws(LogError) in try log.note(room, keeping: snapshotBytes) }
    }

    public var lastWrite: UInt64 { durableWrites.withLock { $0 } }

    private func noteWrites(of log: DiskLog) { durableWrites.withLock { $0 = log.nextSequence - 1 } }

    public func read(
        _ group: GroupID, incarnation: UInt64, from first: LogIndex, bytesMax: Int
    ) throws(LogError) -> [Entry] {
        guard let reader = reader.withLock({ $0 }) else {
            throw LogError(.closed, "the log in \(directory) is not open")
        }
        return try reader.read(LogKey(group: group, incarnation: incarnation), from: first, bytesMax: bytesMax)
    }

    /// Closes the log. It always releases the directory, and throws if the clean-shutdown marker was not written.
    /// Idempotent.
    public func close() throws(LogError) {
        try locked { state throws(LogError) in
            let previous = state
            state = .closed
            self.reader.withLock { $0 = nil }
            switch previous {
            case .new, .closed: return
            case .open(let log):
                defer { log.unlock() }
                try log.markClean()
            case .failed(let log, _):
                log.unlock()
                _ = try self.openLog(previous)
            }
        }
    }

    private func changing(_ body: (DiskLog) throws(LogError) -> Void) throws(LogError) {
        try locked { state throws(LogError) in
            let log = try self.openLog(state)
            do throws(LogError) {
                try body(log)
            } catch {
                if error.code != .diskFull { state = .failed(log, error) }
                throw error
            }
        }
    }

    private func openLog(_ state: State) throws(LogError) -> DiskLog {
        switch state {
        case .open(let log): return log
        case .new: throw LogError(.closed, "the log in \(directory) is not open yet")
        case .closed: throw LogError(.closed, "the log in \(directory) is closed")
        case .failed(_, let error):
            throw LogError(
                .ioFailed,
                "an earlier write to \(directory) failed (\(error.message)): restart the node to verify its log"
            )
        }
    }

    private func locked<R>(_ body: (inout State) throws(LogError) -> R) throws(LogError) -> R {
        let result: Result<R, LogError> = state.withLock { state in
            do throws(LogError) { return .success(try body(&state)) } catch {
                return .failure(error)
            }
        }
        return try result.get()
    }
}
