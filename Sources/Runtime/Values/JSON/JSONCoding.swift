private import FoundationEssentials

/// Values to bytes and back. Coders are made for each use: they are not safe to share.
package enum JSONCoding {
    package static func encode<Value: Encodable>(_ value: Value) throws -> [UInt8] {
        if let bytes = plain(value) { return bytes }
        if Value.self is any JSONEnvelope.Type, let envelope = value as? any JSONEnvelope {
            return try envelope.document.bytes
        }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(value))
    }

    /// The encoder's own bytes for the results that most steps have, since making an encoder costs more than they do.
    private static func plain<Value>(_ value: Value) -> [UInt8]? {
        if Value.self == Int.self, let number = value as? Int { return Array(String(number).utf8) }
        if Value.self == Bool.self, let flag = value as? Bool { return Array(String(flag).utf8) }
        if Value.self == JSONText.self, let document = value as? JSONText { return document.bytes }
        guard Value.self == String.self, let text = value as? String, !text.utf8.contains(where: JSONValue.needsEscape)
        else { return nil }
        return Array("\"\(text)\"".utf8)
    }

    package static func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        if Value.self == JSONText.self, let document = try JSONText(verbatim: bytes) as? Value { return document }
        if let envelope = type as? any JSONEnvelope.Type,
            let value = try envelope.init(document: JSONText(verbatim: bytes)) as? Value
        {
            return value
        }
        return try JSONDecoder().decode(type, from: Data(bytes))
    }

    /// The bytes by which inputs are compared: the same for a Swift value and for the document that says the same.
    package static func canonical(_ bytes: [UInt8]) throws(JSONError) -> [UInt8] {
        try JSONText(parsing: bytes).bytes
    }
}
