public import FlotillaIO
import FlotillaRaft

/// Moves a stopped node's data to another directory, in a format of your choice.
///
/// Only one copy is usable at any time, because two nodes on two copies would violate Raft's guarantees. The new data
/// is first written to a temporary location and verified. The old directory is then permanently marked as moved.
/// Finally, the new directory is renamed into place. If the target already exists, such as a volume's mount point, the
/// files are moved into it one by one. If the process is interrupted, run the migration again to finish it.
public struct StorageMigration {
    /// What was moved.
    public struct Result: Hashable, Sendable {
        public var groups = 0
        public var entries = 0
        public var snapshots = 0
    }

    private static let batchBytes = 4 << 20
    private static let asideSuffix = ".migrating"
    /// The same within a folder that was there before.
    private static let asideName = "migrating"
    /// What a fresh volume holds.
    static let volumeNames: Set<String> = ["lost+found"]

    private let source: String
    private let target: String
    private let format: StorageFormat
    private let files: any FileSystem

    public init(from source: String, to target: String, format: StorageFormat, files: any FileSystem) {
        self.source = source
        self.target = target
        self.format = format
        self.files = files
    }

    /// Where the copy is written: on the volume that it is for.
    private var aside: String { files.exists(target) ? "\(target)/\(Self.asideName)" : target + Self.asideSuffix }

    /// Runs the migration. This call blocks.
    /// - Throws: `missing`, `inUse`, `moved`, `notEmpty`, `recovering`, and any error from opening the data.
    public func run() throws(LogError) -> Result {
        let sourceFormat = try DataDirectory.existingFormat(of: source, files: files)
        if let result = try finishEarlierRun() { return result }
        try checkEmpty(
            target + Self.asideSuffix, "an earlier migration did not finish: delete it, then try again")
        try checkEmpty(
            "\(target)/\(Self.asideName)", "an earlier migration did not finish: delete it, then try again")
        try checkEmpty(target, "choose another directory, or empty this one")
        let store = sourceFormat.store(in: source, files: files)
        let recovered = try store.open()
        do throws(LogError) {
            let result = try copy(recovered, of: store)
            try io { () throws(FileError) in
                try SealedFile.moved.write(
                    Array(target.utf8), to: DataDirectory.movedName, in: source, files: files)
            }
            try publish()
            try store.close()
            return result
        } catch {
            try? store.close()
            throw error
        }
    }

    /// The process ended between the mark and the new name.
    private func finishEarlierRun() throws(LogError) -> Result? {
        guard let place = try DataDirectory.movedTo(source, files: files) else { return nil }
        guard files.exists(place + Self.asideSuffix) || files.exists("\(place)/\(Self.asideName)") else {
            throw LogError(
                .moved, "the data of \(source) was already moved to \(place): use that directory, and delete this one")
        }
        guard place == target else {
            throw LogError(
                .moved, "a migration of \(source) to \(place) is unfinished: finish it first, with --to \(place)")
        }
        let lock = try DataDirectory.lockExisting(source, files: files)
        defer { lock.unlock() }
        // In a folder that was there before, a part may have its place already: only the whole can be verified.
        let isWhole = !files.exists(target)
        if isWhole {
            let result = Result(try StorageVerification.run(on: aside, files: files))
            try publish()
            return result
        }
        try publish()
        return Result(try StorageVerification.run(on: target, files: files))
    }

    private func publish() throws(LogError) {
        let aside = aside
        try io { () throws(FileError) in
            guard aside.hasPrefix(target + "/") else {
                try files.rename(aside, to: target)
                return try files.syncDirectory(parent(of: target))
            }
            // A folder is a node's data from the moment on at which it has the log.
            for name in try files.list(aside).sorted(by: { !DataDirectory.isMark($0) && DataDirectory.isMark($1) }) {
                try files.rename("\(aside)/\(name)", to: "\(target)/\(name)")
                try files.syncDirectory(target)
            }
            try files.remove(aside)
            try files.syncDirectory(target)
        }
    }

    private func parent(of path: String) -> String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    private func checkEmpty(_ directory: String, _ advice: String) throws(LogError) {
        guard files.exists(directory) else { return }
        let names = try io { () throws(FileError) in try files.list(directory) }.filter {
            !Self.volumeNames.contains($0)
        }
        guard names.isEmpty else { throw LogError(.notEmpty, "\(directory) is not empty: \(advice)") }
    }

    // MARK: Copying

    private func copy(_ recovered: RecoveredLog, of store: any LogStore) throws(LogError) -> Result {
        guard let identity = recovered.identity else {
            throw LogError(.missing, "\(source) belongs to no node yet: there is nothing to migrate")
        }
        if let group = recovered.groups.first(where: { $0.recoveringUntil != nil }) {
            throw LogError(
                .recovering,
                "\(group.replica.group) in \(source) is recovering from a damaged end of its log: start the node, let "
                    + "it catch up with its leader, stop it, then migrate")
        }
        // Peers remember the highest boot that they saw: the count goes on.
        let copy = format.store(in: aside, files: files, firstBoot: recovered.bootCounter)
        _ = try copy.open()
        do throws(LogError) {
            try copy.persistIdentity(identity)
            for removed in recovered.removedReplicas {
                try copy.write(.init(group: removed.group, incarnation: removed.incarnation, created: removed))
                try copy.write(.init(group: removed.group, incarnation: removed.incarnation, isRemoved: true))
            }
            for group in recovered.groups { try write(group, of: store, to: copy) }
            for group in recovered.groups { try compare(group, of: store, with: copy) }
            try copy.close()
        } catch {
            try? copy.close()
            throw error
        }
        try copySnapshots(of: recovered)
        try copyHistory()
        try copyLineage()
        return try compare(recovered)
    }

