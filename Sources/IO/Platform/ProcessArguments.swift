import Glibc

/// The words that this process was called with, as `ps` shows them to everybody on the machine.
package enum ProcessArguments {
    /// Puts stars in the place of a secret among them. Where the system does not say where they are, they stay.
    package static func hide(_ secret: String) {
        let secret = Array(secret.utf8)
        guard !secret.isEmpty, let place else { return }
        var next = place.startIndex
        while next + secret.count <= place.endIndex {
            guard place[next..<next + secret.count].elementsEqual(secret) else {
                next += 1
                continue
            }
            for position in next..<next + secret.count { place[position] = UInt8(ascii: "*") }
            next += secret.count
        }
    }

    /// From `arg_start` to `arg_end`, the fields 48 and 49 of proc_pid_stat(5).
    private static var place: UnsafeMutableBufferPointer<UInt8>? {
        guard let file = fopen("/proc/self/stat", "r") else { return nil }
        defer { fclose(file) }
        var line = [UInt8](repeating: 0, count: 4_096)
        let count = fread(&line, 1, line.count, file)
        // The second field is a name in parentheses, which may hold anything; the third follows.
        guard let name = line[..<count].lastIndex(of: UInt8(ascii: ")")) else { return nil }
        let fields = line[(name + 1)..<count].split(separator: UInt8(ascii: " ")).map {
            String(decoding: $0, as: UTF8.self)
        }
        guard fields.count > 46, let start = UInt(fields[45]), let end = UInt(fields[46]), start > 0, start < end,
            let address = UnsafeMutablePointer<UInt8>(bitPattern: start)
        else { return nil }
        return UnsafeMutableBufferPointer(start: address, count: Int(end - start))
    }
}
