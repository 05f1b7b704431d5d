import CRocksDB

/// How a database is opened.
struct OptionSettings {
    /// An unfinished record may end a log; every other damage is an error. What RocksDB does by itself, to go on with
    /// what stands before the damage, would lose acknowledged writes in silence.
    private static let toleratesTornTailOnly: Int32 = 0
    /// RocksDB's point-in-time recovery.
    private static let keepsWhatIsBeforeDamage: Int32 = 2
    /// RocksDB's report of what it does, of each time that it was opened.
    private static let reports = 2
    /// Only what it is opened with. More would end the process on a full disk: versions with assertions, such as Debian's, do
    /// not survive a second line that has no room (RocksDB's pull request 12448).
    private static let reportLevel: Int32 = 4
    private static let openFiles: Int32 = 256

    let options: OpaquePointer
    private let table: OpaquePointer
    private let cache: OpaquePointer
    private let functions: flotilla_rocksdb

    /// RocksDB ends the process where it has no memory, so what it makes is always there.
    init(_ wanted: RocksDatabase.Options, _ functions: flotilla_rocksdb) {
        self.functions = functions
        cache = functions.cache_create_lru(wanted.cacheBytes)!
        table = functions.block_based_options_create()!
        functions.block_based_options_set_block_cache(table, cache)
        // A large value gets a block of its own, so a read of its neighbour neither pays for it nor fails at its damage.
        functions.block_based_options_set_block_size_deviation(table, 99)
        options = functions.options_create()!
        functions.options_set_block_based_table_factory(options, table)
        functions.options_set_create_if_missing(options, 1)
        functions.options_set_create_missing_column_families(options, 1)
        functions.options_set_paranoid_checks(options, 1)
        functions.options_set_wal_recovery_mode(
            options, wanted.keepsWhatIsBeforeDamage ? Self.keepsWhatIsBeforeDamage : Self.toleratesTornTailOnly)
        functions.options_set_write_buffer_size(options, wanted.writeBufferBytes)
        functions.options_set_max_total_wal_size(options, wanted.writeAheadLogBytes)
        functions.options_set_max_open_files(options, Self.openFiles)
        functions.options_set_keep_log_file_num(options, Self.reports)
        functions.options_set_info_log_level(options, Self.reportLevel)
        guard wanted.hasSmallFiles else { return }
        let fileBytes = UInt64(wanted.writeBufferBytes)
        functions.options_set_target_file_size_base(options, fileBytes)
        functions.options_set_max_bytes_for_level_base(options, 4 * fileBytes)
        functions.options_set_max_compaction_bytes(options, 4 * fileBytes)
        // The manifest logs every file, up to 1 GiB by default.
        functions.options_set_max_manifest_file_size(options, fileBytes < 4 << 20 ? wanted.writeBufferBytes : 64 << 20)
        // The default of 4 MiB would take the space that a start on a full disk has.
        functions.options_set_manifest_preallocation_size(options, 64 << 10)
    }

    /// An open database keeps what it needs of them.
    func destroy() {
        functions.options_destroy(options)
        functions.block_based_options_destroy(table)
        functions.cache_destroy(cache)
    }
}
