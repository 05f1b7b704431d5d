import FlotillaActors

/// Operations that move runs, tell the homes of workflow ids where runs are, and end a group.
package enum TransferOperation: Hashable, Sendable {
    case seal(Seal)
    case exportRun(ExportRun)
    case importRun(ImportPart)
    case completeExport(Completion)
    case listExport(ListExport)
    case setAddress(SetAddress)
    case clearAddress(ClearAddress)
    case confirmRelease(ConfirmRelease)
    case reserveRun(Reservation)
    case openSlots(OpenSlots)
    case closeSlots(CloseSlots)
    case handOver(HandOver)
    case handOverIDs(HandOverIDs)
    case releaseSlots(ReleaseSlots)

    /// Whether it needs all runs, or a whole transfer: it is not tried on an excerpt of the state then, but stands
    /// alone in its command.
    var standsAlone: Bool {
        switch self {
        case .seal, .importRun, .handOver, .handOverIDs: true
        case .exportRun, .completeExport, .listExport, .setAddress, .clearAddress, .reserveRun, .openSlots, .closeSlots,
            .releaseSlots, .confirmRelease:
            false
        }
    }

    var encoded: Operation {
        switch self {
        case .seal(let operation): operation.encoded
        case .exportRun(let operation): operation.encoded
        case .importRun(let operation): operation.encoded
        case .completeExport(let operation): operation.encoded
        case .listExport(let operation): operation.encoded
        case .setAddress(let operation): operation.encoded
        case .clearAddress(let operation): operation.encoded
        case .confirmRelease(let operation): operation.encoded
        case .reserveRun(let operation): operation.encoded
        case .openSlots(let operation): operation.encoded
        case .closeSlots(let operation): operation.encoded
        case .handOver(let operation): operation.encoded
        case .handOverIDs(let operation): operation.encoded
        case .releaseSlots(let operation): operation.encoded
        }
    }

    var subject: String? {
        switch self {
        case .seal(let operation): operation.subject
        case .exportRun(let operation): operation.subject
        case .importRun(let operation): operation.subject
        case .completeExport(let operation): operation.subject
        case .listExport(let operation): operation.subject
        case .setAddress(let operation): operation.subject
        case .clearAddress(let operation): operation.subject
        case .confirmRelease(let operation): operation.subject
        case .reserveRun(let operation): operation.subject
        case .openSlots(let operation): operation.subject
        case .closeSlots(let operation): operation.subject
        case .handOver(let operation): operation.subject
        case .handOverIDs(let operation): operation.subject
        case .releaseSlots(let operation): operation.subject
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        switch self {
        case .seal(let operation): try operation.apply(to: &state, context)
        case .exportRun(let operation): try operation.apply(to: &state, context)
        case .importRun(let operation): try operation.apply(to: &state, context)
        case .completeExport(let operation): try operation.apply(to: &state, context)
        case .listExport(let operation): try operation.apply(to: &state, context)
        case .setAddress(let operation): try operation.apply(to: &state, context)
        case .clearAddress(let operation): try operation.apply(to: &state, context)
        case .confirmRelease(let operation): try operation.apply(to: &state, context)
        case .reserveRun(let operation): try operation.apply(to: &state, context)
        case .openSlots(let operation): try operation.apply(to: &state, context)
        case .closeSlots(let operation): try operation.apply(to: &state, context)
        case .handOver(let operation): try operation.apply(to: &state, context)
        case .handOverIDs(let operation): try operation.apply(to: &state, context)
        case .releaseSlots(let operation): try operation.apply(to: &state, context)
        }
    }
}
