import FlotillaActors
import FlotillaIO

/// A record of a stream that is more than a value of the workflow function. From `FeatureLevel.release4` on.
///
/// It is stored as the byte F9, its kind, and the message `StreamRecord` of workflow.proto.
package struct StreamRecord: Hashable, Sendable {
    package enum Kind: UInt8, Sendable {
        /// The first value that an attempt has emitted to the stream.
        case first = 1
        case further
        /// The attempt has ended without a result.
        case retraction
        case close

        package var isValue: Bool { self == .first || self == .further }
    }

    /// An attempt at a step, as one stream knows it.
    package struct Source: Hashable, Codable, Sendable {
        package var step: StepKey
        /// The number of its first value. Unlike the number of the attempt, this changes after a crash.
        package var first: UInt64
        /// The number of other streams that the attempt had emitted to by then.
        package var slot: UInt64

        package init(step: StepKey, first: UInt64, slot: UInt64) {
            (self.step, self.first, self.slot) = (step, first, slot)
        }

        package func attemptID(execution: UInt64) -> String { "\(execution).\(first)" }
    }

    package var kind: Kind
    /// Nil for a close.
    package var source: Source?
    package var payload: [UInt8]

    /// No payload begins with this byte.
    private static let mark: UInt8 = 0xF9

    package init(_ kind: Kind, from source: Source?, payload: [UInt8]) {
        (self.kind, self.source, self.payload) = (kind, source, payload)
    }

    package static let close = StreamRecord(.close, from: nil, payload: Array(#"{"$closed":true}"#.utf8))

    package static func retraction(of source: Source) -> StreamRecord {
        StreamRecord(.retraction, from: source, payload: Array(#"{"$retracted":true}"#.utf8))
    }

    /// Returns nil for a plain payload.
    package static func kind(of bytes: [UInt8]) -> Kind? {
        bytes.count > 1 && bytes[0] == mark ? Kind(rawValue: bytes[1]) : nil
    }

    package var bytes: [UInt8] {
        var writer = ProtobufWriter()
        if let source {
            writer.string(1, source.step.name.text)
            writer.varint(2, source.step.occurrence)
            writer.varint(3, source.first)
            writer.varint(4, source.slot)
        }
        writer.bytes(5, payload)
        return [Self.mark, kind.rawValue] + writer.bytes
    }

    /// Returns nil for a plain payload, and for damaged bytes.
    package init?(_ bytes: [UInt8]) {
        guard let kind = Self.kind(of: bytes) else { return nil }
        var reader = ProtobufReader(Array(bytes[2...]))
        var (source, payload) = (Source(step: StepKey("", 0), first: 0, slot: 0), [UInt8]())
        do {
            while let field = try reader.next() {
                switch field {
                case 1: source.step.name = ByteText(try reader.string())
                case 2: source.step.occurrence = try reader.varint()
                case 3: source.first = try reader.varint()
                case 4: source.slot = try reader.varint()
                case 5: payload = try reader.bytes()
                default: return nil
                }
            }
        } catch {
            return nil
        }
        self.init(kind, from: kind == .close ? nil : source, payload: payload)
    }
}
