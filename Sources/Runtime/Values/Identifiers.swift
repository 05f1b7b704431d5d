public import Glibc

/// One execution of a workflow: a UUIDv7, chosen by the node that proposed the start.
public struct RunID: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The first 64 bits: the milliseconds since 1970, and some chance.
    public let high: UInt64
    /// The last 64 bits: chance.
    public let low: UInt64

    /// A run id of its 128 bits, which are not checked.
    public init(high: UInt64, low: UInt64) {
        self.high = high
        self.low = low
    }

    /// A UUIDv7 (RFC 9562, 5.7) from milliseconds since 1970 and 74 of the 128 random bits given.
    public init(milliseconds: Int64, random: (UInt64, UInt64)) {
        let time = UInt64(bitPattern: milliseconds) & 0xFFFF_FFFF_FFFF
        high = time << 16 | 0x7000 | (random.0 & 0x0FFF)
        low = 0x8000_0000_0000_0000 | (random.1 & 0x3FFF_FFFF_FFFF_FFFF)
    }

    /// - Returns: nil unless there are 16 bytes.
    public init?(bytes: [UInt8]) {
        guard let id = bytes.withUnsafeBytes(RunID.init(raw:)) else { return nil }
        self = id
    }

    package init?(raw bytes: UnsafeRawBufferPointer) {
        guard bytes.count == 16 else { return nil }
        high = UInt64(bigEndian: bytes.loadUnaligned(as: UInt64.self))
        low = UInt64(bigEndian: bytes.loadUnaligned(fromByteOffset: 8, as: UInt64.self))
    }

    /// - Returns: nil unless the text is what `description` gives.
    public init?(_ text: String) {
        guard text.utf8.count == 36 else { return nil }
        var (high, low) = (UInt64(0), UInt64(0))
        for (place, byte) in text.utf8.enumerated() {
            let isHyphenDue = place == 8 || place == 13 || place == 18 || place == 23
            let digit: UInt8
            switch (byte, isHyphenDue) {
            case (UInt8(ascii: "-"), true): continue
            case (UInt8(ascii: "0")...UInt8(ascii: "9"), false): digit = byte - UInt8(ascii: "0")
            case (UInt8(ascii: "a")...UInt8(ascii: "f"), false): digit = byte - UInt8(ascii: "a") + 10
            default: return nil
            }
            (high, low) = (high << 4 | low >> 60, low << 4 | UInt64(digit))
        }
        self.init(high: high, low: low)
    }

    /// Big-endian, as RFC 9562 prints it.
    public var bytes: [UInt8] { withUnsafeBytes(of: (high.bigEndian, low.bigEndian)) { Array($0) } }

    /// Lends `bytes` without an array.
    package func withBytes(_ body: (UnsafeRawBufferPointer) -> Void) {
        withUnsafeBytes(of: (high.bigEndian, low.bigEndian), body)
    }

    public var description: String { uuidText(high: high, low: low) }
}

/// The usual text of a UUID: lower case, with hyphens.
package func uuidText(high: UInt64, low: UInt64) -> String {
    var text: [UInt8] = []
    text.reserveCapacity(36)
    for place in UInt64(0)..<32 {
        if (8...20).contains(place), place.isMultiple(of: 4) { text.append(UInt8(ascii: "-")) }
        let digit = UInt8(truncatingIfNeeded: (place < 16 ? high : low) &>> (60 - place % 16 * 4)) & 15
        text.append(digit < 10 ? UInt8(ascii: "0") + digit : UInt8(ascii: "a") + digit - 10)
    }
    return String(decoding: text, as: UTF8.self)
}

