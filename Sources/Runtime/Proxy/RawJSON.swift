import FlotillaValues

/// JSON as the client wrote it. `JSONText` sorts keys and rewrites numbers, and a payload must reach its shard unchanged.
///
/// Only the outermost level is read. The shard validates the rest.
struct RawJSON: Sendable {
    typealias Member = (name: String, value: RawJSON)

    /// Without surrounding white space.
    let bytes: ArraySlice<UInt8>

    init(_ bytes: ArraySlice<UInt8>) {
        func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D }
        var bytes = bytes.drop(while: isSpace)
        while bytes.last.map(isSpace) == true { bytes.removeLast() }
        self.bytes = bytes
    }

    /// A request's body, which may start with a byte-order mark.
    init(body: [UInt8]) { self.init(body.dropFirst(body.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0)) }

    init(elements: [RawJSON]) { bytes = Self.joined(elements.map(\.bytes), "[", "]") }

    init(members: [Member]) {
        let parts = members.map { JSONText.string($0.name).bytes[...] + [UInt8(ascii: ":")] + $0.value.bytes }
        bytes = Self.joined(parts, "{", "}")
    }

    var isNull: Bool { bytes.elementsEqual("null".utf8) }

    /// Nil unless this is a string.
    var text: String? { bytes.first == UInt8(ascii: "\"") ? (try? JSONValue(parsing: Array(bytes)))?.text : nil }

    /// Nil unless this is an array.
    var elements: [RawJSON]? { parts("[", "]") }

    /// In their order; nil unless this is an object.
    var members: [Member]? {
        guard let parts = parts("{", "}") else { return nil }
        var members: [Member] = []
        for part in parts {
            let pair = Self.split(part.bytes, at: ":")
            guard pair.count == 2, let name = pair[0].text else { return nil }
            members.append((name, pair[1]))
        }
        return members
    }

    /// A member of an object; nil if it is missing or null.
    subscript(name: String) -> RawJSON? { members?.first { $0.name == name && !$0.value.isNull }?.value }

    private func parts(_ open: Unicode.Scalar, _ close: Unicode.Scalar) -> [RawJSON]? {
        guard bytes.first == UInt8(ascii: open), bytes.last == UInt8(ascii: close) else { return nil }
        let inner = RawJSON(bytes.dropFirst().dropLast()).bytes
        let parts = inner.isEmpty ? [] : Self.split(inner, at: ",")
        return parts.count > JSONSize.valuesMax ? nil : parts
    }

    /// Splits at the separators that are outside of strings and brackets.
    private static func split(_ bytes: ArraySlice<UInt8>, at separator: Unicode.Scalar) -> [RawJSON] {
        var parts: [RawJSON] = []
        var (start, depth, isInString, isEscaped) = (bytes.startIndex, 0, false, false)
        for index in bytes.indices {
            switch bytes[index] {
            case _ where isEscaped: isEscaped = false
            case UInt8(ascii: "\\"): isEscaped = isInString
            case UInt8(ascii: "\""): isInString.toggle()
            case _ where isInString: break
            case UInt8(ascii: "["), UInt8(ascii: "{"): depth += 1
            case UInt8(ascii: "]"), UInt8(ascii: "}"): depth -= 1
            case UInt8(ascii: separator) where depth == 0:
                parts.append(RawJSON(bytes[start..<index]))
                // A shard would refuse so many.
                if parts.count > JSONSize.valuesMax { return parts }
                start = index + 1
            default: break
            }
        }
        return parts + [RawJSON(bytes[start...])]
    }

    private static func joined(
        _ parts: [ArraySlice<UInt8>], _ open: Unicode.Scalar, _ close: Unicode.Scalar
    ) -> ArraySlice<UInt8> {
        var bytes = [UInt8(ascii: open)]
        bytes += parts.joined(separator: [UInt8(ascii: ",")])
        bytes.append(UInt8(ascii: close))
        return bytes[...]
    }
}
