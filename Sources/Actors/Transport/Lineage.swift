import FlotillaIO
import FlotillaRaft

/// The starts of a node's data, and what the node has seen of its peers' data.
///
/// Every start has a random number. A copy of a directory has the same starts up to the time of the copy, and others
/// after it. So a peer that has seen one branch recognizes the other, however often that one was restarted.
struct Lineage: Hashable, Sendable {
    struct Start: Hashable, Sendable {
        var boot: UInt64
        var life: UInt64
        /// `LogStore.lastWrite` at the start, which is where the previous start ended.
        var lastWrite: UInt64
    }

    /// The latest that was seen of a peer.
    struct Sighting: Hashable, Sendable {
        var instance: UInt64
        var boot: UInt64
        var life: UInt64
        var lastWrite: UInt64

        /// Whether the sender's data does not continue what was seen. It would break promises that the node has made.
        func isContradicted(by hello: Hello) -> Bool {
            guard instance == hello.instance, life != hello.life else { return false }
            // A store that does not count writes says 0.
            func lacksWrites(_ count: UInt64) -> Bool { count != 0 && count < lastWrite }
            guard let place = hello.starts.firstIndex(where: { $0.boot == boot }) else {
                return hello.boot <= boot || lacksWrites(hello.lastWrite)
            }
            return hello.starts[place].life != life
                || hello.starts[(place + 1)...].contains { lacksWrites($0.lastWrite) }
        }
    }

    static let startsMax = 64

    /// The latest ones, ending with the current start.
    var starts: [Start] = []
    var peers: [NodeID: Sighting] = [:]
    /// Is added to the store's boot counter, after the data was put back to an earlier state.
    var bootOffset: UInt64 = 0
    /// The whole fleet was put back from copies, a peer has a newer one, and this node has not caught up with it yet.
    var isRolledBack = false
    /// See `SteadyClock`; 0 if unknown.
    var steadyTime: Int64 = 0
}

extension Lineage.Start {
    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, boot)
        writer.fixed64(2, life)
        writer.varint(3, lastWrite)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(boot: 0, life: 0, lastWrite: 0)
        var inner = try reader.message()
        while let field = try inner.next() {
            switch field {
            case 1: boot = try inner.varint()
            case 2: life = try inner.fixed64()
            case 3: lastWrite = try inner.varint()
            default: try inner.skip()
            }
        }
    }
}

extension Lineage {
    var encoded: [UInt8] {
        var writer = ProtobufWriter()
        for start in starts { writer.message(1) { start.write(to: &$0) } }
        for (node, seen) in peers.sorted(by: { $0.key < $1.key }) {
            writer.message(2) { writer in
                writer.varint(1, node.rawValue)
                writer.fixed64(2, seen.instance)
                writer.message(3) { Start(boot: seen.boot, life: seen.life, lastWrite: seen.lastWrite).write(to: &$0) }
            }
        }
        writer.varint(3, bootOffset)
        writer.bool(4, isRolledBack)
        writer.signed(5, steadyTime)
        return writer.bytes
    }

    init(decoding bytes: [UInt8]) throws(WireError) {
        self.init()
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1: starts.append(try Start(from: &reader))
            case 2: try readPeer(from: &reader)
            case 3: bootOffset = try reader.varint()
            case 4: isRolledBack = try reader.bool()
            case 5: steadyTime = try reader.signed()
            default: try reader.skip()
            }
        }
    }

    private mutating func readPeer(from reader: inout ProtobufReader) throws(WireError) {
        var (node, instance, start) = (NodeID(0), UInt64(0), Start(boot: 0, life: 0, lastWrite: 0))
        var inner = try reader.message()
        while let field = try inner.next() {
            switch field {
            case 1: node = NodeID(try inner.varint())
            case 2: instance = try inner.fixed64()
            case 3: start = try Start(from: &inner)
            default: try inner.skip()
            }
        }
        peers[node] = Sighting(instance: instance, boot: start.boot, life: start.life, lastWrite: start.lastWrite)
    }
}
