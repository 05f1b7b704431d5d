private import FoundationEssentials

// Swift encodes a set, and a dictionary whose keys are not strings or integers, in hash order. That order differs
// between equal values, and inputs are compared by their bytes. The encoder below forwards to another one and sorts them.

extension JSONCoding {
    /// Encodes a value so that equal sets and dictionaries have equal bytes, at any depth.
    package static func encodeOrdered<Value: Encodable>(_ value: Value) throws -> [UInt8] {
        Ordered<Value>.isLeaf || Value.self is any JSONEnvelope.Type
            ? try encode(value) : try encode(Ordered(value: value))
    }
}

private struct Ordered<Value: Encodable>: Encodable {
    let value: Value

    static var isLeaf: Bool { Value.self is any Leaf.Type }

    func encode(to encoder: any Encoder) throws {
        guard Value.self is any Unordered.Type, let collection = value as? any Unordered else {
            return try value.encode(to: OrderingEncoder(base: encoder))
        }
        try collection.encodeSorted(to: OrderingEncoder(base: encoder))
    }
}

/// A type that has no set inside. `JSONEncoder` must see some of these unwrapped, because it encodes them itself.
private protocol Leaf {}
extension Bool: Leaf {}
extension String: Leaf {}
extension Double: Leaf {}
extension Float: Leaf {}
extension Int: Leaf {}
extension Int8: Leaf {}
extension Int16: Leaf {}
extension Int32: Leaf {}
extension Int64: Leaf {}
extension Int128: Leaf {}
extension UInt: Leaf {}
extension UInt8: Leaf {}
extension UInt16: Leaf {}
extension UInt32: Leaf {}
extension UInt64: Leaf {}
extension UInt128: Leaf {}
extension Date: Leaf {}
extension Data: Leaf {}
extension URL: Leaf {}
extension Decimal: Leaf {}
extension JSONValue: Leaf {}
extension JSONText: Leaf {}
extension Array: Leaf where Element: Leaf {}

private protocol Unordered {
    func encodeSorted(to encoder: any Encoder) throws
}

extension Sequence {
    fileprivate func sortedByJSON<Key: Encodable>(of key: (Element) -> Key) throws -> [Element] {
        try map { (bytes: try JSONCoding.encodeOrdered(key($0)), element: $0) }
            .sorted { $0.bytes.lexicographicallyPrecedes($1.bytes) }.map(\.element)
    }
}

extension Set: Unordered where Element: Encodable {
    fileprivate func encodeSorted(to encoder: any Encoder) throws { try sortedByJSON { $0 }.encode(to: encoder) }
}

extension Dictionary: Unordered where Key: Encodable, Value: Encodable {
    fileprivate func encodeSorted(to encoder: any Encoder) throws {
        // These become JSON objects, whose keys `JSONEncoder` sorts.
        if Key.self is any CodingKeyRepresentable.Type { return try encode(to: encoder) }
        var container = encoder.unkeyedContainer()
        for (key, value) in try sortedByJSON(of: { $0.key }) {
            try container.encode(key)
            try container.encode(value)
        }
    }
}

private struct OrderingEncoder: Encoder {
    let base: any Encoder

    var codingPath: [any CodingKey] { base.codingPath }
    var userInfo: [CodingUserInfoKey: Any] { base.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        KeyedEncodingContainer(Keyed(base: base.container(keyedBy: type)))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer { Unkeyed(base: base.unkeyedContainer()) }
    func singleValueContainer() -> any SingleValueEncodingContainer { Single(base: base.singleValueContainer()) }
}

private struct Keyed<Key: CodingKey>: KeyedEncodingContainerProtocol {
    var base: KeyedEncodingContainer<Key>

    var codingPath: [any CodingKey] { base.codingPath }

    mutating func encodeNil(forKey key: Key) throws { try base.encodeNil(forKey: key) }
    mutating func encode(_ value: Int128, forKey key: Key) throws { try base.encode(value, forKey: key) }
    mutating func encode(_ value: UInt128, forKey key: Key) throws { try base.encode(value, forKey: key) }

    mutating func encode<Value: Encodable>(_ value: Value, forKey key: Key) throws {
        if Ordered<Value>.isLeaf { return try base.encode(value, forKey: key) }
        try base.encode(Ordered(value: value), forKey: key)
    }

    mutating func nestedContainer<Nested: CodingKey>(
        keyedBy type: Nested.Type, forKey key: Key
    ) -> KeyedEncodingContainer<Nested> {
        KeyedEncodingContainer(Keyed<Nested>(base: base.nestedContainer(keyedBy: type, forKey: key)))
    }

    mutating func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        Unkeyed(base: base.nestedUnkeyedContainer(forKey: key))
    }

    mutating func superEncoder() -> any Encoder { OrderingEncoder(base: base.superEncoder()) }
    mutating func superEncoder(forKey key: Key) -> any Encoder { OrderingEncoder(base: base.superEncoder(forKey: key)) }
}

private struct Unkeyed: UnkeyedEncodingContainer {
    var base: any UnkeyedEncodingContainer

    var codingPath: [any CodingKey] { base.codingPath }
    var count: Int { base.count }

    mutating func encodeNil() throws { try base.encodeNil() }
    mutating func encode(_ value: Int128) throws { try base.encode(value) }
    mutating func encode(_ value: UInt128) throws { try base.encode(value) }

    mutating func encode<Value: Encodable>(_ value: Value) throws {
        if Ordered<Value>.isLeaf { return try base.encode(value) }
        try base.encode(Ordered(value: value))
    }

    mutating func nestedContainer<Nested: CodingKey>(keyedBy type: Nested.Type) -> KeyedEncodingContainer<Nested> {
        KeyedEncodingContainer(Keyed<Nested>(base: base.nestedContainer(keyedBy: type)))
    }

    mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
        Unkeyed(base: base.nestedUnkeyedContainer())
    }

    mutating func superEncoder() -> any Encoder { OrderingEncoder(base: base.superEncoder()) }
}

private struct Single: SingleValueEncodingContainer {
    var base: any SingleValueEncodingContainer

    var codingPath: [any CodingKey] { base.codingPath }

    mutating func encodeNil() throws { try base.encodeNil() }
    mutating func encode(_ value: Int128) throws { try base.encode(value) }
    mutating func encode(_ value: UInt128) throws { try base.encode(value) }

    mutating func encode<Value: Encodable>(_ value: Value) throws {
        if Ordered<Value>.isLeaf { return try base.encode(value) }
        try base.encode(Ordered(value: value))
    }
}
