package import FlotillaActors
import FlotillaIO
package import FlotillaRaft

/// A process has ended without a word; see workflow.proto. Its node says so when it is back.
package struct DeathReport: Hashable, Sendable {
    package struct Suspect: Hashable, Sendable {
        /// Of the run, in its group.
        package var sequence: UInt64
        /// Of the run when the process ended; 0 for a query.
        package var epoch: UInt64

        package init(sequence: UInt64, epoch: UInt64) {
            self.sequence = sequence
            self.epoch = epoch
        }
    }

    /// Stands for the node where the process was a worker's.
    package static let worker = NodeID(0)

    /// Whose process ended.
    package var node: NodeID
    /// What it was at work on.
    package var suspects: [Suspect]

    package init(node: NodeID, suspects: [Suspect]) {
        self.node = node
        self.suspects = suspects
    }
}

extension DeathReport {
    static let number: UInt32 = 93
    private static let version: UInt32 = 1

    package var encoded: Operation {
        var writer = ProtobufWriter()
        writer.varint(1, node.rawValue)
        for suspect in suspects {
            writer.message(2) { writer in
                writer.varint(1, suspect.sequence)
                writer.varint(2, suspect.epoch)
            }
        }
        return Operation(type: Self.number, version: Self.version, body: writer.bytes)
    }

    /// - Returns: nil for an operation of another number.
    package init?(_ operation: Operation) throws(ApplyError) {
        guard operation.type == Self.number else { return nil }
        guard operation.version == Self.version else {
            throw ApplyError(
                .unknownVersion, "version \(operation.version) of 'reportDeath' is unknown; upgrade this node")
        }
        do throws(WireError) {
            try self.init(decoding: operation.body)
        } catch {
            throw ApplyError(
                error.code == .unknownField ? .unknownField : .damagedCommand,
                "operation 'reportDeath': \(error.message)")
        }
    }

    private init(decoding bytes: [UInt8]) throws(WireError) {
        var node: UInt64 = 0
        suspects = []
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1: node = try reader.varint()
            case 2:
                var inner = try reader.message()
                var suspect = Suspect(sequence: 0, epoch: 0)
                while let field = try inner.next() {
                    switch field {
                    case 1: suspect.sequence = try inner.varint()
                    case 2: suspect.epoch = try inner.varint()
                    default: throw inner.unknownField(in: "reportDeath")
                    }
                }
                suspects.append(suspect)
            default: throw reader.unknownField(in: "reportDeath")
            }
        }
        self.node = NodeID(node)
    }
}
