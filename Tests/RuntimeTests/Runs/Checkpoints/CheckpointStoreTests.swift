import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// One suite for every kind of checkpoint store.
@Suite struct CheckpointStoreTests {
    enum Kind: CaseIterable, Sendable {
        case memory, file, rocksDB
    }

    /// - Parameter body: gets a store, and a way to close it and open the next one on the same data.
    private func with(_ kind: Kind, _ body: (any CheckpointStore, () throws -> any CheckpointStore) throws -> Void)
        throws
    {
        let directory = temporaryPath()
        try PosixFileSystem().createDirectory(directory)
        defer { removeTree(directory) }
        let make: () throws -> any CheckpointStore = {
            switch kind {
            case .memory: MemoryCheckpointStore()
            case .file: try MemoryCheckpointStore(directory: directory, files: PosixFileSystem())
            case .rocksDB: try RocksDBCheckpointStore(directory: directory)
            }
        }
        var open = try make()
        defer { open.close() }
        try body(open) {
            open.close()
            open = try make()
            return open
        }
    }

    private func key(_ name: String, workflow: String = "order", run: UInt64 = 1, group: UInt64 = 2) -> CheckpointKey {
        CheckpointKey(
            run: CheckpointRun(
                group: GroupID(group), run: RunKey("default", workflow), runID: RunID(high: 7, low: run)),
            name: ByteText(name))
    }

    private func record(_ sequence: UInt64, _ text: String = "v") -> CheckpointRecord {
        CheckpointRecord(sequence: sequence, value: Array("\(text)\(sequence)".utf8), recordedAt: Int64(sequence) * 10)
    }

    private func all(_ store: any CheckpointStore, _ key: CheckpointKey) throws -> [CheckpointRecord] {
        try store.history(of: key, from: 0, limit: .max, bytesMax: .max)
    }

