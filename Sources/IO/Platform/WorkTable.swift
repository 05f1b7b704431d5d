import CLibuv
import Glibc
import Synchronization

/// Says what a process is at work on, in a file: who starts after a process that was killed finds it there, although nothing
/// could be noted any more.
///
/// Where the file system always has room for a change, the table is the file, mapped into memory. Elsewhere such a change could
/// end the process, by a signal, so that each is written instead.
package final class WorkTable: Sendable {
    /// Bytes of a name at most.
    package static let nameBytesMax = 56
    /// Work beyond so many at a time is not noted.
    private static let slotCount = 16_384
    private static let slotBytes = 64
    private static let headerBytes = 64
    private static let totalBytes = headerBytes + slotCount * slotBytes

    /// A piece of work, for as long as it is known here.
    package final class Slot: Sendable {
        private let table: WorkTable
        private let offset: Int

        fileprivate init(_ table: WorkTable, offset: Int) {
            self.table = table
            self.offset = offset
        }

        deinit { table.giveBack(offset) }

        /// It is at work until `leave` was called as often.
        package func enter() {
            if table.count(at: offset).pointee.add(1, ordering: .relaxed).oldValue == 0 { table.write(offset) }
        }
        package func leave() {
            if table.count(at: offset).pointee.subtract(1, ordering: .relaxed).newValue == 0 { table.write(offset) }
        }
    }

    private struct Space {
        /// Behind the last slot that was ever used.
        var end = headerBytes
        var free: [Int] = []
    }

    /// `nonisolated(unsafe)`: a slot has one owner, which writes its name; what changes afterwards is atomic.
    private nonisolated(unsafe) let memory: UnsafeMutableRawPointer
    /// The file that changes are written to; nil where it is the memory.
    private let file: Lock<CInt>?
    private let space = Lock(Space())

    /// Begins a table in a file.
    /// - Parameter isMapped: nil for what the file system allows.
    /// - Returns: also what was at work when the process ended that wrote the file before.
    package static func renew(_ path: String, isMapped: Bool? = nil) -> (former: [[UInt8]], table: WorkTable?) {
        var former: [[UInt8]] = []
        if let file = try? PosixFileSystem().open(path, create: false),
            let bytes = try? file.read(at: 0, count: totalBytes)
        {
            former = names(in: bytes)
        }
        return (former, WorkTable(path, isMapped: isMapped ?? keepsRoom(path)))
    }

    /// In memory alone, for simulated processes.
    package convenience init?() { self.init(MAP_PRIVATE | MAP_ANONYMOUS, -1) }

    /// - Returns: nil where the file cannot be made.
    private convenience init?(_ path: String, isMapped: Bool) {
        let descriptor = open(path, O_CREAT | O_TRUNC | O_RDWR | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { return nil }
        let size = off_t(Self.totalBytes)
        guard (isMapped ? posix_fallocate(descriptor, 0, size) : ftruncate(descriptor, size)) == 0 else {
            Glibc.close(descriptor)
            unlink(path)
            return nil
        }
        guard isMapped else {
            self.init(MAP_PRIVATE | MAP_ANONYMOUS, -1, writingTo: descriptor)
            return
        }
        defer { Glibc.close(descriptor) }
        self.init(MAP_SHARED, descriptor)
    }

    /// Whether the file system changes a file's bytes where they are, so that it needs no room for that: ext4 and tmpfs, by their
    /// numbers in linux/magic.h. XFS may share them with a copy, and an overlay may lie on any other.
    private static func keepsRoom(_ path: String) -> Bool {
        let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
        var request = uv_fs_t()
        defer { uv_fs_req_cleanup(&request) }
        guard uv_fs_statfs(nil, &request, directory, nil) == 0, let found = request.ptr else { return false }
        return [0xEF53, 0x0102_1994].contains(found.assumingMemoryBound(to: uv_statfs_t.self).pointee.f_type)
    }

    private init?(_ flags: CInt, _ descriptor: CInt, writingTo file: CInt? = nil) {
        guard let memory = mmap(nil, Self.totalBytes, PROT_READ | PROT_WRITE, flags, descriptor, 0),
            memory != MAP_FAILED
        else {
            if let file { Glibc.close(file) }
            return nil
        }
        self.memory = memory
        self.file = file.map { Lock($0) }
        memory.storeBytes(of: Self.machineStart, as: UInt64.self)
        write(0)
    }

    deinit {
        munmap(memory, Self.totalBytes)
        file?.withLock { _ = Glibc.close($0) }
    }

    /// Writes the place at `offset` as it is, where the file is not the memory. What finds no room there is not told.
    private func write(_ offset: Int) {
        file?.withLock { _ = pwrite($0, memory + offset, Self.slotBytes, off_t(offset)) }
    }

    /// - Returns: nil where the table is full.
    package func slot(for name: [UInt8]) -> Slot? {
        precondition(name.count <= Self.nameBytesMax, "a name of \(name.count) bytes")
        let offset = space.withLock { space -> Int? in
            if let offset = space.free.popLast() { return offset }
            guard space.end < Self.totalBytes else { return nil }
            defer { space.end += Self.slotBytes }
            return space.end
        }
        guard let offset else { return nil }
        memory.storeBytes(of: UInt32(name.count), toByteOffset: offset + 4, as: UInt32.self)
        name.withUnsafeBytes { (memory + offset + 8).copyMemory(from: $0.baseAddress!, byteCount: name.count) }
        return Slot(self, offset: offset)
    }

    /// Closing keeps work that is under way from being taken for the reason of an end that was asked for.
    package func close() {
        memory.storeBytes(of: 0, as: UInt64.self)
        write(0)
    }

    /// The work that is under way now.
    package var names: [[UInt8]] {
        let end = space.withLock { $0.end }
        return Self.names(in: UnsafeRawBufferPointer(start: memory, count: end))
    }

    private static func names(in bytes: [UInt8]) -> [[UInt8]] {
        bytes.count == totalBytes ? bytes.withUnsafeBytes { names(in: $0) } : []
    }

    /// None after an end in order, or of the machine.
    private static func names(in bytes: UnsafeRawBufferPointer) -> [[UInt8]] {
        guard bytes.load(as: UInt64.self) == machineStart else { return [] }
        return stride(from: headerBytes, to: bytes.count, by: slotBytes).compactMap { offset in
            let count = Int(bytes.load(fromByteOffset: offset + 4, as: UInt32.self))
            guard bytes.load(fromByteOffset: offset, as: UInt32.self) > 0, count <= nameBytesMax else { return nil }
            return Array(bytes[(offset + 8)..<(offset + 8 + count)])
        }
    }

    /// Tells one start of the machine from the next; never 0.
    private static let machineStart: UInt64 = {
        let file = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return 1 }
        defer { Glibc.close(file) }
        var text = [UInt8](repeating: 0, count: 36)
        let count = read(file, &text, text.count)
        return text.prefix(max(0, count)).reduce(1) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 } | 1
    }()

    private func count(at offset: Int) -> UnsafeMutablePointer<Atomic<UInt32>> {
        (memory + offset).assumingMemoryBound(to: Atomic<UInt32>.self)
    }

    private func giveBack(_ offset: Int) {
        if count(at: offset).pointee.exchange(0, ordering: .relaxed) != 0 { write(offset) }
        space.withLock { $0.free.append(offset) }
    }
}
