import Glibc

/// A file that a command reads whole.
package enum InputFile {
    /// Longer input would not be taken by a node either.
    private static let bytesMax = 64 << 20

    /// The same text as UTF-8, whichever way an editor has saved it.
    /// - Throws: where it says by its first bytes that it is UTF-16, and is not.
    package static func readText(_ path: String) throws(CommandError) -> [UInt8] {
        guard let text = text(of: try read(path)) else {
            throw CommandError("\(path) is invalid UTF-16; save it as UTF-8")
        }
        return text
    }

    /// The same for bytes that have been read; nil where they begin as UTF-16, and are not.
    package static func text(of bytes: [UInt8]) -> [UInt8]? {
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { return Array(bytes.dropFirst(3)) }
        let isLittle = bytes.starts(with: [0xFF, 0xFE])
        guard isLittle || bytes.starts(with: [0xFE, 0xFF]) else { return bytes }
        let units = stride(from: 2, to: bytes.count - 1, by: 2).map { index in
            let (first, second) = (UInt16(bytes[index]), UInt16(bytes[index + 1]))
            return isLittle ? second << 8 | first : first << 8 | second
        }
        guard bytes.count.isMultiple(of: 2), let text = String(validating: units, as: UTF16.self) else { return nil }
        return Array(text.utf8)
    }

    package static func read(_ path: String) throws(CommandError) -> [UInt8] {
        guard let file = fopen(path, "r") else {
            throw CommandError("\(path) cannot be read: \(String(cString: strerror(errno)))")
        }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = fread(&buffer, 1, buffer.count, file)
            bytes.append(contentsOf: buffer[..<count])
            guard bytes.count <= bytesMax else {
                throw CommandError("\(path) is longer than \(bytesMax) bytes")
            }
            if count < buffer.count { break }
        }
        guard ferror(file) == 0 else {
            throw CommandError("\(path) cannot be read: \(String(cString: strerror(errno)))")
        }
        return bytes
    }
}
