import FlotillaActors
import FlotillaIO
import FlotillaValues

/// Operations on what runs tell each other, and on parents and children.
package enum RelationOperation: Hashable, Sendable {
    case send(Send)
    case completeDelivery(CompleteDelivery)
    case takeEnd(TakeEnd)
    case reportEnd(ReportEnd)
    case closeChild(CloseChild)
    case retryChild(RetryChild)

    var encoded: Operation {
        switch self {
        case .send(let operation): operation.encoded
        case .completeDelivery(let operation): operation.encoded
        case .takeEnd(let operation): operation.encoded
        case .reportEnd(let operation): operation.encoded
        case .closeChild(let operation): operation.encoded
        case .retryChild(let operation): operation.encoded
        }
    }

    var subject: String? {
        switch self {
        case .send(let operation): operation.subject
        case .completeDelivery(let operation): operation.subject
        case .takeEnd(let operation): operation.subject
        case .reportEnd(let operation): operation.subject
        case .closeChild(let operation): operation.subject
        case .retryChild(let operation): operation.subject
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        switch self {
        case .send(let operation): try operation.apply(to: &state, context)
        case .completeDelivery(let operation): try operation.apply(to: &state, context)
        case .takeEnd(let operation): try operation.apply(to: &state, context)
        case .reportEnd(let operation): try operation.apply(to: &state, context)
        case .closeChild(let operation): try operation.apply(to: &state, context)
        case .retryChild(let operation): try operation.apply(to: &state, context)
        }
    }
}

/// The fields of all of these operations: one means the same in each.
struct RelationFields {
    private(set) var address = RunAddress(workflowID: "", runID: RunID(high: 0, low: 0))
    private(set) var policy: ParentClosePolicy?
    private(set) var message: OutboxMessage?
    private(set) var number: UInt64 = 0
    private(set) var value: [UInt8]?
    private(set) var isFailure = false
    private(set) var hasTimedOut = false
    private(set) var sparesCleanup = false
    private(set) var mayBeRetried = false
    private(set) var isWithdrawn = false
    private(set) var isRequested = false
    private(set) var cancelsChildrenFrom: Int64 = 0
    private(set) var child = StepKey("", 0)
    private(set) var parent: RunRelations.Parent?

    init(of operation: OperationNumber, from reader: inout ProtobufReader) throws(WireError) {
        var (workflowID, name, occurrence) = ("", "", UInt64(0))
        var runID: RunID?
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 3: policy = try ParentClosePolicy(reading: &reader)
            case 4:
                var inner = try reader.message()
                var parts = OutboxMessageFields()
                while let field = try inner.next() { try parts.read(field, from: &inner) }
                message = try parts.message(at: 0)
            case 5: number = try reader.varint()
            case 6: value = try reader.bytes()
            case 7: isFailure = try reader.bool()
            case 8: name = try reader.string()
            case 9: occurrence = try reader.varint()
            case 10:
                var inner = try reader.message()
                parent = try RunRelations.Parent(from: &inner)
            case 11: hasTimedOut = try reader.bool()
            case 12: sparesCleanup = try reader.bool()
            case 13: mayBeRetried = try reader.bool()
            case 14: cancelsChildrenFrom = try reader.signed()
            case 15: isWithdrawn = try reader.bool()
            case 16: isRequested = try reader.bool()
            default: throw reader.unknownField(in: "\(operation)")
            }
        }
        guard let runID else { throw WireError(.invalidValue, "the run id is not 16 bytes") }
        address = RunAddress(workflowID: workflowID, runID: runID)
        child = StepKey(name, occurrence)
    }
}
