import FlotillaIO
import FlotillaRaft
import FlotillaValues
import FlotillaWorkflows

/// Recent output of a service's instances, merged from the nodes that ran them.
public struct ServiceLog: Hashable, Sendable {
    /// One line of output.
    public struct Line: Hashable, Sendable {
        /// The time when the node received the line, in nanoseconds since 1970.
        public var time: Int64
        /// The ID of the instance's node.
        public var node: UInt64
        /// The instance's number.
        public var instance: UInt64
        /// The text, without its line break.
        public var text: String
    }

    /// The lines, oldest first.
    public var lines: [Line] = []
    /// The position after these lines. Pass it as `after` to get the lines that follow.
    public var cursor = ""
    /// The nodes that did not respond, whose lines are missing.
    public var missingNodes: [UInt64] = []
    /// Whether a node has discarded lines that followed the requested position.
    public var hasGap = false
}

/// Which lines of a service's log to return.
package struct ServiceLogQuery: Sendable {
    static let limits = 1...10_000
    static let limitDefault = 200

    let service: String
    let instance: UInt64?
    let limit: Int
    /// The time of the last line that the caller has of each node; nil for the newest lines.
    private let positions: [NodeID: Int64]?

    /// - Throws: `WorkflowError` with `invalidInput`.
    init(_ service: String, instance: UInt64?, limit: Int, after cursor: String?) throws(WorkflowError) {
        guard Self.limits.contains(limit) else {
            throw WorkflowError(.invalidInput, "the limit must be between 1 and \(Self.limits.upperBound)")
        }
        (self.service, self.instance, self.limit) = (service, instance, limit)
        guard let cursor else {
            positions = nil
            return
        }
        var positions: [NodeID: Int64] = [:]
        for part in cursor.split(separator: "_") where part != "0" {
            let numbers = part.split(separator: "-", omittingEmptySubsequences: false)
            guard numbers.count == 2, let node = UInt64(numbers[0]), let time = Int64(numbers[1]) else {
                throw WorkflowError(.invalidInput, "after is not the cursor of an earlier response")
            }
            positions[NodeID(node)] = time
        }
        self.positions = positions
    }

    /// Asks all nodes at once, and merges their lines.
    /// - Throws: `CancellationError`.
    func run(
        on nodes: [NodeID], ask: @escaping @Sendable (ReadServiceLog, NodeID) async throws -> ReadServiceLog.Reply
    ) async throws -> ServiceLog {
        var log = ServiceLog()
        var next = positions ?? [:]
        await withTaskGroup(of: Keyed<NodeID, ReadServiceLog.Reply?>.self) { group in
            for node in nodes {
                let after = positions.map { $0[node] ?? 0 }
                let request = ReadServiceLog(service: service, instance: instance, limit: limit, after: after)
                group.addTask { Keyed(node, try? await ask(request, node)) }
            }
            for await answer in group {
                let node = answer.key
                guard let reply = answer.value else {
                    log.missingNodes.append(node.rawValue)
                    continue
                }
                if let positions, reply.evicted > positions[node] ?? 0 { log.hasGap = true }
                // A gap is reported once, and lines before the newest ones are never returned.
                next[node] = max(next[node] ?? 0, reply.evicted, positions == nil ? reply.lines.last?.time ?? 0 : 0)
                log.lines += reply.lines.map {
                    ServiceLog.Line(time: $0.time, node: node.rawValue, instance: $0.instance, text: $0.text)
                }
                log.lines.sort { ($0.time, $0.node) < ($1.time, $1.node) }
                log.lines = Array(positions == nil ? log.lines.suffix(limit) : log.lines.prefix(limit))
            }
        }
        try Task.checkCancellation()
        for line in log.lines { next[NodeID(line.node)] = max(next[NodeID(line.node)] ?? 0, line.time) }
        let parts = next.filter { $0.value > 0 }.sorted { $0.key < $1.key }.map { "\($0.key.rawValue)-\($0.value)" }
        // Not empty, because an empty query parameter counts as missing.
        log.cursor = parts.isEmpty ? "0" : parts.joined(separator: "_")
        log.missingNodes.sort()
        return log
    }
}

/// Asks a node for the output that it has kept of a service.
struct ReadServiceLog: RemoteRequest {
    struct Line: Codable, Sendable {
        var time: Int64
        var instance: UInt64
        var text: String
    }

    struct Reply: Codable, Sendable {
        var lines: [Line]
        /// The time of the newest line that the node has discarded.
        var evicted: Int64
    }

    static let name = "readServiceLog"
    var service: String
    var instance: UInt64?
    var limit: Int
    /// Selects the oldest lines after this time; nil selects the newest lines.
    var after: Int64?
    var patience: Duration { .seconds(3) }
}