    @Test("append, latest, history: records come back in their order, page by page", arguments: Kind.allCases)
    func appends(_ kind: Kind) throws {
        try with(kind) { store, _ in
            #expect(try store.latest(of: key("a")) == nil)
            #expect(try all(store, key("a")).isEmpty)
            for sequence: UInt64 in 0..<300 { try store.append(record(sequence), to: key("a")) }
            #expect(try all(store, key("a")) == (0..<300).map { record($0) })
            #expect(try store.latest(of: key("a")) == record(299))
            #expect(
                try store.history(of: key("a"), from: 255, limit: 3, bytesMax: .max) == (255..<258).map { record($0) })
            #expect(try store.history(of: key("a"), from: 10, limit: 99, bytesMax: 1) == [record(10)])
            #expect(try store.history(of: key("a"), from: 300, limit: 1, bytesMax: .max).isEmpty)
        }
    }

    @Test("rows are kept by group, apart from the history, and removed by range", arguments: Kind.allCases)
    func rows(_ kind: Kind) throws {
        try with(kind) { store, reopen in
            let (one, other) = (GroupID(2), GroupID(3))
            let rows = (0..<600).map { StoredRow(number: $0, bytes: Array("\($0)".utf8)) }
            try store.apply([.putRows(one, rows), .putRows(other, rows), .append(key("a"), record(0))])
            try store.sync()
            try store.apply([.removeRows(one, [1..<3, 4..<599])])
            store.reclaim()
            try store.sync()
            let opened = kind == .memory ? store : try reopen()
            #expect(try rows.filter { try opened.row($0.number, of: one) == $0.bytes }.map(\.number) == [0, 3, 599])
            #expect(try rows.allSatisfy { try opened.row($0.number, of: other) == $0.bytes })
            #expect(try opened.scan(one).next(bytesMax: .max) == [.append(key("a"), record(0))])
        }
    }

    @Test("ids that contain separators, or each other, are different keys", arguments: Kind.allCases)
    func separators(_ kind: Kind) throws {
        let keys = [
            key("a"), key("a:1"), key("a:1", workflow: "order:a"), key(":a", workflow: "order"),
            key("a", workflow: "order:"),
            key("", workflow: "ordera"), key("\u{FF}\u{10FFFF}"), key("a", run: 2), key("a", group: 3), key("aa"),
        ]
        try with(kind) { store, _ in
            for (number, key) in keys.enumerated() {
                try store.apply([.append(key, record(0, "\(number)-")), .append(key, record(1, "\(number)-"))])
            }
            for (number, key) in keys.enumerated() {
                #expect(try all(store, key) == [record(0, "\(number)-"), record(1, "\(number)-")])
                #expect(try store.latest(of: key) == record(1, "\(number)-"))
            }
            try store.apply([.remove(key("a").run)])
            for key in keys where key.run != self.key("a").run { #expect(try all(store, key).count == 2) }
            for key in keys where key.run == self.key("a").run { #expect(try all(store, key).isEmpty) }
        }
    }

    @Test("prune(keepLast:) keeps the newest records, whatever their number", arguments: Kind.allCases)
    func prunes(_ kind: Kind) throws {
        try with(kind) { store, _ in
            try store.prune(key("a"), keepLast: 3)
            for name in ["a", "b"] {
                for sequence: UInt64 in 0..<10 { try store.append(record(sequence), to: key(name)) }
            }
            try store.prune(key("a"), keepLast: 20)
            #expect(try all(store, key("a")).count == 10)
            try store.prune(key("a"), keepLast: 3)
            #expect(try all(store, key("a")) == (7..<10).map { record($0) })
            try store.prune(key("a"), keepLast: 0)
            #expect(try all(store, key("a")).isEmpty)
            #expect(try all(store, key("b")).count == 10)
        }
    }

    @Test("dropped values leave their numbers and times, also if the changes are repeated", arguments: Kind.allCases)
    func drops(_ kind: Kind) throws {
        let large = String(repeating: "v", count: 100_000)
        let changes: [CheckpointChange] =
            (0..<9).map { .append(key("a"), record($0, large)) }
            + [.append(key("b"), record(0)), .dropValues(key("a"), 0..<6), .dropValues(key("a"), 6..<7)]
        try with(kind) { store, _ in
            for start in [0, 4] {
                try store.apply(Array(changes[start...]))
                let records = try all(store, key("a"))
                #expect(records.map(\.recordedAt) == (0..<9).map { $0 * 10 })
                #expect(records.filter { !$0.value.isEmpty }.map(\.sequence) == [7, 8])
                #expect(try all(store, key("b")) == [record(0)])
            }
        }
    }

    @Test("changes that are made again, from any point on, change nothing", arguments: Kind.allCases)
    func again(_ kind: Kind) throws {
        let key = key("a")
        let gone = self.key("a", run: 9)
        let changes: [CheckpointChange] =
            (0..<6).map { .append(key, record($0)) } + [.append(gone, record(0)), .prune(key, before: 4)]
            + (6..<9).map { .append(key, record($0)) } + [.remove(gone.run), .append(key, record(9))]
        for start in changes.indices {
            try with(kind) { store, _ in
                try store.apply(changes)
                try store.apply(Array(changes[start...]))
                #expect(try all(store, key) == (4..<10).map { record($0) })
                #expect(try all(store, gone).isEmpty)
            }
        }
    }

    @Test("what was synced is there after the process has gone", arguments: [Kind.file, .rocksDB])
    func survives(_ kind: Kind) throws {
        try with(kind) { store, reopen in
            for sequence: UInt64 in 0..<50 { try store.append(record(sequence), to: key("a")) }
            try store.sync()
            let next = try reopen()
            #expect(try all(next, key("a")) == (0..<50).map { record($0) })
            try next.apply([.prune(key("a"), before: 48), .append(key("a"), record(50))])
            try next.sync()
            #expect(try all(try reopen(), key("a")) == (48..<51).map { record($0) })
        }
    }

    @Test("RocksDB writes no log of checkpoints: one that had no room would end the process at its next record")
    func withoutLog() throws {
        let directory = temporaryPath()
        let files = PosixFileSystem()
        try files.createDirectory(directory)
        defer { removeTree(directory) }
        let store = try RocksDBCheckpointStore(directory: directory)
        defer { store.close() }
        let path = DataDirectory.historyDirectory(of: directory)
        func sizes(_ suffix: String) throws -> [UInt64] {
            try files.list(path).filter { $0.hasSuffix(suffix) }
                .map { try files.open("\(path)/\($0)", create: false).size }
        }
        for sequence: UInt64 in 0..<50 { try store.append(record(sequence), to: key("a")) }
        #expect(try sizes(".log").allSatisfy { $0 == 0 } && sizes(".sst").isEmpty)
        try store.sync()
        #expect(try sizes(".log").allSatisfy { $0 == 0 } && sizes(".sst").count == 1)
    }

    @Test("changes of every kind come back from their bytes")
    func coding() throws {
        let changes: [CheckpointChange] = [
            .append(key("a:b"), record(3)), .append(key(""), CheckpointRecord(sequence: 0, value: [], recordedAt: -5)),
            .prune(key("x"), before: 1 << 40), .remove(key("gone").run), .dropValues(key("x"), 2..<5),
        ]
        for change in changes { #expect(try CheckpointChange(decoding: change.encoded) == change) }
    }
}
