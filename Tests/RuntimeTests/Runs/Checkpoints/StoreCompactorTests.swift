import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite(.timeLimit(.minutes(10))) struct StoreCompactorTests {
    private func run(_ number: UInt64) -> CheckpointRun {
        CheckpointRun(group: .underTest, run: RunKey("default", "r\(number)"), runID: RunID(high: 7, low: number))
    }

    /// - Parameter body: gets a store with 400 values that compress to a third, about 28 MiB, and the size of its files.
    private func withStore(asRows: Bool, _ body: (RocksDBCheckpointStore, () throws -> UInt64) async throws -> Void)
        async throws
    {
        let (directory, files) = (temporaryPath(), PosixFileSystem())
        try files.createDirectory(directory)
        defer { removeTree(directory) }
        let store = try RocksDBCheckpointStore(directory: directory)
        defer { store.close() }
        var random = SeededGenerator(seed: 1)
        let value =
            (0..<64 << 10).map { _ in UInt8(truncatingIfNeeded: random.next()) } + Array(repeating: 0, count: 128 << 10)
        for number: UInt64 in 0..<400 {
            let key = CheckpointKey(run: run(number), name: ByteText("a"))
            try store.apply([
                asRows
                    ? .putRows(.underTest, [StoredRow(number: number, bytes: value)])
                    : .append(key, CheckpointRecord(sequence: 0, value: value, recordedAt: 0))
            ])
        }
        try store.sync()
        let path = DataDirectory.historyDirectory(of: directory)
        try await body(store) {
            try files.list(path).filter { $0.hasSuffix(".sst") }.reduce(0) { total, name in
                guard let file = try? files.open(path + "/" + name, create: false) else { return total }
                return try total + file.size
            }
        }
    }

    @Test("the space of removed runs is freed without further writes", arguments: [false, true])
    func removal(asRows: Bool) async throws {
        try await withStore(asRows: asRows) { store, size in
            let removed = (0..<400 as Range<UInt64>).filter { $0 % 4 > 0 }
            try store.apply(removed.map { asRows ? .removeRows(.underTest, [$0..<$0 + 1]) : .remove(run($0)) })
            while try size() > 9 << 20 { try await Task.sleep(for: .milliseconds(20)) }
            let rows = try (0..<400).count { try store.row($0, of: .underTest) != nil }
            #expect(try rows + store.scan(.underTest).next(bytesMax: .max).count == 100)
        }
    }

    @Test("a little waste is freed on request, also after scans have interrupted the compaction")
    func request() async throws {
        try await withStore(asRows: false) { store, size in
            try store.apply((0..<100).map { .remove(run($0 * 4)) })
            for _ in 0..<20 {
                store.reclaim()
                let scan = store.scan(.underTest)
                #expect(try scan.next(bytesMax: 1).count == 1)
                scan.end()
            }
            try store.sync()
            while try size() > 23 << 20 { try await Task.sleep(for: .milliseconds(20)) }
            #expect(try store.scan(.underTest).next(bytesMax: .max).count == 300)
        }
    }
}
