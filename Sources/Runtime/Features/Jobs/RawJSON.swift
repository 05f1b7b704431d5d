import FlotillaValues

/// A JSON value as it was written. `JSONText` sorts keys and respells numbers, and a webhook's body must not change.
struct RawJSON: Sendable {
    let bytes: ArraySlice<UInt8>

    /// Checks only the syntax, so numbers may have any size.
    init?(_ text: [UInt8]) {
        var scanner = Scanner(text.starts(with: [0xEF, 0xBB, 0xBF]) ? text[3...] : text[...])
        guard let value = scanner.value(depth: 0) else { return nil }
        scanner.skipSpace()
        guard scanner.isAtEnd else { return nil }
        bytes = text[value]
    }

    private init(checked bytes: ArraySlice<UInt8>) { self.bytes = bytes }

    /// A member of an object.
    subscript(name: String) -> RawJSON? {
        var (scanner, found) = (Scanner(bytes), Range<Int>?.none)
        _ = scanner.container(depth: 0) { key, value in
            if found == nil, Self.key(bytes[key], is: name) { found = value }
        }
        return found.map { RawJSON(checked: bytes[$0]) }
    }

    private static func key(_ quoted: ArraySlice<UInt8>, is name: String) -> Bool {
        guard quoted.contains(UInt8(ascii: "\\")) else { return quoted.dropFirst().dropLast().elementsEqual(name.utf8) }
        return (try? JSONValue(parsing: Array(quoted))) == .string(name)
    }

    /// The elements of an array.
    var elements: [RawJSON] {
        var (scanner, found) = (Scanner(bytes), [RawJSON]())
        _ = scanner.container(depth: 0) { found.append(RawJSON(checked: bytes[$1])) }
        return found
    }
}

/// Moves an index, because slicing costs a retain and a release for each byte.
private struct Scanner {
    private let bytes: ArraySlice<UInt8>
    private var position: Int

    init(_ bytes: ArraySlice<UInt8>) { (self.bytes, position) = (bytes, bytes.startIndex) }

    var isAtEnd: Bool { position == bytes.endIndex }

    /// 0 at the end, which no valid document contains.
    private var next: UInt8 { position < bytes.endIndex ? bytes[position] : 0 }

    mutating func skipSpace() {
        while next == 0x20 || next == 0x0A || next == 0x0D || next == 0x09 { position += 1 }
    }

    mutating func value(depth: Int) -> Range<Int>? {
        skipSpace()
        let start = position
        let isValid =
            switch next {
            case UInt8(ascii: "{"), UInt8(ascii: "["): container(depth: depth) { _, _ in }
            case UInt8(ascii: "\""): string()
            case UInt8(ascii: "t"): word("true")
            case UInt8(ascii: "f"): word("false")
            case UInt8(ascii: "n"): word("null")
            default: number()
            }
        return isValid ? start..<position : nil
    }

    /// - Parameter visit: gets each quoted key, which is empty in an array, and its value.
    mutating func container(depth: Int, _ visit: (Range<Int>, Range<Int>) -> Void) -> Bool {
        let isObject = take("{")
        guard depth <= JSONValue.depthMax, isObject || take("[") else { return false }
        skipSpace()
        if take(isObject ? "}" : "]") { return true }
        repeat {
            skipSpace()
            let start = position
            guard !isObject || string() else { return false }
            let key = start..<position
            skipSpace()
            guard !isObject || take(":"), let value = value(depth: depth + 1) else { return false }
            visit(key, value)
            skipSpace()
        } while take(",")
        return take(isObject ? "}" : "]")
    }

    private mutating func string() -> Bool {
        guard take("\"") else { return false }
        while next >= 0x20 {
            if take("\"") { return true }
            if take("\\"), !#""\/bfnrtu"#.utf8.contains(next) { return false }
            position += 1
        }
        return false
    }

    private mutating func number() -> Bool {
        _ = take("-")
        guard take("0") || digits(), !take(".") || digits() else { return false }
        guard take("e") || take("E") else { return true }
        _ = take("+") || take("-")
        return digits()
    }

    private mutating func digits() -> Bool {
        let start = position
        while next >= UInt8(ascii: "0") && next <= UInt8(ascii: "9") { position += 1 }
        return position > start
    }

    private mutating func word(_ word: String) -> Bool { word.unicodeScalars.allSatisfy { take($0) } }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard next == UInt8(ascii: character) else { return false }
        position += 1
        return true
    }
}
