import FlotillaActors
import FlotillaIO

/// A file that holds the space for a start. A compaction that was killed can leave the disk full of files that only opening the
/// run store deletes. The calls block.
package struct Ballast: Sendable {
    private static let bytes = 2 << 20

    private let files = PosixFileSystem()
    private let directory: String

    package init(of dataDirectory: String) { directory = DataDirectory.historyDirectory(of: dataDirectory) }

    private var path: String { directory + "/ballast" }

    package func releaseIfNeeded() {
        if let room = files.room(at: directory), room.left < Self.bytes { try? files.remove(path) }
    }

    /// The node works without the file, and tries again after each flush, so errors are ignored.
    func refill() {
        guard let room = files.room(at: directory), room.left > 4 * Self.bytes,
            let file = try? files.open(path, create: true), (try? file.size) != UInt64(Self.bytes)
        else { return }
        // Zeros would take no space on a compressing file system.
        var random = SeededGenerator(seed: room.left)
        let noise = (0..<Self.bytes / 8).map { _ in random.next() as UInt64 }
        try? file.write(noise.withUnsafeBytes { Array($0) }, at: 0)
        try? file.sync()
    }
}