    /// Those that the log names, as they are.
    private func copySnapshots(of recovered: RecoveredLog) throws(LogError) {
        let (from, to) = (DataDirectory.snapshotDirectory(of: source), DataDirectory.snapshotDirectory(of: aside))
        try io { () throws(FileError) in
            try files.createDirectory(to)
            for group in recovered.groups {
                guard let snapshot = group.snapshot else { continue }
                let name = SnapshotID(group.replica, snapshot).fileName
                try files.writeWhole(try files.readWhole("\(from)/\(name)"), to: name, in: to)
            }
        }
    }

    private func copyLineage() throws(LogError) {
        let path = "\(source)/\(LineageFile.name)"
        guard files.exists(path) else { return }
        try io { () throws(FileError) in
            try files.writeWhole(try files.readWhole(path), to: LineageFile.name, in: aside)
        }
    }

    /// The files of the history of checkpoints, as they are.
    private func copyHistory() throws(LogError) {
        let (from, to) = (DataDirectory.historyDirectory(of: source), DataDirectory.historyDirectory(of: aside))
        try io { () throws(FileError) in
            guard files.exists(from) else { return }
            try files.createDirectory(to)
            for name in try files.list(from) where name != "LOCK" {
                try files.writeWhole(try files.readWhole("\(from)/\(name)"), to: name, in: to)
            }
        }
    }

    private func write(
        _ group: RecoveredLog.Group, of store: any LogStore, to copy: any LogStore
    ) throws(LogError) {
        let (id, incarnation) = (group.replica.group, group.replica.incarnation)
        try copy.write(.init(group: id, incarnation: incarnation, created: group.replica))
        // What the snapshot covers comes as entries first, and is then compacted as it was.
        let base = group.outline.base
        if base.index > .zero, let snapshot = group.snapshot {
            let start = SnapshotMetadata(index: base.index, term: base.term, configuration: snapshot.configuration)
            try copy.write(.init(group: id, incarnation: incarnation, snapshot: start))
        }
        try eachPage(of: group, in: store) { page throws(LogError) in
            try copy.write(.init(group: id, incarnation: incarnation, entries: page))
        }
        try copy.write(
            .init(
                group: id, incarnation: incarnation, hardState: group.hardState, snapshot: group.snapshot,
                keptFrom: base.index.next))
    }

    private func eachPage(
        of group: RecoveredLog.Group, in store: any LogStore, _ body: ([Entry]) throws(LogError) -> Void
    ) throws(LogError) {
        var next = group.outline.base.index.next
        while next <= group.outline.last {
            let page = try store.read(
                group.replica.group, incarnation: group.replica.incarnation, from: next, bytesMax: Self.batchBytes)
            guard let last = page.last else {
                throw LogError(.damaged, "entry \(next) of \(group.replica.key) in \(source) cannot be read any more")
            }
            try body(page)
            next = last.index.next
        }
    }

    /// Reads the entries of both: nothing is given up before it is known to be in the other place.
    private func compare(
        _ group: RecoveredLog.Group, of store: any LogStore, with copy: any LogStore
    ) throws(LogError) {
        try eachPage(of: group, in: store) { page throws(LogError) in
            var rest = page[...]
            while let first = rest.first {
                let written = try copy.read(
                    group.replica.group, incarnation: group.replica.incarnation, from: first.index,
                    bytesMax: Self.batchBytes
                ).prefix(rest.count)
                guard !written.isEmpty, rest.starts(with: written) else { throw differs }
                rest = rest.dropFirst(written.count)
            }
        }
    }

    private var differs: LogError {
        LogError(
            .damaged,
            "the copy in \(aside) does not match \(source), so the disk may be faulty; \(source) is unchanged")
    }

    /// Opens the copy as a start would, and checks all of it.
    private func compare(_ recovered: RecoveredLog) throws(LogError) -> Result {
        let report = try StorageVerification.run(on: aside, files: files)
        if let problem = report.problems.first { throw problem }
        let isEqual =
            report.identity == recovered.identity && report.removedReplicas == recovered.removedReplicas
            && report.groups.elementsEqual(recovered.groups) { copy, original in
                copy.replica == original.replica && copy.hardState == original.hardState
                    && copy.snapshot == original.snapshot && copy.outline == original.outline
            }
        guard isEqual else { throw differs }
        return Result(report)
    }

    private func io<R>(_ body: () throws(FileError) -> R) throws(LogError) -> R {
        do { return try body() } catch { throw .io(error) }
    }
}

extension StorageMigration.Result {
    fileprivate init(_ report: StorageReport) {
        self.init(groups: report.groups.count, entries: report.entries, snapshots: report.snapshots)
    }
}

extension LogStore {
    fileprivate func write(_ write: LogBatch.Write) throws(LogError) {
        var batch = LogBatch()
        batch.writes = [write]
        try self.write(batch)
    }
}
