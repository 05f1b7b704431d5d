package import FlotillaIO

/// When a run may start, and how long it may take.
///
/// ```swift
/// try await node.start(importFile, id: "import-7", input: file, options: .init(queue: "imports", key: customer))
/// ```
public struct StartOptions: Codable, Hashable, Sendable {
    /// Whether a start may take the ID of a finished run. It then prunes that run.
    public enum IDReuse: String, Codable, Sendable, CaseIterable {
        /// The start returns the finished run, or fails with `conflict` if the input differs.
        case never
        /// The ID is reused if its run failed, was cancelled or was terminated.
        case ifUnsuccessful
        /// The ID is reused however its run finished.
        case always
    }

    /// The queue whose limits the run waits for. It must exist.
    public var queue: String?
    /// The run's key in the queue, such as a customer. Keys are served round-robin. Runs without a key share one.
    public var key: String?
    /// Orders the queued runs of one key, highest first, from -1,000 to 1,000.
    public var priority: Int
    /// How long the run waits before it can start.
    public var delay: Duration?
    /// A delay that also cancels the previous debounced run of this workflow and key, if that has not started. It
    /// requires a queue.
    public var debounce: Duration?
    /// The longest time for which later debounced starts can postpone the work. Nil means no limit.
    public var debounceMax: Duration?
    /// How long the run may take after it has left the queue. It is then cancelled.
    public var timeout: Duration?
    /// How long a run may clean up after its timeout. It is then terminated. Nil means one minute.
    public var gracePeriod: Duration?
    /// Whether the start may take the ID of a finished run.
    public var reuseID: IDReuse

    /// Creates options. They are validated when a run is started with them.
    public init(
        queue: String? = nil, key: String? = nil, priority: Int = 0, delay: Duration? = nil, debounce: Duration? = nil,
        timeout: Duration? = nil, gracePeriod: Duration? = nil, reuseID: IDReuse = .never
    ) {
        (self.queue, self.key, self.priority, self.delay, self.debounce) = (queue, key, priority, delay, debounce)
        (self.timeout, self.gracePeriod, self.reuseID) = (timeout, gracePeriod, reuseID)
    }
}

extension StartOptions {
    package static let priorities = -1_000...1_000
    package static let keyBytesMax = 200
    package static let gracePeriodDefault: Duration = .seconds(60)

    /// Nil for the defaults, so that such a start has the bytes that older nodes know.
    package var unlessDefault: StartOptions? { self == StartOptions() ? nil : self }

    /// - Throws: `WorkflowError` with `invalidInput` or `invalidName`.
    package func check() throws(WorkflowError) {
        if let queue { try WorkflowQueueLimits.checkName(queue) }
        if let problem { throw WorkflowError(.invalidInput, problem) }
    }

    private var problem: String? {
        if queue == nil, key != nil || priority != 0 || debounce != nil {
            return "key, priority and debounce require a queue"
        }
        if let key, !(1...Self.keyBytesMax).contains(key.utf8.count) {
            return "a key must have 1 to \(Self.keyBytesMax) bytes, got \(key.utf8.count)"
        }
        if !Self.priorities.contains(priority) { return "priority must be from -1000 to 1000, got \(priority)" }
        if delay != nil, debounce != nil { return "debounce is a delay already; give only one of them" }
        if let debounceMax, debounce.map({ $0 > debounceMax }) ?? true {
            return "debounceMax requires debounce, and must be at least as long"
        }
        if gracePeriod != nil, timeout == nil { return "a grace period requires a timeout" }
        for (name, duration) in [("delay", delay), ("the grace period", gracePeriod)] {
            guard let duration, !(.zero...DurationText.ageLimit).contains(duration) else { continue }
            return "\(name) must be between zero and ten years"
        }
        for (name, duration) in [("debounce", debounce), ("debounceMax", debounceMax), ("timeout", timeout)] {
            guard let duration, !(.milliseconds(1)...DurationText.ageLimit).contains(duration) else { continue }
            return "\(name) must be between a millisecond and ten years"
        }
        return nil
    }

    package func write(to writer: inout ProtobufWriter) {
        if let queue { writer.stringAlways(1, queue) }
        if let key { writer.stringAlways(2, key) }
        writer.signed(3, Int64(priority))
        for (field, duration) in [(4, delay), (5, debounce), (6, timeout), (7, gracePeriod)] {
            if let duration { writer.varintAlways(field, UInt64(bitPattern: duration.clampedNanoseconds)) }
        }
        if reuseID != .never { writer.string(8, reuseID.rawValue) }
        if let debounceMax { writer.varintAlways(9, UInt64(bitPattern: debounceMax.clampedNanoseconds)) }
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        while let field = try reader.next() {
            switch field {
            case 1: queue = try reader.string()
            case 2: key = try reader.string()
            case 3: priority = Int(try reader.signed())
            case 4: delay = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 5: debounce = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 6: timeout = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 7: gracePeriod = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 8:
                guard let known = IDReuse(rawValue: try reader.string()) else {
                    throw WireError(.unknownField, "this version does not know the policy for reusing an ID")
                }
                reuseID = known
            case 9: debounceMax = .nanoseconds(Int64(bitPattern: try reader.varint()))
            default: throw reader.unknownField(in: "the options of a start")
            }
        }
    }
}

/// A signal that is delivered in the same command as a start.
package struct StartSignal: Codable, Hashable, Sendable {
    package var name: String
    @Base64 package var value: [UInt8]
    /// Unique for the call, so that a start that is sent again delivers nothing twice. The router fills an empty one.
    package var sender: String

    package init(name: String, value: [UInt8], sender: String) {
        self.name = name
        self.value = value
        self.sender = sender
    }

    package func write(to writer: inout ProtobufWriter) {
        writer.string(1, name)
        writer.bytes(2, value)
        writer.string(3, sender)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(name: "", value: [], sender: "")
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: value = try reader.bytes()
            case 3: sender = try reader.string()
            default: throw reader.unknownField(in: "the signal of a start")
            }
        }
    }
}
