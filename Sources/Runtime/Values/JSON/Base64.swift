private import FoundationEssentials

/// A property wrapper that encodes bytes, or optional bytes, as base64 text.
///
/// An array of numbers would take up to four characters per byte.
@propertyWrapper
public struct Base64<Value: Base64Codable>: Hashable, Codable, Sendable {
    /// The bytes.
    public var wrappedValue: Value

    /// Wraps bytes.
    public init(wrappedValue: Value) { self.wrappedValue = wrappedValue }

    public init(from decoder: any Decoder) throws {
        let container = try decoder.singleValueContainer()
        let text = container.decodeNil() ? nil : try container.decode(String.self)
        guard let value = Value(base64Bytes: try text.map { try Self.bytes($0, container) }) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "there are no bytes")
        }
        wrappedValue = value
    }

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        guard let bytes = wrappedValue.base64Bytes else { return try container.encodeNil() }
        try container.encode(Data(bytes).base64EncodedString())
    }

    private static func bytes(_ text: String, _ container: any SingleValueDecodingContainer) throws -> [UInt8] {
        guard let data = Data(base64Encoded: text) else {
            throw DecodingError.dataCorruptedError(in: container, debugDescription: "invalid base64")
        }
        return Array(data)
    }
}

/// Base64 as most programs write it, with padding (RFC 4648, 4).
package enum Base64Text {
    package static func encode(_ bytes: [UInt8]) -> String { Data(bytes).base64EncodedString() }

    /// - Returns: nil for what is no base64.
    package static func decode(_ text: String) -> [UInt8]? { Data(base64Encoded: text).map(Array.init) }
}

/// Base64 with the alphabet for URLs, without padding (RFC 4648, 5).
package enum Base64URL {
    package static func encode(_ bytes: [UInt8]) -> String {
        let digits = Data(bytes).base64EncodedString().utf8.lazy.filter { $0 != UInt8(ascii: "=") }
        return String(decoding: Array(digits.map(otherAlphabet)), as: UTF8.self)
    }

    /// - Returns: nil unless the text is what `encode` gives.
    package static func decode(_ text: some StringProtocol) -> [UInt8]? { decode(String(text).utf8) }

    private static func decode(_ text: String.UTF8View) -> [UInt8]? {
        let standard = text.map(otherAlphabet) + repeatElement(UInt8(ascii: "="), count: (4 - text.count % 4) % 4)
        guard let bytes = Data(base64Encoded: Data(standard)).map(Array.init), encode(bytes).utf8.elementsEqual(text)
        else {
            return nil
        }
        return bytes
    }

    private static func otherAlphabet(_ digit: UInt8) -> UInt8 {
        switch Unicode.Scalar(digit) {
        case "+": UInt8(ascii: "-")
        case "-": UInt8(ascii: "+")
        case "/": UInt8(ascii: "_")
        case "_": UInt8(ascii: "/")
        default: digit
        }
    }
}

/// A type that `Base64` can wrap: bytes or optional bytes.
public protocol Base64Codable: Hashable, Sendable {
    /// The bytes, or nil if they are absent.
    var base64Bytes: [UInt8]? { get }
    /// Creates a value from decoded bytes.
    /// - Returns: nil if the bytes are absent and the type requires them.
    init?(base64Bytes: [UInt8]?)
}

extension [UInt8]: Base64Codable {
    public var base64Bytes: [UInt8]? { self }
    public init?(base64Bytes: [UInt8]?) {
        guard let base64Bytes else { return nil }
        self = base64Bytes
    }
}

extension [UInt8]?: Base64Codable {
    public var base64Bytes: [UInt8]? { self }
    public init?(base64Bytes: [UInt8]?) { self = base64Bytes }
}
