import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// What a worker shows when it tells of a task: it says where the task's run is, and nobody can guess it.
package struct TaskToken: Hashable, Sendable {
    package var workflowID: String
    /// The run's owner when the task was given out; it may have another one by now.
    package var node: NodeID
    /// 128 random bits, which stand for the assignment.
    package var secret: [UInt8]

    /// What the run's record and other nodes know of it.
    package var digest: [UInt8] { SHA256Digest(of: secret).bytes }

    /// The ID of the lease, if the task is a workflow's execution.
    var lease: UInt64 { secret.prefix(8).reduce(0) { $0 << 8 | UInt64($1) } }

    private static let prefix = "tsk_"

    package init(workflowID: String, node: NodeID, secret: [UInt8]) {
        (self.workflowID, self.node, self.secret) = (workflowID, node, secret)
    }

    /// Letters, digits, '-' and '_' only: it may stand in a path.
    package var text: String {
        var writer = ProtobufWriter()
        writer.string(1, workflowID)
        writer.varint(2, node.rawValue)
        writer.bytes(3, secret)
        return Self.prefix + Base64URL.encode(writer.bytes)
    }

    /// - Returns: nil unless the text is a token.
    package init?(_ text: String) {
        guard text.hasPrefix(Self.prefix), let bytes = Base64URL.decode(text.dropFirst(Self.prefix.count)) else {
            return nil
        }
        self.init(workflowID: "", node: NodeID(0), secret: [])
        var reader = ProtobufReader(bytes)
        do throws(WireError) {
            while let field = try reader.next() {
                switch field {
                case 1: workflowID = try reader.string()
                case 2: node = NodeID(try reader.varint())
                case 3: secret = try reader.bytes()
                default: return nil
                }
            }
        } catch {
            return nil
        }
        guard secret.count == 16, !workflowID.isEmpty else { return nil }
    }
}
