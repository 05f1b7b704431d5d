import FlotillaValues

/// A JSON value as it was written. `JSONText` sorts keys and respells numbers, and a webhook's body must not change.
struct RawJSON: Sendable {
    let bytes: ArraySlice<UInt8>

    /// Checks only the syntax, so numbers may have any size.
    init?(_ text: [UInt8]) {
        var scanner = Scanner(rest: text.starts(with: [0xEF, 0xBB, 0xBF]) ? text[3...] : text[...])
        guard let value = scanner.value(depth: 0) else { return nil }
        scanner.skipSpace()
        guard scanner.rest.isEmpty else { return nil }
        bytes = value
    }

    private init(checked bytes: ArraySlice<UInt8>) { self.bytes = bytes }

    /// A member of an object.
    subscript(name: String) -> RawJSON? {
        children.first { key, _ in
            guard key.contains(UInt8(ascii: "\\")) else { return key.dropFirst().dropLast().elementsEqual(name.utf8) }
            return (try? JSONValue(parsing: Array(key))) == .string(name)
        }?.value
    }

    /// The elements of an array.
    var elements: [RawJSON] { children.map(\.value) }

    private var children: [(key: ArraySlice<UInt8>, value: RawJSON)] {
        var (scanner, found) = (Scanner(rest: bytes), [(key: ArraySlice<UInt8>, value: RawJSON)]())
        _ = scanner.container(depth: 0) { found.append(($0, RawJSON(checked: $1))) }
        return found
    }
}

private struct Scanner {
    var rest: ArraySlice<UInt8>

    mutating func skipSpace() { rest = rest.drop { $0 == 0x20 || $0 == 0x0A || $0 == 0x0D || $0 == 0x09 } }

    mutating func value(depth: Int) -> ArraySlice<UInt8>? {
        skipSpace()
        let start = rest
        let isValid =
            switch rest.first {
            case UInt8(ascii: "{"), UInt8(ascii: "["): container(depth: depth) { _, _ in }
            case UInt8(ascii: "\""): string()
            case UInt8(ascii: "t"): word("true")
            case UInt8(ascii: "f"): word("false")
            case UInt8(ascii: "n"): word("null")
            default: number()
            }
        return isValid ? start[..<rest.startIndex] : nil
    }

    /// - Parameter visit: gets each quoted key, which is empty in an array, and its value.
    mutating func container(depth: Int, _ visit: (ArraySlice<UInt8>, ArraySlice<UInt8>) -> Void) -> Bool {
        let isObject = take("{")
        guard depth <= JSONValue.depthMax, isObject || take("[") else { return false }
        skipSpace()
        if take(isObject ? "}" : "]") { return true }
        repeat {
            skipSpace()
            let start = rest
            guard !isObject || string() else { return false }
            let key = start[..<rest.startIndex]
            skipSpace()
            guard !isObject || take(":"), let value = value(depth: depth + 1) else { return false }
            visit(key, value)
            skipSpace()
        } while take(",")
        return take(isObject ? "}" : "]")
    }

    private mutating func string() -> Bool {
        guard take("\"") else { return false }
        while let byte = rest.popFirst(), byte >= 0x20 {
            if byte == UInt8(ascii: "\"") { return true }
            guard byte == UInt8(ascii: "\\") else { continue }
            guard let escaped = rest.popFirst(), #""\/bfnrtu"#.utf8.contains(escaped) else { return false }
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
        let start = rest.startIndex
        rest = rest.drop { $0 >= UInt8(ascii: "0") && $0 <= UInt8(ascii: "9") }
        return rest.startIndex > start
    }

    private mutating func word(_ word: String) -> Bool { word.unicodeScalars.allSatisfy { take($0) } }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard rest.first == UInt8(ascii: character) else { return false }
        rest.removeFirst()
        return true
    }
}
