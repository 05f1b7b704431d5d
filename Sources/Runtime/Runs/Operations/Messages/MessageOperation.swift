import FlotillaActors
import FlotillaIO
import FlotillaValues

/// Operations on messages to runs, on the waits for them, and on awakeables.
package enum MessageOperation: Hashable, Sendable {
    case send(Sending)
    case limit(Limit)
    case announce(Announce)
    case take(Take)
    case reply(Reply)
    case createAwakeable(CreateAwakeable)
    case heartbeat(Heartbeat)
    case complete(Complete)

    /// How much a client brings.
    package var payloadBytes: Int {
        switch self {
        case .send(let sending): sending.byteCount
        case .complete(let completion): completion.content.byteCount
        case .limit, .take, .reply, .createAwakeable, .announce, .heartbeat: 0
        }
    }

    var encoded: Operation {
        switch self {
        case .send(let operation): operation.encoded
        case .limit(let operation): operation.encoded
        case .announce(let operation): operation.encoded
        case .take(let operation): operation.encoded
        case .reply(let operation): operation.encoded
        case .createAwakeable(let operation): operation.encoded
        case .heartbeat(let operation): operation.encoded
        case .complete(let operation): operation.encoded
        }
    }

    var subject: String? {
        switch self {
        case .send(let operation): operation.subject
        case .limit(let operation): operation.subject
        case .announce(let operation): operation.subject
        case .take(let operation): operation.subject
        case .reply(let operation): operation.subject
        case .createAwakeable(let operation): operation.subject
        case .heartbeat(let operation): operation.subject
        case .complete(let operation): operation.subject
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        switch self {
        case .send(let operation): try operation.apply(to: &state, context)
        case .limit(let operation): try operation.apply(to: &state, context)
        case .announce(let operation): try operation.apply(to: &state, context)
        case .take(let operation): try operation.apply(to: &state, context)
        case .reply(let operation): try operation.apply(to: &state, context)
        case .createAwakeable(let operation): try operation.apply(to: &state, context)
        case .heartbeat(let operation): try operation.apply(to: &state, context)
        case .complete(let operation): try operation.apply(to: &state, context)
        }
    }
}

/// The fields of all of these operations: one means the same in each.
struct MessageFields {
    private(set) var workflowID = ""
    private(set) var runID: RunID?
    private var (name, occurrence) = ("", UInt64(0))
    private(set) var content = MessageContent.value([])
    private(set) var sender = ""
    private(set) var count: UInt64 = 0
    private(set) var duration: Int64 = 0
    private(set) var isDue = false
    private(set) var secret: [UInt8] = []
    private(set) var message: UInt64?
    private(set) var time: Int64?
    private(set) var headers: RunHeaders?
    private(set) var limits = MessageOperation.AwakeableLimits()

    /// A mailbox and a number in it, or the name and occurrence of an awakeable.
    var key: StepKey { StepKey(name, occurrence) }

    func address() throws(WireError) -> RunAddress {
        guard let runID else { throw WireError(.invalidValue, "the run id is not 16 bytes") }
        return RunAddress(workflowID: workflowID, runID: runID)
    }

    init(of operation: OperationNumber, from reader: inout ProtobufReader) throws(WireError) {
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 3: name = try reader.string()
            case 4: occurrence = try reader.varint()
            case 5, 6: content = try MessageContent(field, from: &reader)
            case 7: sender = try reader.string()
            case 8: count = try reader.varint()
            case 9: duration = try reader.signed()
            case 10: isDue = try reader.bool()
            case 11: secret = try reader.bytes()
            case 12: message = try reader.varint()
            case 13: limits.total = Int64(bitPattern: try reader.varint())
            case 14: limits.silence = Int64(bitPattern: try reader.varint())
            case 15: time = try reader.signed()
            case 16: headers = RunHeaders(payload: try reader.bytes())
            default: throw reader.unknownField(in: "\(operation)")
            }
        }
    }
}
