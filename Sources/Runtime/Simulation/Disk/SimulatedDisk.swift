import FlotillaIO
public import FlotillaRaft

/// What happens to changes that were not fsynced when the power fails.
public enum UnsyncedFate: Sendable {
    /// All unsynced changes are lost.
    case dropped
    /// A prefix of each file's changes, and of the directory changes, survives. The next write can be torn at any byte.
    case prefixKept
    /// An arbitrary subset of the writes survives, and some are torn, as with a real page cache. A prefix of the
    /// directory changes survives.
    case anyKept
}

/// A node's simulated disk. It persists across the node's processes, which access it through a `SimulatedFileSystem`.
///
/// File contents are durable after `File.sync`. The creation, renaming and removal of files are durable after
/// `syncDirectory`. A new directory is durable immediately, as `createDirectory` guarantees.
public final class SimulatedDisk: @unchecked Sendable {
    // Unchecked: touched on the simulation's thread only; the file system's calls check.
    /// A kind of disk operation.
    public enum Operation: Sendable, Hashable {
        /// A read from a file.
        case read
        /// A write to a file.
        case write
        /// An fsync of a file or a directory.
        case sync
    }
    /// Counters of disk operations, including failed ones.
    public struct Counts: Sendable, Hashable {
        /// The number of reads.
        public var reads: UInt64 = 0
        /// The number of writes.
        public var writes: UInt64 = 0
        /// The number of bytes written.
        public var bytesWritten: UInt64 = 0
        /// The number of file syncs.
        public var syncs: UInt64 = 0
        /// The number of directory syncs.
        public var directorySyncs: UInt64 = 0
        /// The number of calls that failed because of an injected fault, a crash or a full disk.
        public var failures: UInt64 = 0
        /// The number of calls that were made on an event loop, which they would block. It should stay 0.
        public var callsOnLoop: UInt64 = 0
    }

    /// The node that owns the disk.
    public let node: NodeID
    let world: SimulationWorld
    /// The operation counters, across all of the node's processes.
    public internal(set) var counts = Counts()
    /// The range of durations of one blocking operation on this machine.
    public var latency: ClosedRange<Duration> = .microseconds(100)...(.milliseconds(2))
    /// The delay between the end of an operation and the delivery of its completion to the node.
    ///
    /// The operations of two workers can therefore finish in one order and be reported in the other.
    public var completionDelay: ClosedRange<Duration> = .zero ... .zero
    /// The disk's capacity in bytes, or nil for no limit. A write that would exceed it fails with ENOSPC.
    public var capacity: Int?
    /// Whether the disk is copy-on-write, like btrfs and ZFS. Every write then needs new space, so a full disk rejects
    /// overwrites too.
    public var copiesOnWrite = false
    /// The probability that each kind of operation fails with EIO.
    ///
    /// A failed write is partially applied. After a failed sync, the changes are lost, even though a later sync
    /// succeeds.
    public var failureRate: [Operation: Double] = [:]

    private var plannedFailures: [Operation: (count: Int, errno: Int32)] = [:]
    private var plannedPowerLoss: (operations: Int, fate: UnsyncedFate)?
    private var root = DiskDirectory()
    private var pendingEntries: [EntryChange] = []
    private var locks: [String: UInt64] = [:]
    private var lastLock: UInt64 = 0

    init(node: NodeID, world: SimulationWorld) {
        self.node = node
        self.world = world
    }

    // MARK: Faults

    /// Makes the next `count` operations of a kind fail. The default `errno` of 5 is EIO.
    ///
    /// This replaces earlier planned failures of that kind. A count of 0 clears them.
    public func failNext(_ operation: Operation, count: Int = 1, errno: Int32 = 5) {
        precondition(count >= 0, "\(count) calls cannot fail")
        plannedFailures[operation] = count > 0 ? (count, errno) : nil
    }

    /// Schedules a power failure during the `operations`-th write, truncation, sync or directory change from now.
    ///
    /// The failure can fall between the calls of one unit of work. Nil cancels it.
    public func losePower(afterChanges operations: Int?, _ fate: UnsyncedFate = .dropped) {
        precondition(operations.map { $0 > 0 } ?? true, "the power fails at the first change at the earliest")
        plannedPowerLoss = operations.map { ($0, fate) }
    }