/// Text that is compared by its UTF-8 bytes.
///
/// `String` compares by Unicode's canonical equivalence, whose tables come with the Swift runtime: two nodes with
/// different runtimes could disagree on whether two keys are one.
@usableFromInline
package struct ByteText: Hashable, Comparable, Codable, Sendable, CustomStringConvertible, ExpressibleByStringLiteral {
    @usableFromInline package let text: String

    @inlinable
    package init(_ text: String) { self.text = text }
    @inlinable
    package init(stringLiteral text: String) { self.text = text }

    @inlinable
    package var description: String { text }

    @inlinable
    package static func == (a: ByteText, b: ByteText) -> Bool {
        a.text.utf8.count == b.text.utf8.count && difference(a, b) == 0
    }

    @inlinable
    package static func < (a: ByteText, b: ByteText) -> Bool { difference(a, b) < 0 }

    /// Below zero where `a` comes first, zero where they are equal. Keys are compared with every command.
    @inlinable
    package static func difference(_ a: ByteText, _ b: ByteText) -> Int {
        a.withBytes { a in
            b.withBytes { b in
                guard let first = a.baseAddress, let second = b.baseAddress else { return a.count - b.count }
                let order = memcmp(first, second, min(a.count, b.count))
                return order == 0 ? a.count - b.count : Int(order)
            }
        }
    }

    @inlinable
    package func hash(into hasher: inout Hasher) { withBytes { hasher.combine(bytes: UnsafeRawBufferPointer($0)) } }

    /// Without a copy of the text, which `withUTF8` needs, and which costs more than the comparison of two short ones.
    @inlinable
    func withBytes<Result>(_ body: (UnsafeBufferPointer<UInt8>) -> Result) -> Result {
        if let result = text.utf8.withContiguousStorageIfAvailable(body) { return result }
        var text = text
        return text.withUTF8(body)
    }
}

/// Where a run is found: workflow ids are unique in their namespace.
package struct RunKey: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var namespace: ByteText
    package var workflowID: ByteText

    package init(_ namespace: String, _ workflowID: String) {
        self.namespace = ByteText(namespace)
        self.workflowID = ByteText(workflowID)
    }

    package var description: String { "\(namespace)/\(workflowID)" }
    /// The namespace is left out, since nearly all keys share it.
    package func hash(into hasher: inout Hasher) { workflowID.hash(into: &hasher) }
    /// What tells most of them apart comes first.
    package static func == (a: RunKey, b: RunKey) -> Bool {
        a.workflowID == b.workflowID && a.namespace == b.namespace
    }
    package static func < (a: RunKey, b: RunKey) -> Bool {
        (a.namespace, a.workflowID) < (b.namespace, b.workflowID)
    }
}

/// A step, a timer or a checkpoint within a run: the same name may come again and again, counted from 0.
package struct StepKey: Hashable, Comparable, Codable, Sendable, CustomStringConvertible {
    package var name: ByteText
    package var occurrence: UInt64

    package init(_ name: String, _ occurrence: UInt64) {
        self.name = ByteText(name)
        self.occurrence = occurrence
    }

    package var description: String { "\(name)#\(occurrence)" }
    /// Most are of a few names, so that numbers tell them apart.
    package static func == (a: StepKey, b: StepKey) -> Bool { a.occurrence == b.occurrence && a.name == b.name }
    package static func < (a: StepKey, b: StepKey) -> Bool {
        let order = ByteText.difference(a.name, b.name)
        return order == 0 ? a.occurrence < b.occurrence : order < 0
    }
}

/// A registered workflow: several versions of one name live side by side.
public struct WorkflowType: Hashable, Comparable, Codable, Sendable, CustomStringConvertible {
    private let bytes: ByteText
    /// The workflow's name.
    public var name: String { bytes.text }
    /// The version, from 1.
    public let version: UInt32

    /// A version of a workflow; neither is checked here.
    public init(_ name: String, version: UInt32) {
        bytes = ByteText(name)
        self.version = version
    }

    public var description: String { "'\(name)' version \(version)" }
    public static func < (a: WorkflowType, b: WorkflowType) -> Bool {
        (a.bytes, a.version) < (b.bytes, b.version)
    }
}
