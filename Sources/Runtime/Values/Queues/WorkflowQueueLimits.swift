package import FlotillaIO

/// The limits of a workflow queue. They hold for the whole fleet, and nil means no limit.
public struct WorkflowQueueLimits: Codable, Hashable, Sendable {
    /// A number of starts per period. The starts are spaced evenly.
    public struct Rate: Codable, Hashable, Sendable, CustomStringConvertible {
        /// The number of starts, from 1 to 1,000,000.
        public var count: Int
        /// The period, from a second to a day.
        public var period: Duration

        /// Creates a rate, such as 100 per minute.
        public init(_ count: Int, per period: Duration) { (self.count, self.period) = (count, period) }

        /// Parses a rate such as "100/m" or "5/10s".
        /// - Returns: nil if the text has another form.
        public init?(_ text: String) {
            let parts = text.split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 2, let count = Int(parts[0]),
                let period = DurationText.parse(parts[1]) ?? DurationText.parse("1" + parts[1]),
                parts[1].first != "."
            else { return nil }
            self.init(count, per: period)
        }

        public var description: String {
            let text = DurationText.text(period)
            return "\(count)/\(text.prefix(while: \.isNumber) == "1" ? String(text.dropFirst()) : text)"
        }

        package var perSecond: Double { Double(count) * 1e9 / Double(period.clampedNanoseconds) }
    }

    /// The maximum number of runs that have started and not finished. Zero holds all queued runs back.
    public var concurrency: Int?
    /// The same maximum for each key.
    public var perKey: Int?
    /// The maximum rate at which runs leave the queue.
    public var rate: Rate?

    /// Creates limits. They are validated when you submit them to a node.
    public init(concurrency: Int? = nil, perKey: Int? = nil, rate: Rate? = nil) {
        (self.concurrency, self.perKey, self.rate) = (concurrency, perKey, rate)
    }
}

extension WorkflowQueueLimits {
    package static let countMax = 1_000_000
    private static let nameBytesMax = 100

    /// - Throws: `WorkflowError` with `invalidName`.
    package static func checkName(_ name: String) throws(WorkflowError) {
        let isPlain = name.unicodeScalars.allSatisfy {
            $0.isASCII && ($0.properties.isAlphabetic || "0123456789-_.:".unicodeScalars.contains($0))
        }
        guard isPlain, (1...nameBytesMax).contains(name.utf8.count), name.first != "." else {
            throw WorkflowError(
                .invalidName,
                "a queue's name must have 1 to \(nameBytesMax) ASCII letters, digits, '-', '_', ':' and '.', and must "
                    + "not begin with '.'")
        }
    }

    /// - Throws: `WorkflowError` with `invalidInput`.
    package func check() throws(WorkflowError) {
        let counts = [("concurrency", concurrency, 0), ("the limit per key", perKey, 1), ("a rate", rate?.count, 1)]
        for case (let name, let count?, let least) in counts where !(least...Self.countMax).contains(count) {
            throw WorkflowError(.invalidInput, "\(name) must be from \(least) to \(Self.countMax), got \(count)")
        }
        if let rate, !(.seconds(1)...DurationText.limit).contains(rate.period) {
            throw WorkflowError(.invalidInput, "the period of a rate must be between a second and a day")
        }
    }

    package func write(to writer: inout ProtobufWriter) {
        if let concurrency { writer.varintAlways(1, UInt64(clamping: concurrency)) }
        if let perKey { writer.varintAlways(2, UInt64(clamping: perKey)) }
        guard let rate else { return }
        writer.varint(3, UInt64(clamping: rate.count))
        writer.signed(4, rate.period.clampedNanoseconds)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        var (count, period) = (0, Int64(0))
        while let field = try reader.next() {
            switch field {
            case 1: concurrency = Int(clamping: try reader.varint())
            case 2: perKey = Int(clamping: try reader.varint())
            case 3: count = Int(clamping: try reader.varint())
            case 4: period = try reader.signed()
            default: throw reader.unknownField(in: "the limits of a workflow queue")
            }
        }
        if count > 0, period > 0 { rate = Rate(count, per: .nanoseconds(period)) }
    }
}

/// A workflow queue with its limits and the numbers of its open runs.
public struct WorkflowQueue: Codable, Hashable, Sendable {
    /// The queue's name.
    public var name: String
    /// The queue's limits.
    public var limits: WorkflowQueueLimits
    /// The number of runs that hold a slot.
    public var running = 0
    /// The number of runs that wait for a slot.
    public var queued = 0
    /// The number of runs that are delayed, or were paused before they started.
    public var delayed = 0
    /// The number of runs that have not arrived from another cluster yet. No run starts until it is zero.
    public var moving = 0

    package init(name: String, limits: WorkflowQueueLimits) { (self.name, self.limits) = (name, limits) }
}
