import CRocksDB
import FlotillaPOSIX

/// A RocksDB database with a fixed list of column families. Calls identify a family by its index in that list.
///
/// Calls block, and can be made from any thread. `close` must be the last call.
///
/// `@unchecked Sendable`: RocksDB synchronizes itself, and the pointers here never change.
public final class RocksDatabase: @unchecked Sendable {
    /// The memory and disk limits of a database.
    public struct Options: Hashable, Sendable {
        /// The size of a column family's memtable in bytes, above which it is flushed to a file.
        public var writeBufferBytes = 16 << 20
        /// The size of the block cache, in bytes.
        public var cacheBytes = 8 << 20
        /// Bytes of the write-ahead log above which the column families that hold it back are flushed.
        public var writeAheadLogBytes: UInt64 = 128 << 20
        /// Whether to recover the records before a corruption in the write-ahead log, instead of failing to open.
        ///
        /// Use it for data that is written without syncing, and that its owner can write again.
        public var keepsWhatIsBeforeDamage = false
        /// Whether files have the size of a memtable. A compaction then needs room for a few of them, not for hundreds of MiB.
        package var hasSmallFiles = false
        public init() {}
    }

    let functions: flotilla_rocksdb
    let library: RocksDBLibrary
    let database: OpaquePointer
    let families: [OpaquePointer]
    /// Whether the last write failed: RocksDB cannot go on with its log then until it has begun another one.
    private let hasFailed = Lock(false)

    /// Opens a database, and creates it and its column families if need be.
    /// - Parameters:
    ///   - isReadOnly: changes nothing on disk, and fails if there is no database.
    public init(
        path: String, columnFamilies: [String], options: Options = Options(), isReadOnly: Bool = false
    ) throws(RocksDBError) {
        library = try RocksDBLibrary.load()
        if !isReadOnly { try Self.checkRoom(at: path) }
        functions = library.functions.pointee
        let settings = OptionSettings(options, functions)
        defer { settings.destroy() }
        // RocksDB insists on this one, which holds nothing here.
        let names = ["default"] + columnFamilies
        let copies = names.map { strdup($0)! }
        defer { for copy in copies { free(copy) } }
        var handles = [OpaquePointer?](repeating: nil, count: names.count)
        let opened = try library.call { [functions] error in
            let texts: [UnsafePointer<CChar>?] = copies.map { UnsafePointer($0) }
            let all = [OpaquePointer?](repeating: settings.options, count: names.count)
            let count = Int32(names.count)
            return isReadOnly
                ? functions.open_for_read_only_column_families(
                    settings.options, path, count, texts, all, &handles, 0, error)
                : functions.open_column_families(
                    settings.options, path, count, texts, all, &handles, error)
        }
        guard let opened else { preconditionFailure("RocksDB opened nothing and said nothing") }
        if !isReadOnly { Embedding.skipDestructorsInForks() }
        (database, self.path) = (opened, path)
        families = handles.compactMap(\.self)
        precondition(families.count == names.count, "RocksDB opened \(families.count) of \(names)")
    }

    /// Closes the database.
    ///
    /// A database whose last write failed is left open, and only another process can reopen it. Closing it would abort
    /// the process in RocksDB builds with assertions, such as Debian's (RocksDB pull request 12448).
    public func close() {
        guard !hasFailed.withLock({ $0 }) else { return }
        for family in families { functions.column_family_handle_destroy(family) }
        functions.close(database)
    }

    private let path: String

    /// The room that opening a database takes, its report included.
    private static let openingBytes: UInt64 = 1 << 20

    /// - Throws: `diskFull` where it could not be opened; see `OptionSettings.reportLevel`.
    private static func checkRoom(at path: String) throws(RocksDBError) {
        guard let left = room(at: path)?.left, left < openingBytes else { return }
        throw RocksDBError(.diskFull, "No space left on device: \(left >> 10) KiB are too few to open \(path)")
    }

    private static func room(at path: String) -> DiskRoom? {
        let parent = String(path[..<(path.lastIndex(of: "/") ?? path.endIndex)])
        return PosixFileSystem().room(at: path) ?? PosixFileSystem().room(at: parent)
    }

    // MARK: Writing

