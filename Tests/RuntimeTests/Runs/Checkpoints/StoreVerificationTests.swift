import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import RuntimeTestSupport

@Suite struct StoreVerificationTests {
    /// - Parameter body: gets a store whose first file has wrong bytes in its middle.
    private func withDamage(
        sizes: [Int], deleting deleted: [Range<UInt64>] = [], _ body: (RocksDBCheckpointStore) throws -> Void
    ) throws {
        let (directory, files) = (temporaryPath(), PosixFileSystem())
        try files.createDirectory(directory)
        defer { removeTree(directory) }
        var random = SeededGenerator(seed: 1)
        let rows = sizes.enumerated().map { number, size in
            StoredRow(number: UInt64(number), bytes: (0..<size).map { _ in UInt8(truncatingIfNeeded: random.next()) })
        }
        let store = try RocksDBCheckpointStore(directory: directory)
        try store.apply([.putRows(.underTest, rows)])
        try store.sync()
        try store.apply([.removeRows(.underTest, deleted)])
        try store.sync()
        try store.verify()
        store.close()

        let path = DataDirectory.historyDirectory(of: directory)
        let name = try #require(try files.list(path).filter { $0.hasSuffix(".sst") }.min())
        let file = try files.open(path + "/" + name, create: false)
        try file.write(Array(repeating: 0, count: 64), at: file.size / 2)
        let damaged = try RocksDBCheckpointStore(directory: directory, isReadOnly: true)
        defer { damaged.close() }
        try body(damaged)
    }

    @Test("a corrupt row is found although no snapshot names it", arguments: [false, true])
    func corruptRow(isDeleted: Bool) throws {
        try withDamage(sizes: Array(repeating: 1_000, count: 400), deleting: isDeleted ? [10..<390] : []) { store in
            let error = #expect(throws: LogError.self) { try store.verify() }
            #expect(error?.code == .damaged)
        }
    }

    @Test("the neighbours of a large corrupt row can be read")
    func neighbours() throws {
        try withDamage(sizes: [100, 30_000, 100]) { store in
            let sizes = [0, 1, 2].map { (number: UInt64) in try? store.row(number, of: .underTest)?.count }
            #expect(sizes == [100, nil, 100])
        }
    }
}