    /// Flips one bit, in both the synced and the cached data.
    /// - Returns: false if there is no such byte.
    public func flipBit(_ bit: UInt8, at offset: Int, of path: String) -> Bool {
        guard case .file(let file)? = node(at: path), offset < file.current.count, bit < 8 else {
            return false
        }
        file.flip(bit: bit, at: offset)
        return true
    }

    /// Erases the disk, as if it had been replaced. The node must be down, or the simulation fails.
    public func wipe() {
        replace(with: DiskCopy(root: DiskDirectory()))
    }

    /// Returns a snapshot of the data that would survive a power failure that drops all unsynced changes.
    public func copy() -> DiskCopy {
        var copied: [ObjectIdentifier: DiskFile] = [:]
        return DiskCopy(root: root.durableCopy(&copied))
    }

    /// Replaces the disk's contents with an earlier copy of this or another node's disk. The node must be down, or the
    /// simulation fails.
    public func replace(with copy: DiskCopy) {
        guard world.processes[node] == nil else {
            return world.fail(
                world.error(.misuse, "\(node) runs on the disk that is to be replaced; crash or stop it first"))
        }
        var copied: [ObjectIdentifier: DiskFile] = [:]
        root = copy.root.durableCopy(&copied)
        pendingEntries = []
    }

    // MARK: Looking at it

    /// The paths of all files as the process sees them, sorted.
    public var files: [String] {
        var found: [String] = []
        collect(root, path: "", \.current) { path, _ in found.append(path) }
        return found
    }

    /// Returns a file's bytes as the process sees them, or nil if the file does not exist.
    public func contents(of path: String) -> [UInt8]? {
        guard case .file(let file)? = node(at: path) else { return nil }
        return file.current
    }

    /// Returns the bytes of a file that would survive a power failure that drops all unsynced changes.
    public func durableContents(of path: String) -> [UInt8]? {
        guard case .file(let file)? = node(at: path, \.durable) else { return nil }
        return file.durable
    }

    // MARK: For processes

    func processEnded() { locks = [:] }

    func powerLost(_ fate: UnsyncedFate) {
        locks = [:]
        plannedPowerLoss = nil
        let kept =
            switch fate {
            case .dropped: 0
            case .prefixKept, .anyKept: Int(world.random(below: UInt64(pendingEntries.count) + 1))
            }
        for change in pendingEntries.prefix(kept) { change.applyToDurable() }
        pendingEntries = []
        restoreEntries(of: root)
        var lost: [DiskFile] = []
        collect(root, path: "", \.durable) { _, file in lost.append(file) }
        for file in lost { losePower(file, fate) }
    }

    private func losePower(_ file: DiskFile, _ fate: UnsyncedFate) {
        switch fate {
        case .dropped:
            file.losePower { _ in nil }
        case .prefixKept:
            var left = Int(world.random(below: UInt64(file.pending.count) + 1))
            file.losePower { change in
                left -= 1
                return left >= 0 ? change.size : left == -1 ? torn(change) : nil
            }
        case .anyKept:
            file.losePower { change in
                switch world.random(below: 4) {
                case 0: nil
                case 1: torn(change)
                default: change.size
                }
            }
        }
    }

    /// Some of a write's bytes; nothing of a truncation.
    private func torn(_ change: DiskFile.Change) -> Int? {
        switch change {
        case .write(_, let bytes): Int(world.random(below: UInt64(bytes.count) + 1))
        case .truncate: nil
        }
    }

    private func restoreEntries(of directory: DiskDirectory) {
        directory.current = directory.durable
        for case .directory(let child) in directory.durable.values { restoreEntries(of: child) }
    }

    /// Whether a call is to fail, and with what.
    func plannedFailure(_ operation: Operation) -> Int32? {
        if let planned = plannedFailures[operation] {
            plannedFailures[operation] =
                planned.count > 1 ? (planned.count - 1, planned.errno) : nil
            counts.failures += 1
            return planned.errno
        }
        guard world.chance(failureRate[operation] ?? 0) else { return nil }
        counts.failures += 1
        return SystemErrorNumber.inputOutput
    }