    /// Writes `batch` atomically.
    /// - Throws: `diskFull` if you can retry. RocksDB checks for free space by itself, and resumes when there is some.
    /// - Parameter isSynced: whether the batch is durable on return. If false, it is only in memory until `flush`. Only
    ///   synced writes use the write-ahead log, because that log cannot always be resumed after a full disk, while a
    ///   flush always starts a new file.
    public func write(_ batch: borrowing RocksBatch, isSynced: Bool) throws(RocksDBError) {
        let options = functions.writeoptions_create()
        defer { functions.writeoptions_destroy(options) }
        functions.writeoptions_set_sync(options, isSynced ? 1 : 0)
        functions.writeoptions_disable_WAL(options, isSynced ? 0 : 1)
        let pointer = batch.pointer
        try writing { () throws(RocksDBError) in
            try library.call { functions.write(database, options, pointer, $0) }
        }
    }

    /// Frees the space of the files that have only keys in a range, without a compaction. Other such keys stay.
    package func removeFiles(from start: [UInt8], through last: [UInt8], in family: Int) throws(RocksDBError) {
        try library.call { error in
            start.withChars { start, startCount in
                last.withChars {
                    functions.delete_file_in_range_cf(database, families[family + 1], start, startCount, $0, $1, error)
                }
            }
        }
    }

    /// About the compressed size of a range, with its deleted entries and without the memtables.
    package func size(from start: [UInt8], before end: [UInt8], in family: Int) -> UInt64 {
        start.withChars { start, startCount in
            end.withChars { end, endCount in
                var size: UInt64 = 0
                try? library.call {
                    functions.approximate_sizes_cf(
                        database, families[family + 1], 1, [start], [startCount], [end], [endCount], &size, $0)
                }
                return size
            }
        }
    }

    /// Merges all levels into the last, which drops deleted entries. Files that nothing overlaps are not rewritten.
    package func compact(_ family: Int) {
        // The new files are written before the old ones are deleted, and the log may share the disk.
        guard Self.room(at: path)?.allows(.compaction) != false else { return }
        let options = functions.compactoptions_create()
        defer { functions.compactoptions_destroy(options) }
        // Writes would stall without the automatic compactions.
        functions.compactoptions_set_exclusive_manual_compaction(options, 0)
        functions.compact_range_cf_opt(database, families[family + 1], options, nil, 0, nil, 0)
    }

    /// Makes all calls of `compact` return early while `body` runs.
    package func withoutCompactions(_ body: () -> Void) {
        functions.disable_manual_compaction(database)
        defer { functions.enable_manual_compaction(database) }
        body()
    }

    private func writing(_ body: () throws(RocksDBError) -> Void) throws(RocksDBError) {
        do throws(RocksDBError) {
            try body()
            hasFailed.withLock { $0 = false }
        } catch {
            hasFailed.withLock { $0 = true }
            throw error
        }
    }

    /// Makes everything durable that was written.
    /// - Throws: as `write`.
    public func flush() throws(RocksDBError) {
        let options = functions.flushoptions_create()
        defer { functions.flushoptions_destroy(options) }
        try writing { () throws(RocksDBError) in
            for family in families.dropFirst() {
                try library.call { functions.flush_cf(database, options, family, $0) }
            }
        }
    }

    // MARK: Reading

    public func value(of key: [UInt8], in family: Int) throws(RocksDBError) -> [UInt8]? {
        let options = functions.readoptions_create()
        defer { functions.readoptions_destroy(options) }
        let slice = try library.call { error in
            key.withChars { functions.get_pinned_cf(database, options, families[family + 1], $0, $1, error) }
        }
        guard let slice else { return nil }
        defer { functions.pinnableslice_destroy(slice) }
        var count = 0
        let bytes = functions.pinnableslice_value(slice, &count)
        return Array(UnsafeRawBufferPointer(start: bytes, count: count))
    }

    /// Returns a cursor over the entries with keys in `start ..< end`, in ascending order.
    ///
    /// Every block that is read is verified against its checksum.
    /// - Parameter end: the exclusive upper bound, or nil for none.
    public func cursor(in family: Int, from start: [UInt8] = [], before end: [UInt8]? = nil) -> RocksCursor {
        RocksCursor(self, family, from: start, before: end)
    }

    /// Verifies the checksums of all entries, also of deleted ones, which a compaction still reads.
    package func verify(_ family: Int) throws(RocksDBError) {
        let cursor = RocksCursor(self, family, from: [], before: nil, readsDeleted: true)
        while try cursor.next() != nil {}
    }

    /// Returns the last entry whose key is in `start ..< end`.
    public func last(
        in family: Int, from start: [UInt8], before end: [UInt8]
    ) throws(RocksDBError) -> (key: [UInt8], value: [UInt8])? {
        try RocksCursor(self, family, from: start, before: end).last()
    }
}
