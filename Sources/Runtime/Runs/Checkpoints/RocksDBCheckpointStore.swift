package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// The history of checkpoints in RocksDB.
///
/// Writes are in memory until there are enough of them for a file, or until `sync`: what is found after a crash is a prefix of
/// what was applied, and the rest comes again from the node's log.
package final class RocksDBCheckpointStore: CheckpointStore {
    private static let family = 0

    private let database: RocksDatabase
    private let compactor: StoreCompactor
    private let ballast: Ballast?
    private let path: String
    private let scans = Lock<[HistoryScan]>([])

    /// - Parameters:
    ///   - directory: the node's.
    ///   - isReadOnly: changes nothing, and fails if there is no database.
    package init(directory: String, isReadOnly: Bool = false) throws(LogError) {
        path = DataDirectory.historyDirectory(of: directory)
        ballast = isReadOnly ? nil : Ballast(of: directory)
        ballast?.releaseIfNeeded()
        var options = RocksDatabase.Options()
        // Of a store of 0.1.0, which had a write-ahead log.
        options.keepsWhatIsBeforeDamage = !isReadOnly
        options.writeBufferBytes = Int(PosixFileSystem().room(at: directory)?.storeFileBytes ?? 4 << 20)
        options.cacheBytes = 4 << 20
        options.hasSmallFiles = true
        do throws(RocksDBError) {
            database = try RocksDatabase(
                path: path, columnFamilies: ["checkpoints"], options: options, isReadOnly: isReadOnly)
        } catch {
            throw LogError(checkpoints: path, error)
        }
        compactor = StoreCompactor(database, family: Self.family)
        ballast?.refill()
    }

    package func reclaim() {
        compactor.request()
        resumeCompactor()
    }

    /// A scan keeps the old files, so a compaction under it could double the store.
    private func resumeCompactor() {
        if scans.withLock({ $0.allSatisfy(\.hasEnded) }) { compactor.resume() }
    }

    package func apply(_ changes: [CheckpointChange]) throws(LogError) {
        let batch = RocksBatch(for: database)
        var (emptied, deleted) = ([StoreCompactor.KeyRange](), [StoreCompactor.KeyRange]())
        var dropped: [CheckpointRun: [ByteText: Range<UInt64>]] = [:]
        for change in changes {
            switch change {
            case .append(let key, let record):
                batch.put(record.encoded, for: key.bytes(sequence: record.sequence), in: Self.family)
            case .prune(let key, let sequence):
                batch.remove(
                    from: key.bytes(sequence: 0), before: key.bytes(sequence: sequence), in: Self.family)
            case .dropValues(let key, let range):
                let known = dropped[key.run]?[key.name] ?? range
                dropped[key.run, default: [:]][key.name] =
                    min(known.lowerBound, range.lowerBound)..<max(known.upperBound, range.upperBound)
            case .remove(let run):
                dropped[run] = nil
                batch.remove(from: run.bytes, before: run.bytes.prefixEnd, in: Self.family)
                // RocksDB 7 ends a file only at a point key. Range tombstones alone would make one compaction of a whole level.
                batch.remove(run.bytes, in: Self.family)
                deleted.append((run.bytes, run.bytes.prefixEnd))
            case .putRows(let group, let rows):
                for row in rows { batch.put(row.bytes, for: group.key(ofRow: row.number), in: Self.family) }
            case .removeRows(let group, let ranges):
                for range in ranges {
                    let (start, end) = (group.key(ofRow: range.lowerBound), group.key(ofRow: range.upperBound))
                    // Many range tombstones slow every read down.
                    guard range.upperBound - range.lowerBound > SegmentSlots.capacity else {
                        for number in range { batch.remove(group.key(ofRow: number), in: Self.family) }
                        deleted.append((start, end))
                        continue
                    }
                    batch.remove(from: start, before: end, in: Self.family)
                    batch.remove(start, in: Self.family)
                    emptied.append((start, group.key(ofRow: range.upperBound - 1)))
                }
            }
        }
        do throws(RocksDBError) {
            // Before the write, which may bring new rows into such a range.
            for (start, last) in emptied { try database.removeFiles(from: start, through: last, in: Self.family) }
            // The two differ too much in size for one sample.
            let waste = compactor.size(of: emptied) + compactor.size(of: deleted)
            try database.write(batch, isSynced: false)
            compactor.noteDeleted(waste)
        } catch {
            throw LogError(checkpoints: path, error)
        }
        resumeCompactor()
        for (run, series) in dropped {
            for (name, range) in series { try dropValues(range, of: CheckpointKey(run: run, name: name)) }
        }
    }

    /// A record that cannot be read stays as it is, and its next reader reports it.
    private func dropValues(_ range: Range<UInt64>, of key: CheckpointKey) throws(LogError) {
        var rest = range
        while !rest.isEmpty {
            let limit = Int(clamping: rest.upperBound - rest.lowerBound)
            let page = (try? history(of: key, from: rest.lowerBound, limit: limit, bytesMax: 256 << 10)) ?? []
            let records = page.filter { rest.contains($0.sequence) }
            guard let last = records.last else { return }
            try apply(
                records.filter { !$0.value.isEmpty }.map {
                    .append(key, CheckpointRecord(sequence: $0.sequence, value: [], recordedAt: $0.recordedAt))
                })
            rest = last.sequence + 1..<rest.upperBound
        }
    }

    package func latest(of key: CheckpointKey) throws(LogError) -> CheckpointRecord? {
        let start = key.bytes(sequence: 0)
        let found: (key: [UInt8], value: [UInt8])?
        do throws(RocksDBError) {
            found = try database.last(in: Self.family, from: start, before: key.bytes.prefixEnd)
        } catch {
            throw LogError(checkpoints: path, error)
        }
        guard let found else { return nil }
        return try record(found.key, found.value)
    }

    package func history(
        of key: CheckpointKey, from start: UInt64, limit: Int, bytesMax: Int
    ) throws(LogError) -> [CheckpointRecord] {
        var records: [CheckpointRecord] = []
        var bytes = 0
        let cursor = database.cursor(
            in: Self.family, from: key.bytes(sequence: start), before: key.bytes.prefixEnd)
        while records.count < limit, bytes < bytesMax {
            let found: (key: [UInt8], value: [UInt8])?
            do throws(RocksDBError) {
                found = try cursor.next()
            } catch {
                throw LogError(checkpoints: path, error)
            }
            guard let found else { break }
            bytes += found.value.count
            records.append(try record(found.key, found.value))
        }
        return records
    }

    package func row(_ number: UInt64, of group: GroupID) throws(LogError) -> [UInt8]? {
        do throws(RocksDBError) {
            return try database.value(of: group.key(ofRow: number), in: Self.family)
        } catch {
            throw LogError(checkpoints: path, error)
        }
    }

    package func sync() throws(LogError) {
        resumeCompactor()
        do throws(RocksDBError) {
            try database.flush()
        } catch {
            throw LogError(checkpoints: path, error)
        }
        ballast?.refill()
    }

    package func scan(_ group: GroupID) -> HistoryScan {
        compactor.pause()
        let cursor = database.cursor(in: Self.family, from: group.historyPrefix, before: group.historyPrefix.prefixEnd)
        let scan = HistoryScan { [unowned self] () throws(LogError) in
            let found: (key: [UInt8], value: [UInt8])?
            do throws(RocksDBError) {
                found = try cursor.next()
            } catch {
                throw LogError(checkpoints: path, error)
            }
            guard let found else { return nil }
            guard let (key, _) = CheckpointKey.decode(found.key) else {
                throw .damagedCheckpoints(path, "a key cannot be decoded")
            }
            return .append(key, try record(found.key, found.value))
        }
        scans.withLock { $0 = $0.filter { !$0.hasEnded } + [scan] }
        return scan
    }

    package func close() {
        for scan in scans.withLock({ $0 }) { scan.end() }
        compactor.pause()
        database.close()
    }

    /// Reads all history, in the order of the keys.
    /// - Parameter body: gets a key of the database and its value.
    /// - Throws: `damaged`, `ioFailed`; what is behind the place cannot be read.
    package func visit(_ body: ([UInt8], [UInt8]) -> Void) throws(LogError) {
        let cursor = database.cursor(in: Self.family, before: [GroupID.rowPrefix])
        do throws(RocksDBError) {
            while let (key, value) = try cursor.next() { body(key, value) }
        } catch {
            throw LogError(checkpoints: path, error)
        }
    }

    /// Reads the rows and the deleted entries too.
    func verify() throws(LogError) {
        do throws(RocksDBError) {
            try database.verify(Self.family)
        } catch {
            throw LogError(checkpoints: path, error)
        }
    }

    private func record(_ key: [UInt8], _ value: [UInt8]) throws(LogError) -> CheckpointRecord {
        let sequence = key.suffix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
        do {
            return try CheckpointRecord(sequence: sequence, decoding: value)
        } catch {
            throw .damagedCheckpoints(path, "record \(sequence) cannot be decoded (\(error))")
        }
    }
}

extension LogError {
    package init(checkpoints path: String, _ error: RocksDBError) {
        switch error.code {
        case .damaged: self = .damagedCheckpoints(path, error.message)
        case .diskFull: self.init(.diskFull, "\(path): \(error.message): free space on that disk")
        case .ioFailed, .noLibrary: self.init(.ioFailed, "\(path): \(error.message)")
        }
    }

    package static func damagedCheckpoints(_ path: String, _ what: String) -> LogError {
        LogError(
            .damaged,
            "\(path) is damaged: \(what). Remove this node from the fleet, empty its data directory, and add it again, "
                + "one node at a time. If no other node has the data, keep the directory, and restore a backup"
        )
    }
}
