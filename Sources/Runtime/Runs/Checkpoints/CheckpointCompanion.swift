package import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// Brings a member that lags the stored runs and the history of a snapshot, as far as it does not have them.
/// Questions and answers are `CheckpointQuestion` and `CheckpointPage` in workflow.proto.
package final class CheckpointCompanion: StateCompanion {
    private struct Progress {
        /// Of which state.
        var checksum: UInt32
        var needs: [HistoryNeed]
    }

    /// An answer takes so many bytes of values and as many of keys, or one record.
    private static let answerBytesMax = 1 << 20

    private let group: GroupID
    private let journal: CheckpointJournal
    /// What is being asked for. Forgotten by a restart, and found again.
    private let progress = Lock<Progress?>(nil)
    private let fetch = Lock(RowFetch())
    private let pins: RowPins

    init(group: GroupID, journal: CheckpointJournal, pins: RowPins = RowPins()) {
        self.pins = pins
        self.group = group
        self.journal = journal
    }

    // MARK: Asking

    package var membersToSkip: Int { progress.withLock { $0?.needs.first?.membersToSkip ?? 0 } }

    package func question(for state: [UInt8], formatVersion: UInt32) throws(LogError) -> [UInt8]? {
        let checksum = CRC32C.checksum(state)
        var needs: [HistoryNeed]
        if let known = progress.withLock({ $0 }), known.checksum == checksum {
            needs = known.needs
        } else {
            needs = try self.needs(for: state, formatVersion: formatVersion)
        }
        var rows = fetch.withLock { $0 }
        // After a round that found all rows, the question is empty. It frees the worker, and tells the source to keep its rows.
        var hasRead = false
        while needs.isEmpty, !rows.isAsking, !rows.isFinished, !hasRead {
            hasRead = try rows.advance(journal.rows(of: group)) { key, run throws(LogError) in
                needs += try self.needs(of: [(key, run)])
            }
        }
        progress.withLock { [needs] in $0 = Progress(checksum: checksum, needs: needs) }
        fetch.withLock { [rows] in $0 = rows }
        guard !needs.isEmpty || !rows.isFinished else {
            try journal.sync()
            progress.withLock { $0 = nil }
            fetch.withLock { $0 = RowFetch() }
            return nil
        }
        var writer = ProtobufWriter()
        if rows.isAsking { rows.writeQuestion(to: &writer) }
        for need in needs.asked {
            writer.message(1) { writer in
                need.key.write(to: &writer)
                writer.varint(6, need.from)
                writer.varint(7, need.count)
            }
        }
        return writer.bytes
    }

    private func needs(for bytes: [UInt8], formatVersion: UInt32) throws(LogError) -> [HistoryNeed] {
        let (state, manifest): (WorkflowState, RowManifest)
        do {
            (state, manifest) = try WorkflowSnapshot.residentState(from: bytes, formatVersion: formatVersion)
        } catch {
            throw LogError(.unknownVersion, "a snapshot that was fetched cannot be read: \(error)")
        }
        progress.withLock { $0 = nil }
        fetch.withLock { $0.begin(manifest, completeBefore: pins.completeBefore) }
        try journal.removeFetchedRows(outside: manifest, of: group, sparing: pins)
        return try needs(of: state.recordedRuns)
    }

    private func needs(of runs: [(key: RunKey, run: Run)]) throws(LogError) -> [HistoryNeed] {
        try journal.withStore { store throws(LogError) in
            var needs: [HistoryNeed] = []
            for (key, run) in runs {
                let owner = run.checkpointRun(key, in: group)
                for series in run.historySeries {
                    let key = CheckpointKey(run: owner, name: series.name)
                    // Records come in their order, here as there, so the last one tells what is missing.
                    let from = try store.latest(of: key).map { $0.sequence + 1 } ?? 0
                    if from > 0, let dropped = run.checkpoints[series.name]?.dropped, dropped > 0 {
                        try store.apply([.dropValues(key, 0..<min(from, dropped))])
                    }
                    if from < series.end {
                        needs.append(
                            HistoryNeed(key: key, from: from, count: series.end, series: series))
                    }
                }
            }
            return needs
        }
    }

    package func take(_ answer: [UInt8]) throws(LogError) {
        var records: [CheckpointChange] = []
        var finished: UInt64 = 0
        var rows = fetch.withLock { $0 }
        do throws(WireError) {
            var reader = ProtobufReader(answer)
            while let field = try reader.next() {
                switch field {
                case 1:
                    var inner = try reader.message()
                    records.append(try CheckpointChange(from: &inner))
                case 2: finished = try reader.varint()
                case 3:
                    var inner = try reader.message()
                    if let row = try rows.take(from: &inner) { records.append(.putRows(group, [row])) }
                default: throw reader.unknownField(in: "an answer about checkpoints")
                }
            }
        } catch {
            if error.code == .invalidValue {
                fetch.withLock { $0.restartRow() }
                throw LogError(.missing, "\(error)")
            }
            throw LogError(.damaged, "an answer about checkpoints cannot be decoded (\(error))")
        }
        let asked = progress.withLock { Array($0?.needs.asked ?? []) }
        let left = asked.left(after: &records, finished: Int(clamping: finished))
        try journal.withStore { [records] store throws(LogError) in try store.apply(records) }
        fetch.withLock { [rows] in $0 = rows }
        // The needs for the next member go last, so that they share questions.
        let round = asked.first?.shortAnswers
        progress.withLock { progress in
            progress?.needs.replaceSubrange(asked.indices, with: left.filter { $0.shortAnswers == round })
            progress?.needs += left.filter { $0.shortAnswers != round }
        }
    }

    // MARK: Answering

    /// The keys in the order of the question. A key whose run has gone since, or whose first records were pruned, is
    /// finished with what there is.
    package func answer(to question: [UInt8]) throws(LogError) -> [UInt8] {
        let (needs, rows, offset): ([HistoryNeed], [UInt64], Int)
        do {
            (needs, rows, offset) = try Self.needs(in: question)
        } catch {
            throw LogError(.damaged, "a question about checkpoints cannot be decoded (\(error))")
        }
        guard rows.isEmpty else { return try RowFetch.answer(rows, from: offset, journal.rows(of: group)) }
        return try journal.withStore { store throws(LogError) in
            var writer = ProtobufWriter()
            var finished: UInt64 = 0
            for need in needs {
                let room = Self.answerBytesMax - writer.bytes.count
                guard room > 0 else { break }
                // Each record is sent with its key, which can be far larger than its value.
                let fitting = max(1, room / (need.key.bytes.count + 32))
                let limit = min(fitting, Int(clamping: need.count - min(need.from, need.count)))
                let records = try store.history(of: need.key, from: need.from, limit: limit, bytesMax: room)
                    .filter { $0.sequence < need.count }
                for record in records {
                    writer.bytes(1, CheckpointChange.append(need.key, record).encoded)
                }
                let next = records.last.map { $0.sequence + 1 } ?? need.from
                let rest = try store.history(of: need.key, from: next, limit: 1, bytesMax: 1)
                guard next >= need.count || rest.isEmpty || rest[0].sequence >= need.count else { break }
                finished += 1
            }
            writer.varint(2, finished)
            return writer.bytes
        }
    }

    private static func needs(in question: [UInt8]) throws(WireError) -> ([HistoryNeed], rows: [UInt64], offset: Int) {
        var (needs, rows, offset) = ([HistoryNeed](), [UInt64](), 0)
        var reader = ProtobufReader(question)
        while let field = try reader.next() {
            if field == 2 || field == 3 {
                if field == 2 { try reader.packed(into: &rows) } else { offset = Int(clamping: try reader.varint()) }
                continue
            }
            guard field == 1 else { throw reader.unknownField(in: "a question about checkpoints") }
            var inner = try reader.message()
            var parts = CheckpointKeyParts()
            var (from, count) = (UInt64(0), UInt64(0))
            while let field = try inner.next() {
                switch field {
                case 6: from = try inner.varint()
                case 7: count = try inner.varint()
                default: try parts.read(field, from: &inner)
                }
            }
            needs.append(HistoryNeed(key: try parts.key, from: from, count: count))
        }
        return (needs, rows, offset)
    }
}
