import FlotillaIO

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
        var bytes: [UInt8] = []
        do throws(FileError) {
            // `ByteStream` would take "-" for standard input.
            let file = try ByteStream(reading: path == "-" ? "./-" : path)
            while bytes.count <= bytesMax {
                let part = try file.read(upTo: 1 << 16)
                if part.isEmpty { return bytes }
                bytes += part
            }
        } catch {
            throw CommandError("\(path) cannot be read: \(error.reason)")
        }
        throw CommandError("\(path) is longer than \(bytesMax) bytes")
    }
}
