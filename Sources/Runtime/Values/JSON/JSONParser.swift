import FlotillaIO

/// An error from parsing JSON.
public struct JSONError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The kind of a JSON error.
    public enum Code: String, Sendable {
        /// The bytes are not a valid JSON document.
        case syntax
        /// An object has a duplicate key.
        case duplicateKey
        /// Arrays and objects exceed the maximum nesting depth.
        case tooDeep
        /// A string is not valid UTF-8, or contains an unpaired surrogate.
        case invalidText
        /// A number fits in neither a 64-bit integer nor a `Double`.
        case numberOutOfRange
    }
    /// The machine-readable error code.
    public var code: Code
    /// A human-readable description of the error and its position.
    public var message: String
    /// Creates an error from a code and a message.
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { "\(code.rawValue): \(message)" }
}

extension JSONValue {
    /// The maximum nesting depth of arrays and objects.
    public static let depthMax = 128

    /// Parses one JSON document (RFC 8259). Invalid input never causes a trap.
    /// - Throws: `JSONError` for invalid JSON. Also for a duplicate key, and for an integer that neither 64 bits nor a
    ///   double can represent exactly, because other parsers would read a different number.
    public init(parsing bytes: [UInt8]) throws(JSONError) {
        var parser = JSONParser<JSONValue>(bytes: bytes)
        self = try parser.document()
    }
}

/// What a document is read into.
package protocol JSONOutput {
    /// Collects the elements of an array while they are read.
    associatedtype Elements: JSONElements<Self>
    /// Collects the members of an object while they are read.
    associatedtype Members: JSONElements<(key: String, value: Self)>

    /// - Parameter digits: a number as it is written, unless it is a whole one that 64 bits hold.
    init(_ scalar: JSONValue, digits: String?)
    init(elements: Elements)
    /// - Throws: for a key that stands twice.
    init(members: Members) throws(JSONError)
}

package protocol JSONElements<Element> {
    associatedtype Element
    init()
    mutating func append(_ element: Element)
}

extension Array: JSONElements {}

