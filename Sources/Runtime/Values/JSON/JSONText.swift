/// A document that keeps what `JSONValue` cannot: all digits of a number, and keys that differ only in how their characters
/// are composed. It has no white space, and is canonical unless it was read with `init(verbatim:)`.
package struct JSONText: Hashable, Sendable {
    package static let null = JSONText(.null)

    package let bytes: [UInt8]

    /// Sorts the keys, and gives each number one form.
    package init(parsing bytes: [UInt8]) throws(JSONError) {
        var parser = JSONParser<JSONText>(bytes: bytes)
        self = try parser.document()
    }

    /// Keeps the order of keys and the text of numbers.
    package init(verbatim bytes: [UInt8]) throws(JSONError) {
        var parser = JSONParser<VerbatimJSON>(bytes: bytes)
        self = try parser.document().text
    }

    fileprivate init(valid bytes: [UInt8]) { self.bytes = bytes }

    package init(_ value: JSONValue) { bytes = value.canonicalBytes }

    /// The form in which equal documents have equal bytes.
    package var canonical: JSONText { (try? JSONText(parsing: bytes)) ?? self }

    package static func bool(_ value: Bool) -> JSONText { JSONText(.bool(value)) }
    package static func integer(_ value: Int64) -> JSONText { JSONText(.integer(value)) }
    package static func unsigned(_ value: UInt64) -> JSONText { JSONText(.unsigned(value)) }
    package static func string(_ text: String) -> JSONText { JSONText(.string(text)) }
    package static func array(_ elements: [JSONText]) -> JSONText {
        JSONText(elements: elements.reduce(into: Elements()) { $0.append($1) })
    }

    package static func object(_ members: [String: JSONText]) -> JSONText {
        JSONText(ordered: members.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) })
    }

    /// An object of values and of documents, whose keys differ.
    package static func object(_ values: [String: JSONValue], _ documents: [String: JSONText]) -> JSONText {
        object(documents.merging(values.mapValues { JSONText($0) }) { document, _ in document })
    }

    /// - Parameter members: their keys differ.
    package init(ordered members: [(key: String, value: JSONText)]) {
        var bytes: [UInt8] = [UInt8(ascii: "{")]
        bytes.reserveCapacity(members.reduce(2) { $0 + $1.key.utf8.count + $1.value.bytes.count + 4 })
        for (position, (key, value)) in members.enumerated() {
            if position > 0 { bytes.append(UInt8(ascii: ",")) }
            JSONValue.write(key, to: &bytes)
            bytes.append(UInt8(ascii: ":"))
            bytes += value.bytes
        }
        bytes.append(UInt8(ascii: "}"))
        self.bytes = bytes
    }

    /// Of an object; none for what is none.
    package var members: [String: JSONText] {
        Dictionary(orderedMembers) { $1 }
    }

    package var orderedMembers: [(key: String, value: JSONText)] { (try? Self.members(of: bytes)) ?? [] }

    /// Reads the members of an object verbatim, without a check for duplicate keys among them.
    /// - Returns: nil for another document.
    package static func members(of bytes: [UInt8]) throws(JSONError) -> [(key: String, value: JSONText)]? {
        var parser = JSONParser<VerbatimJSON>(bytes: bytes)
        return try parser.members()?.map { ($0.key, $0.value.text) }
    }

    /// Of an array; none for what is none.
    package var elements: [JSONText] {
        var parser = JSONParser<VerbatimJSON>(bytes: bytes)
        return (try? parser.elements())?.map(\.text) ?? []
    }

    /// The document as a value.
    /// - Throws: `JSONError` with `numberOutOfRange` where a number has more digits than a `Double` holds.
    package var value: JSONValue {
        get throws(JSONError) {
            let value = try JSONValue(parsing: bytes)
            guard case let text = value.canonicalBytes, text == bytes || text == canonical.bytes else {
                throw JSONError(
                    .numberOutOfRange, "a number has more digits than can be preserved; send it as a string")
            }
            return value
        }
    }
}

/// `JSONCoding` passes a whole document through with all its digits. Inside another value it is coded as a `JSONValue`.
extension JSONText: Codable {
    package init(from decoder: any Decoder) throws { self.init(try JSONValue(from: decoder)) }
    package func encode(to encoder: any Encoder) throws { try value.encode(to: encoder) }
}

extension JSONText: JSONOutput {
    package init(_ scalar: JSONValue, digits: String?) {
        let text = scalar.canonicalBytes
        if let digits, let exact = DecimalText(digits), exact != DecimalText(String(decoding: text, as: UTF8.self)) {
            bytes = Array(exact.description.utf8)
        } else {
            bytes = text
        }
    }

