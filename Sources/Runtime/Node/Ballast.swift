import FlotillaActors
import FlotillaIO

/// A file that holds the space for a start. A compaction that was killed can leave the disk full of files that only opening the
/// run store deletes. The node works without this file, so errors are ignored. The calls block.
struct Ballast {
    private static let bytes = 2 << 20

    private let files = PosixFileSystem()
    private let directory: String

    init(of dataDirectory: String) { directory = DataDirectory.historyDirectory(of: dataDirectory) }

    private var path: String { directory + "/ballast" }

    func releaseIfNeeded() {
        if let room = files.room(at: directory), room.left < Self.bytes { try? files.remove(path) }
    }

    func refill() {
        guard let room = files.room(at: directory), room.left > 4 * Self.bytes,
            let file = try? files.open(path, create: true), (try? file.size) != UInt64(Self.bytes)
        else { return }
        try? file.write([UInt8](repeating: 0, count: Self.bytes), at: 0)
    }
}
