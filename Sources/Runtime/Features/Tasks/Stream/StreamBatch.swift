package import FlotillaIO
import FlotillaRaft

/// A piece of a `StreamPipe`.
struct StreamSegment: Hashable, Sendable {
    /// The node at the pipe's end.
    var node = NodeID(0)
    var generation: UInt64 = 0
    var nonce: UInt64 = 0
    /// Counts the segments with data from 1, and is 0 for others.
    var number: UInt64 = 0
    /// The sender has received all segments up to this one.
    var ack: UInt64 = 0
    var isPing = false
    var bytes: [UInt8] = []

    /// An upper bound of its encoded size.
    var size: Int { bytes.count + 64 }
}

/// The segments of one worker in a request, in a response, or on their way between nodes. Unknown fields are skipped.
package struct StreamBatch: Sendable {
    static let mediaType = "application/octet-stream"
    /// The gateway answers a request after this time at the latest.
    static let wait: Duration = .seconds(1)
    /// With the last segment, a request stays below the 1 MiB that proxies accept by default.
    static let budget = 512 << 10

    var key = WorkerWatches.Key(worker: "", queue: "")
    /// The node that collects the segments for the worker; 0 if the worker has none yet.
    var gateway = NodeID(0)
    /// Rises when a request has failed, so that nodes send again what it may have carried.
    var route: UInt64 = 0
    /// Counts the worker's requests. Only the latest one waits.
    var number: UInt64 = 0
    /// Between nodes: the segments are on their way to the worker.
    var isForWorker = false
    var segments: [StreamSegment] = []
    /// In a response: the nodes of the fleet, and the one that keeps the worker's queue.
    var nodes: [NodeID] = []
    var keeper = NodeID(0)
    /// In a response, the fleet's cluster ID, or 0 without a disk. A worker sends it back while it has that fleet's runs.
    var cluster: UInt64 = 0
    /// In a request: the budget of the response, which is smaller on a slow link.
    var budget = Self.budget

    var size: Int { segments.reduce(0) { $0 + $1.size } }
}

extension StreamBatch {
    package var encoded: [UInt8] {
        var writer = ProtobufWriter(reservingCapacity: segments.reduce(128) { $0 + $1.size })
        write(to: &writer)
        return writer.bytes
    }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, key.worker)
        writer.string(2, key.queue)
        writer.varint(3, gateway.rawValue)
        writer.varint(4, route)
        writer.varint(5, number)
        writer.bool(6, isForWorker)
        for segment in segments {
            writer.message(7) { writer in
                writer.varint(1, segment.node.rawValue)
                writer.varint(2, segment.generation)
                writer.fixed64(3, segment.nonce)
                writer.varint(4, segment.number)
                writer.varint(5, segment.ack)
                writer.bool(6, segment.isPing)
                writer.bytes(7, segment.bytes)
            }
        }
        for node in nodes { writer.varint(8, node.rawValue) }
        writer.varint(9, keeper.rawValue)
        writer.varint(10, cluster)
        if budget < Self.budget { writer.varint(11, UInt64(budget)) }
    }

    package init(decoding bytes: [UInt8]) throws(WireError) { try self.init(ProtobufReader(bytes)) }

    init(_ reader: ProtobufReader) throws(WireError) {
        self.init()
        var reader = reader
        while let field = try reader.next() {
            switch field {
            case 1: key.worker = try reader.string()
            case 2: key.queue = try reader.string()
            case 3: gateway = NodeID(try reader.varint())
            case 4: route = try reader.varint()
            case 5: number = try reader.varint()
            case 6: isForWorker = try reader.bool()
            case 7: segments.append(try Self.segment(try reader.message()))
            case 8: nodes.append(NodeID(try reader.varint()))
            case 9: keeper = NodeID(try reader.varint())
            case 10: cluster = try reader.varint()
            case 11: budget = max(1, min(Self.budget, Int(clamping: try reader.varint())))
            default: try reader.skip()
            }
        }
    }

    private static func segment(_ reader: ProtobufReader) throws(WireError) -> StreamSegment {
        var (reader, segment) = (reader, StreamSegment())
        while let field = try reader.next() {
            switch field {
            case 1: segment.node = NodeID(try reader.varint())
            case 2: segment.generation = try reader.varint()
            case 3: segment.nonce = try reader.fixed64()
            case 4: segment.number = try reader.varint()
            case 5: segment.ack = try reader.varint()
            case 6: segment.isPing = try reader.bool()
            case 7: segment.bytes = try reader.bytes()
            default: try reader.skip()
            }
        }
        return segment
    }
}