package struct JSONParser<Output: JSONOutput> {
    private let bytes: [UInt8]
    private var position = 0

    package init(bytes: [UInt8]) {
        self.bytes = bytes
        // A byte-order mark, which editors write and RFC 8259 lets readers ignore.
        if bytes.starts(with: [0xEF, 0xBB, 0xBF]) { position = 3 }
    }

    package mutating func document() throws(JSONError) -> Output {
        let value = try value(depth: 0)
        skipSpace()
        guard position == bytes.count else { throw syntax("unexpected data after the document") }
        return value
    }

    /// The members of a document that is an object; nil for others.
    package mutating func members() throws(JSONError) -> [(key: String, value: Output)]? {
        skipSpace()
        guard peek == UInt8(ascii: "{") else {
            _ = try document()
            return nil
        }
        let members = try object([(key: String, value: Output)].self, depth: 0)
        skipSpace()
        guard position == bytes.count else { throw syntax("unexpected data after the document") }
        return members
    }

    /// The elements of a document that is an array; nil for others.
    package mutating func elements() throws(JSONError) -> [Output]? {
        skipSpace()
        guard peek == UInt8(ascii: "[") else { return nil }
        return try array([Output].self, depth: 0)
    }

    private mutating func value(depth: Int) throws(JSONError) -> Output {
        guard depth <= JSONValue.depthMax else {
            throw JSONError(
                .tooDeep, "nested deeper than \(JSONValue.depthMax) at byte \(position)")
        }
        skipSpace()
        switch peek {
        case UInt8(ascii: "{"): return try Output(members: try object(Output.Members.self, depth: depth))
        case UInt8(ascii: "["): return Output(elements: try array(Output.Elements.self, depth: depth))
        case UInt8(ascii: "\""): return Output(.string(try string()), digits: nil)
        case UInt8(ascii: "t"): return try word("true", .bool(true))
        case UInt8(ascii: "f"): return try word("false", .bool(false))
        case UInt8(ascii: "n"): return try word("null", .null)
        case .some(UInt8(ascii: "-")), .some(UInt8(ascii: "0")...UInt8(ascii: "9")):
            return try number()
        default: throw noValue()
        }
    }

    private mutating func object<Members: JSONElements<(key: String, value: Output)>>(_: Members.Type, depth: Int)
        throws(JSONError) -> Members
    {
        position += 1
        var members = Members()
        skipSpace()
        if take("}") { return members }
        repeat {
            skipSpace()
            guard peek == UInt8(ascii: "\"") else { throw syntax("a key is missing") }
            let key = try string()
            skipSpace()
            guard take(":") else { throw syntax("a colon is missing") }
            members.append((key, try value(depth: depth + 1)))
            skipSpace()
        } while take(",")
        guard take("}") else { throw syntax("a comma or a closing brace is missing") }
        return members
    }

    private mutating func array<Elements: JSONElements<Output>>(_: Elements.Type, depth: Int) throws(JSONError)
        -> Elements
    {
        position += 1
        var members = Elements()
        skipSpace()
        if take("]") { return members }
        repeat {
            members.append(try value(depth: depth + 1))
            skipSpace()
        } while take(",")
        guard take("]") else { throw syntax("a comma or a closing bracket is missing") }
        return members
    }

    private mutating func word(_ word: String, _ value: JSONValue) throws(JSONError) -> Output {
        guard bytes[position...].starts(with: word.utf8) else {
            throw noValue()
        }
        position += word.utf8.count
        return Output(value, digits: nil)
    }

    // MARK: Numbers

    private mutating func number() throws(JSONError) -> Output {
        let start = position
        _ = take("-")
        let integerStart = position
        guard skipDigits() > 0 else { throw syntax("a digit is missing") }
        guard bytes[integerStart] != UInt8(ascii: "0") || position == integerStart + 1 else {
            throw syntax("a number has a leading zero")
        }
        var isWhole = true
        if take(".") {
            isWhole = false
            guard skipDigits() > 0 else { throw syntax("a digit is missing") }
        }
        if take("e") || take("E") {
            isWhole = false
            _ = take("+") || take("-")
            guard skipDigits() > 0 else { throw syntax("a digit is missing") }
        }
        let text = String(decoding: bytes[start..<position], as: UTF8.self)
        if isWhole, let value = Int64(text) { return Output(.integer(value), digits: nil) }
        if isWhole, let value = UInt64(text) { return Output(.unsigned(value), digits: nil) }
        guard let value = Double(text), value.isFinite else {
            throw JSONError(.numberOutOfRange, "the number \(text.prefix(40)) is out of range for a double")
        }
        guard !isWhole || DecimalText("\(value)") == DecimalText(text) else {
            throw JSONError(
                .numberOutOfRange,
                "the integer \(text.prefix(40)) does not fit 64 bits; send it as a string")
        }
        return Output(JSONValue(canonical: value), digits: text)
    }

    private mutating func skipDigits() -> Int {
        let start = position
        while let byte = peek, (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) {
            position += 1
        }
        return position - start
    }

    // MARK: Strings

    private mutating func string() throws(JSONError) -> String {
        let start = position
        position += 1
        // Most strings have no escape, and need no copy.
        while let byte = peek, !JSONValue.needsEscape(byte) { position += 1 }
        if peek == UInt8(ascii: "\""), let plain = String(checkingUTF8: bytes, in: start + 1..<position) {
            position += 1
            return plain
        }
        var text = Array(bytes[start + 1..<position])
        while let byte = peek {
            position += 1
            switch byte {
            case UInt8(ascii: "\""):
                guard let result = String(validating: text, as: UTF8.self) else {
                    throw JSONError(.invalidText, "the string at byte \(start) is not UTF-8")
                }
                return result
            case UInt8(ascii: "\\"): try escape(into: &text)
            case 0..<0x20: throw syntax("a string contains a control character; escape it")
            default: text.append(byte)
            }
        }
        throw syntax("unterminated string")
    }

    private mutating func escape(into text: inout [UInt8]) throws(JSONError) {
        guard let byte = peek else { throw syntax("unterminated string") }
        position += 1
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): text.append(byte)
        case UInt8(ascii: "b"): text.append(0x08)
        case UInt8(ascii: "f"): text.append(0x0C)
        case UInt8(ascii: "n"): text.append(0x0A)
        case UInt8(ascii: "r"): text.append(0x0D)
        case UInt8(ascii: "t"): text.append(0x09)
        case UInt8(ascii: "u"):
            var scalar = try hex4()
            if (0xD800..<0xDC00).contains(scalar), take("\\"), take("u") {
                let low = try hex4()
                guard (0xDC00..<0xE000).contains(low) else { throw halfPair() }
                scalar = 0x10000 + (scalar - 0xD800) << 10 + (low - 0xDC00)
            }
            guard let scalar = Unicode.Scalar(scalar) else { throw halfPair() }
            text += Array(String(Character(scalar)).utf8)
        default: throw syntax("an unknown escape")
        }
    }

    private mutating func hex4() throws(JSONError) -> UInt32 {
        guard position + 4 <= bytes.count else { throw syntax("unterminated escape") }
        var value: UInt32 = 0
        for byte in bytes[position..<position + 4] {
            guard let digit = Character(Unicode.Scalar(byte)).hexDigitValue, byte < 0x80 else {
                throw syntax("an escape has an invalid hexadecimal digit")
            }
            value = value << 4 | UInt32(digit)
        }
        position += 4
        return value
    }

    private func halfPair() -> JSONError {
        JSONError(.invalidText, "half of a surrogate pair before byte \(position)")
    }

    // MARK: Bytes

    private var peek: UInt8? { position < bytes.count ? bytes[position] : nil }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard peek == UInt8(ascii: character) else { return false }
        position += 1
        return true
    }

    private mutating func skipSpace() {
        while let byte = peek, byte == 0x20 || byte == 0x0A || byte == 0x0D || byte == 0x09 {
            position += 1
        }
    }

    /// Says what stands where a value should.
    private func noValue() -> JSONError {
        if position == 0,
            bytes.starts(with: [0xFF, 0xFE]) || bytes.starts(with: [0xFE, 0xFF]) || bytes.prefix(2).contains(0)
        {
            return JSONError(.invalidText, "the text is UTF-16; save or send it as UTF-8")
        }
        let word = bytes[position...].prefix(24).prefix { !" \t\r\n,:]}".utf8.contains($0) }
        guard !word.isEmpty else { return syntax("a value is missing") }
        return syntax(
            "'\(String(decoding: word, as: UTF8.self))' is not a JSON value; a string needs double quotes;")
    }

    private func syntax(_ what: String) -> JSONError {
        JSONError(.syntax, "\(what) at byte \(position)")
    }
}

extension JSONValue: JSONOutput {
    package init(_ scalar: JSONValue, digits: String?) { self = scalar }

    package init(elements: [JSONValue]) { self = .array(elements) }

    package init(members: [(key: String, value: JSONValue)]) throws(JSONError) {
        var object: [String: JSONValue] = Dictionary(minimumCapacity: members.count)
        for (key, value) in members where object.updateValue(value, forKey: key) != nil {
            throw JSONError(.duplicateKey, "key '\(key)' appears twice in one object")
        }
        self = .object(object)
    }

    /// A number in its one form: whole numbers that 64 bits hold are integers.
    package init(canonical value: Double) {
        if let whole = Int64(exactly: value) {
            self = .integer(whole)
        } else if let whole = UInt64(exactly: value) {
            self = .unsigned(whole)
        } else {
            self = .number(value)
        }
    }
}