    /// Whether a file may grow by so many bytes.
    func hasRoom(for growth: Int) -> Bool {
        guard let capacity, growth > 0 else { return true }
        var used = 0
        collect(root, path: "", \.current) { _, file in used += file.current.count }
        return used + growth <= capacity
    }

    /// Called after each change. True if the power fails now.
    func powerFailsNow(in process: SimulatedProcess) -> Bool {
        guard let planned = plannedPowerLoss else { return false }
        guard planned.operations <= 1 else {
            plannedPowerLoss = (planned.operations - 1, planned.fate)
            return false
        }
        process.end(.powerLost(planned.fate))
        return true
    }

    // MARK: Entries

    static func names(in path: String) -> [String] { path.split(separator: "/").map(String.init) }

    func node(at path: String, _ entries: KeyPath<DiskDirectory, [String: DiskNode]> = \.current)
        -> DiskNode?
    {
        var node = DiskNode.directory(root)
        for name in Self.names(in: path) {
            guard case .directory(let directory) = node,
                let next = directory[keyPath: entries][name]
            else {
                return nil
            }
            node = next
        }
        return node
    }

    /// The directory that holds, or would hold, the path's last name.
    func parent(of path: String) -> (directory: DiskDirectory, name: String)? {
        let names = Self.names(in: path)
        guard let name = names.last,
            case .directory(let directory)? = node(at: names.dropLast().joined(separator: "/"))
        else { return nil }
        return (directory, name)
    }

    /// Makes a directory in `parent`, durable at once.
    func makeDirectory(_ name: String, in parent: DiskDirectory) -> DiskDirectory {
        let directory = DiskDirectory()
        parent.current[name] = .directory(directory)
        parent.durable[name] = .directory(directory)
        return directory
    }

    func change(_ change: EntryChange) {
        switch change {
        case .link(let directory, let name, let node): directory.current[name] = node
        case .unlink(let directory, let name): directory.current[name] = nil
        case .rename(let from, let name, let to, let newName, let node):
            from.current[name] = nil
            to.current[newName] = node
        }
        pendingEntries.append(change)
    }

    /// Makes a directory's entries durable: its own changes, and of others what a rename ties to them.
    func syncEntries(of directory: DiskDirectory) {
        var touched = [directory]
        var synced: [EntryChange] = []
        var rest: [EntryChange] = []
        for change in pendingEntries.reversed() {
            if change.directories.contains(where: { one in touched.contains { $0 === one } }) {
                touched += change.directories
                synced.append(change)
            } else {
                rest.append(change)
            }
        }
        for change in synced.reversed() { change.applyToDurable() }
        pendingEntries = rest.reversed()
    }

    /// Visits all files below a directory in the order of their paths.
    private func collect(
        _ directory: DiskDirectory, path: String,
        _ entries: KeyPath<DiskDirectory, [String: DiskNode]>,
        _ visit: (String, DiskFile) -> Void
    ) {
        for (name, node) in directory[keyPath: entries].sorted(by: { $0.key < $1.key }) {
            switch node {
            case .file(let file): visit("\(path)/\(name)", file)
            case .directory(let child): collect(child, path: "\(path)/\(name)", entries, visit)
            }
        }
    }

    // MARK: Locks

    /// Nil if somebody holds it.
    func takeLock(_ path: String) -> UInt64? {
        guard locks[path] == nil else { return nil }
        lastLock += 1
        locks[path] = lastLock
        return lastLock
    }

    /// A lock of a process that has ended is somebody else's by now, or nobody's: the number tells.
    func releaseLock(_ path: String, _ number: UInt64) {
        if locks[path] == number { locks[path] = nil }
    }
}

extension DiskFile.Change {
    /// The bytes of a write, all of them.
    fileprivate var size: Int {
        switch self {
        case .write(_, let bytes): bytes.count
        case .truncate: 0
        }
    }
}