    /// An array that is written while it is read. Separate elements would take 30 times the size of a list of digits.
    package struct Elements: JSONElements {
        fileprivate var bytes = [UInt8(ascii: "[")]

        package init() {}

        package mutating func append(_ element: JSONText) {
            if bytes.count > 1 { bytes.append(UInt8(ascii: ",")) }
            bytes += element.bytes
        }
    }

    package init(elements: Elements) {
        var bytes = elements.bytes
        bytes.append(UInt8(ascii: "]"))
        self.bytes = bytes
    }

    package init(members: [(key: String, value: JSONText)]) throws(JSONError) {
        let sorted = members.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
        for (one, next) in zip(sorted, sorted.dropFirst()) where one.key.utf8.elementsEqual(next.key.utf8) {
            throw JSONError(duplicate: next.key)
        }
        self.init(ordered: sorted)
    }
}

extension JSONError {
    fileprivate init(duplicate key: String) { self.init(.duplicateKey, "key '\(key)' appears twice in one object") }
}

private struct VerbatimJSON: JSONOutput {
    struct Elements: JSONElements {
        var text = JSONText.Elements()
        mutating func append(_ element: VerbatimJSON) { text.append(element.text) }
    }

    /// An object that is written while it is read, so that a request costs little before its limits are checked.
    struct Members: JSONElements {
        var bytes = [UInt8(ascii: "{")]
        /// The positions of the keys, without their quotes.
        var keys: [Range<Int>] = []

        mutating func append(_ member: (key: String, value: VerbatimJSON)) {
            if bytes.count > 1 { bytes.append(UInt8(ascii: ",")) }
            let start = bytes.count
            JSONValue.write(member.key, to: &bytes)
            keys.append(start + 1..<bytes.count - 1)
            bytes.append(UInt8(ascii: ":"))
            bytes += member.value.text.bytes
        }
    }

    let text: JSONText

    init(_ scalar: JSONValue, digits: String?) {
        text = digits.map { JSONText(valid: Array($0.utf8)) } ?? JSONText(scalar)
    }
    init(elements: Elements) { text = JSONText(elements: elements.text) }

    init(members: Members) throws(JSONError) {
        var bytes = members.bytes
        let keys = bytes.withUnsafeBufferPointer { bytes in
            members.keys.sorted { bytes[$0].lexicographicallyPrecedes(bytes[$1]) }
        }
        for (one, next) in zip(keys, keys.dropFirst()) where bytes[one] == bytes[next] {
            throw JSONError(duplicate: String(decoding: bytes[next], as: UTF8.self))
        }
        bytes.append(UInt8(ascii: "}"))
        text = JSONText(valid: bytes)
    }
}

/// A value with a user's document inside. `JSONCoding` keeps that document verbatim, which `Codable` cannot.
package protocol JSONEnvelope {
    init(document: JSONText) throws
    var document: JSONText { get throws }
}

/// A number by its digits, so that equal ones are equal however they are written.
package struct DecimalText: Hashable, CustomStringConvertible {
    private let isNegative: Bool
    /// Without zeros at either end.
    private let digits: ArraySlice<UInt8>
    /// How many digits stand before the point; below 0, how many zeros stand between it and them.
    private let point: Int

    /// - Parameter text: a number as JSON or Swift writes it.
    /// - Returns: nil for an exponent beyond all reason.
    package init?(_ text: String) {
        let parts = text.utf8.split(maxSplits: 1) { $0 | 0x20 == UInt8(ascii: "e") }
        let exponent = parts.count > 1 ? Int(Substring(parts[1])) : 0
        guard let mantissa = parts.first, let exponent, exponent.magnitude < 1_000_000 else { return nil }
        let halves = mantissa.drop { $0 == UInt8(ascii: "-") }.split(
            separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        var digits = halves.flatMap(Array.init)[...]
        var point = halves[0].count + exponent
        while digits.last == UInt8(ascii: "0") { digits.removeLast() }
        while digits.first == UInt8(ascii: "0") {
            digits.removeFirst()
            point -= 1
        }
        isNegative = !digits.isEmpty && mantissa.first == UInt8(ascii: "-")
        self.digits = digits
        self.point = digits.isEmpty ? 0 : point
    }

    package var description: String {
        let text = String(decoding: digits, as: UTF8.self)
        let sign = isNegative ? "-" : ""
        if digits.isEmpty { return "0" }
        switch point {
        case ...(-6), 41...:
            return sign + text.prefix(1) + (digits.count > 1 ? "." : "") + text.dropFirst() + "e\(point - 1)"
        case ...0: return sign + "0." + String(repeating: "0", count: -point) + text
        case ..<digits.count: return sign + text.prefix(point) + "." + text.dropFirst(point)
        default: return sign + text + String(repeating: "0", count: point - digits.count)
        }
    }
}
