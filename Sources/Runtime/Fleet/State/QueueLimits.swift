import FlotillaActors
package import FlotillaIO
import FlotillaValues

/// How many tasks of a queue workers are given, in the whole fleet.
package struct QueueLimits: Codable, Hashable, Sendable {
    /// At the same time; nil for as many as they take.
    package var concurrency: Int?
    /// In a second; nil for as many as there are.
    package var rate: Double?

    /// Of the fleet: more are refused, since all nodes hold all of them.
    package static let queuesMax = 1_000
    package static let concurrencies = 1...1_000_000
    /// Once in about a day, to more than a queue can give out.
    package static let rates = 0.00001...1_000_000

    package init(concurrency: Int? = nil, rate: Double? = nil) {
        (self.concurrency, self.rate) = (concurrency, rate)
    }

    /// Why they cannot be; nil if they can.
    package func problem(for queue: String) -> String? {
        guard (1...AccessToken.queueBytesMax).contains(queue.utf8.count) else {
            return "the name of a queue has 1 to \(AccessToken.queueBytesMax) bytes, not '\(queue)'"
        }
        if let concurrency, !Self.concurrencies.contains(concurrency) {
            return "a queue has 1 to 1000000 tasks at the same time, not \(concurrency)"
        }
        if let rate, !Self.rates.contains(rate) {
            return "a queue has 0.00001 to 1000000 tasks in a second, not \(rate)"
        }
        return nil
    }

    package func write(_ queue: String, to writer: inout ProtobufWriter) {
        writer.string(1, queue)
        writer.varint(2, UInt64(max(0, concurrency ?? 0)))
        if let rate { writer.fixed64(3, rate.bitPattern) }
    }

    package static func read(from reader: inout ProtobufReader) throws(WireError) -> (String, QueueLimits) {
        var (queue, limits) = ("", QueueLimits())
        while let field = try reader.next() {
            switch field {
            case 1: queue = try reader.string()
            case 2: limits.concurrency = Int(clamping: try reader.varint())
            case 3: limits.rate = Double(bitPattern: try reader.fixed64())
            default: throw reader.unknownField(in: "a queue's limits")
            }
        }
        return (queue, limits)
    }
}

extension ManagementState {
    /// - Parameter limits: without any, the queue has none from now on.
    package mutating func limit(_ queue: String, _ limits: QueueLimits) throws(ManagementRefused) -> Bool {
        guard featureLevel >= FeatureLevel.release2 else {
            throw ManagementRefused(
                .featureLevelUnsupported,
                "the fleet has nodes that do not know limits of queues: upgrade them, and try again")
        }
        if let problem = limits.problem(for: queue) { throw ManagementRefused(.invalidPolicy, problem) }
        let wanted = limits == QueueLimits() ? nil : limits
        guard queueLimits[queue] != wanted else { return false }
        guard wanted == nil || queueLimits[queue] != nil || queueLimits.count < QueueLimits.queuesMax else {
            throw ManagementRefused(.invalidPolicy, "\(QueueLimits.queuesMax) queues have limits; take some back")
        }
        queueLimits[queue] = wanted
        return true
    }
}
