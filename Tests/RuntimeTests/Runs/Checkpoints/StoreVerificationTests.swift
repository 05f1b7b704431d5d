import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import RuntimeTestSupport

@Suite struct StoreVerificationTests {
    @Test("a corrupt row is found although no snapshot names it", arguments: [false, true])
    func corruptRow(isDeleted: Bool) throws {
        let (directory, files) = (temporaryPath(), PosixFileSystem())
        try files.createDirectory(directory)
        defer { removeTree(directory) }
        var random = SeededGenerator(seed: 1)
        let rows = (0..<400).map { number in
            StoredRow(number: UInt64(number), bytes: (0..<1_000).map { _ in UInt8(truncatingIfNeeded: random.next()) })
        }
        let store = try RocksDBCheckpointStore(directory: directory)
        try store.apply([.putRows(.underTest, rows)])
        try store.sync()
        if isDeleted { try store.apply([.removeRows(.underTest, [10..<390])]) }
        try store.sync()
        try store.verify()
        store.close()

        let path = DataDirectory.historyDirectory(of: directory)
        let name = try #require(try files.list(path).filter { $0.hasSuffix(".sst") }.min())
        let file = try files.open(path + "/" + name, create: false)
        try file.write(Array(repeating: 0, count: 64), at: file.size / 2)
        let damaged = try RocksDBCheckpointStore(directory: directory, isReadOnly: true)
        defer { damaged.close() }
        let error = #expect(throws: LogError.self) { try damaged.verify() }
        #expect(error?.code == .damaged)
    }
}
