package import FlotillaIO

/// A trace ID and a span ID, as propagated by W3C Trace Context (https://www.w3.org/TR/trace-context/).
public struct TraceContext: Hashable, Codable, Sendable, CustomStringConvertible {
    /// The trace ID, as 32 lowercase hexadecimal digits.
    public let traceID: String
    /// The span ID, as 16 lowercase hexadecimal digits.
    public let spanID: String
    /// The trace flags. Bit 0 means that the trace is sampled.
    public let flags: UInt8
    /// Vendor-specific data, which is propagated unchanged.
    public let tracestate: String

    /// Of longer ones the entries at the end are left out.
    package static let tracestateBytesMax = 512

    /// Parses the W3C Trace Context headers.
    /// - Parameters:
    ///   - traceparent: the value of the `traceparent` header, such as
    ///     `00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01`. For a future version of the format, only the
    ///     known fields are read.
    ///   - tracestate: the value of the `tracestate` header.
    /// - Returns: nil if `traceparent` is invalid. The receiver should then start a new trace.
    public init?(traceparent: String, tracestate: String = "") {
        let text = Array(traceparent.utf8)
        let isDigit: (UInt8) -> Bool = {
            (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains($0)
        }
        let dashes = [2, 35, 52]
        guard text.count >= 55,
            text.prefix(55).indices.allSatisfy({
                dashes.contains($0) ? text[$0] == UInt8(ascii: "-") : isDigit(text[$0])
            })
        else { return nil }
        func part(_ range: Range<Int>) -> String { String(decoding: text[range], as: UTF8.self) }
        let version = part(0..<2)
        guard version != "ff", text.count == 55 || version != "00" && text[55] == UInt8(ascii: "-"),
            let flags = UInt8(part(53..<55), radix: 16)
        else { return nil }
        traceID = part(3..<35)
        spanID = part(36..<52)
        guard traceID.contains(where: { $0 != "0" }), spanID.contains(where: { $0 != "0" }) else { return nil }
        self.flags = flags
        self.tracestate = Self.shortened(tracestate)
    }

    /// Whole entries, newest first, as far as there is room; none of what is not printable.
    private static func shortened(_ tracestate: String) -> String {
        guard tracestate.utf8.allSatisfy({ (UInt8(ascii: " ")...UInt8(ascii: "~")).contains($0) || $0 == 9 }) else {
            return ""
        }
        guard tracestate.utf8.count > tracestateBytesMax else { return tracestate }
        var entries = tracestate.split(separator: ",")
        while entries.reduce(entries.count - 1, { $0 + $1.utf8.count }) > tracestateBytesMax { entries.removeLast() }
        return entries.joined(separator: ",")
    }

    private init(traceID: String, spanID: String, flags: UInt8, tracestate: String) {
        (self.traceID, self.spanID, self.flags, self.tracestate) = (traceID, spanID, flags, tracestate)
    }

    /// Whether the trace is sampled. A `SpanSink` receives only the spans of sampled traces.
    public var isSampled: Bool { flags & 1 == 1 }

    /// The `traceparent` header for a request that belongs to this span.
    ///
    /// Only the sampled flag is propagated, because unknown flags must be set to zero.
    public var traceparent: String { text(flags: flags & 1) }

    private func text(flags: UInt8) -> String {
        "00-\(traceID)-\(spanID)-" + (flags < 16 ? "0" : "") + String(flags, radix: 16)
    }

    public var description: String { traceparent }

    /// A span below this one, whose id follows from its name: so whoever computes it, finds the same.
    package func span(named name: String) -> TraceContext {
        let digits = SHA256Digest(of: Array("\(traceID)/\(name)".utf8)).description.prefix(16)
        // Zero is no id.
        let id = digits.allSatisfy { $0 == "0" } ? "0000000000000001" : String(digits)
        return TraceContext(traceID: traceID, spanID: id, flags: flags, tracestate: tracestate)
    }
}

extension TraceContext {
    package func write(to writer: inout ProtobufWriter) {
        // As it came: all replicas of all versions keep the same.
        writer.string(1, text(flags: flags))
        writer.string(2, tracestate)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        var (traceparent, tracestate) = ("", "")
        while let field = try reader.next() {
            switch field {
            case 1: traceparent = try reader.string()
            case 2: tracestate = try reader.string()
            default: throw reader.unknownField(in: "a trace context")
            }
        }
        guard let context = TraceContext(traceparent: traceparent, tracestate: tracestate) else {
            throw WireError(.invalidValue, "'\(traceparent)' is no traceparent")
        }
        self = context
    }
}
