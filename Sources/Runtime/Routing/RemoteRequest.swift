package import FlotillaActors
package import FlotillaFleet
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// A request of one node, whatever it hosts.
package protocol NodeLevelRequest: RemoteRequest {
    func perform(on node: AnsweringNode) async throws -> Reply
}

/// The node that another one asks: where its answers come from.
package struct AnsweringNode: Sendable {
    package let core: NodeCore
    package let engines: EngineTable
    package let reports: ReportCollector
    /// The share of the machine's capacity that is in use, from 0 to 1.
    package let load: @Sendable () -> Double
    package let machine: @Sendable () async -> MachineStatus
    /// What features answer beside.
    package let answers: [String: NodeAnswer]

    package init(
        core: NodeCore, engines: EngineTable, reports: ReportCollector, load: @escaping @Sendable () -> Double,
        machine: @escaping @Sendable () async -> MachineStatus, answers: [NodeAnswer]
    ) {
        self.core = core
        self.engines = engines
        self.reports = reports
        self.load = load
        self.machine = machine
        self.answers = Dictionary(uniqueKeysWithValues: answers.map { ($0.name, $0) })
    }
}

/// How a feature answers one kind of request of other nodes.
package struct NodeAnswer: Sendable {
    package enum Handler: Sendable {
        /// From the request's JSON to the reply's.
        case task(@Sendable (_ body: [UInt8]) async throws -> [UInt8])
        /// Takes a binary request on the loop, and must not block. The reply is empty.
        case onLoop(@Sendable (_ body: [UInt8]) throws -> Void)
    }

    package let name: String
    let handler: Handler

    package init(name: String, _ handler: Handler) { (self.name, self.handler) = (name, handler) }

    package func answer(_ body: [UInt8]) async throws -> [UInt8] {
        guard case .task(let answer) = handler else {
            throw WorkflowError(.unexpectedAnswer, "the request '\(name)' is served only on the loop")
        }
        return try await answer(body)
    }

    package init<Request: RemoteRequest>(
        to _: Request.Type, _ answer: @escaping @Sendable (Request) async throws -> Request.Reply
    ) {
        name = Request.name
        handler = .task { try JSONCoding.encode(try await answer(try JSONCoding.decode(Request.self, from: $0))) }
    }
}

/// A request as it travels: `flotilla.v1.node.Request` in Protos/node.proto.
package struct RequestEnvelope: Hashable {
    package var name: String
    /// Whose members may answer; nil for a request of the node itself.
    package var group: GroupID?
    package var body: [UInt8]
    /// In whose name it is asked; empty where a node asks by itself.
    package var principal: String

    package init(name: String, group: GroupID?, body: [UInt8], principal: String = "") {
        (self.name, self.group, self.body, self.principal) = (name, group, body, principal)
    }

    package var encoded: [UInt8] {
        var writer = ProtobufWriter()
        writer.string(1, name)
        writer.varint(2, group?.rawValue ?? 0)
        writer.bytes(3, body)
        writer.string(4, principal)
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        self.init(name: "", group: nil, body: [])
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2:
                let number = try reader.varint()
                group = number == 0 ? nil : GroupID(number)
            case 3: body = try reader.bytes()
            case 4: principal = try reader.string()
            default: try reader.skip()
            }
        }
    }
}

/// An answer as it travels: `flotilla.v1.node.Reply`.
package enum ReplyEnvelope: Hashable {
    /// The reply in JSON.
    case value([UInt8])
    case failed(RemoteFailure)
    /// The run is in another group, or on its way there.
    case elsewhere(GroupID, isMoving: Bool)
    /// This node has no replica of the group that could answer.
    case notHere(String)
    /// The group knows nothing of the run, and would not have to.
    case unknown(String)
    case refused(WorkflowRefusal, String)

    package var encoded: [UInt8] {
        var writer = ProtobufWriter()
        switch self {
        case .value(let bytes): writer.bytesAlways(1, bytes)
        case .failed(let failure): writer.message(2) { failure.write(to: &$0) }
        case .elsewhere(let group, let isMoving): writer.varintAlways(isMoving ? 7 : 3, group.rawValue)
        case .notHere(let reason): writer.stringAlways(4, reason)
        case .unknown(let reason): writer.stringAlways(5, reason)
        case .refused(let code, let reason):
            writer.message(6) { writer in
                writer.varint(1, UInt64(code.rawValue))
                writer.string(2, reason)
            }
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1:
                self = .value(try reader.bytes())
                return
            case 2:
                var inner = try reader.message()
                self = .failed(try RemoteFailure(from: &inner))
                return
            case 3, 7:
                self = .elsewhere(GroupID(try reader.varint()), isMoving: field == 7)
                return
            case 4:
                self = .notHere(try reader.string())
                return
            case 5:
                self = .unknown(try reader.string())
                return
            case 6:
                var inner = try reader.message()
                self = try Self.refusal(from: &inner)
                return
            default: try reader.skip()
            }
        }
        throw WireError(.invalidValue, "a reply is unknown to this version; upgrade this node")
    }
}

extension ReplyEnvelope {
    private static func refusal(from reader: inout ProtobufReader) throws(WireError) -> ReplyEnvelope {
        var (code, reason) = (UInt32(0), "")
        while let field = try reader.next() {
            switch field {
            case 1: code = try reader.uint32()
            case 2: reason = try reader.string()
            default: try reader.skip()
            }
        }
        guard let code = WorkflowRefusal(rawValue: code) else {
            return .failed(
                RemoteFailure(
                    WorkflowError(.unexpectedAnswer, "rejected for a reason that only a newer version knows: \(reason)")
                ))
        }
        return .refused(code, reason)
    }
}
