package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// A trap in a run's code has ended a process; see workflow.proto. Its node says so when it is back.
package struct TrapReport: Hashable, Sendable {
    package var run: RunAddress
    /// Of the run when it ended its owner; 0 for a query, which anybody may have answered.
    package var epoch: UInt64
    /// Whose process ended.
    package var node: NodeID
    /// The step that trapped; empty where it was none.
    package var part: String

    package init(run: RunAddress, epoch: UInt64, node: NodeID, part: String) {
        self.run = run
        self.epoch = epoch
        self.node = node
        self.part = part
    }
}

extension TrapReport {
    static let number: UInt32 = 91
    private static let version: UInt32 = 1

    package var encoded: Operation {
        var writer = ProtobufWriter(reservingCapacity: 96)
        writer.string(1, run.workflowID)
        writer.bytes(2, run.runID.bytes)
        writer.varint(3, epoch)
        writer.varint(4, node.rawValue)
        writer.string(5, part)
        return Operation(type: Self.number, version: Self.version, body: writer.bytes)
    }

    /// - Returns: nil for an operation of another number.
    package init?(_ operation: Operation) throws(ApplyError) {
        guard operation.type == Self.number else { return nil }
        guard operation.version == Self.version else {
            throw ApplyError(
                .unknownVersion, "version \(operation.version) of 'reportTrap' is unknown; upgrade this node")
        }
        do throws(WireError) {
            try self.init(decoding: operation.body)
        } catch {
            throw ApplyError(
                error.code == .unknownField ? .unknownField : .damagedCommand,
                "operation 'reportTrap': \(error.message)")
        }
    }

    /// The operation's body, which a node also notes while it ends.
    package init(decoding bytes: [UInt8]) throws(WireError) {
        var (workflowID, epoch, node, part) = ("", UInt64(0), UInt64(0), "")
        var runID: RunID?
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 3: epoch = try reader.varint()
            case 4: node = try reader.varint()
            case 5: part = try reader.string()
            default: throw reader.unknownField(in: "reportTrap")
            }
        }
        guard let runID else { throw WireError(.invalidValue, "a trap without its run") }
        self.init(run: RunAddress(workflowID: workflowID, runID: runID), epoch: epoch, node: NodeID(node), part: part)
    }
}
