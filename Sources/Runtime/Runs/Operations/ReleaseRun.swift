import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Ends the owner's epoch after its grace period. A run that is not paused gets a new owner. Under the run's epoch.
    package struct ReleaseRun: Hashable, Sendable {
        package var address: RunAddress
        /// From `FeatureLevel.release4` on, the new `Run.interruptedAt`: the start of the grace period if that has cut
        /// off a step, and otherwise the one that the execution began with.
        package var interruptedAt: Int64?
        /// Tells those two apart.
        var isCutOff: Bool
    }

    package static func releaseRun(_ address: RunAddress, interruptedAt: Int64? = nil, isCutOff: Bool = false)
        -> WorkflowOperation
    {
        .releaseRun(ReleaseRun(address: address, interruptedAt: interruptedAt, isCutOff: isCutOff))
    }
}

extension WorkflowOperation.ReleaseRun: ReplicatedOperation {
    static var number: OperationNumber { .releaseRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        if let interruptedAt { writer.varintAlways(3, UInt64(bitPattern: interruptedAt)) }
        writer.bool(4, isCutOff)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var interruptedAt: Int64?
        var isCutOff = false
        while let field = try reader.next() {
            switch field {
            case 3: interruptedAt = Int64(bitPattern: try reader.varint())
            case 4: isCutOff = try reader.bool()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), interruptedAt: interruptedAt, isCutOff: isCutOff)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        var running: UInt64?
        let result = try state.withOwnedRun(address, context) { run in
            run.pausedOwner = nil
            run.endLease()
            if run.status == .running { running = run.sequence }
            return OperationResult()
        }
        if isCutOff || interruptedAt == nil {
            state.changes.cutOff.insert(RunKey(context.namespace, address.workflowID))
        }
        if let running { state.reassign(running, at: context.time) }
        if let interruptedAt {
            state.update(RunKey(context.namespace, address.workflowID)) { $0.interruptedAt = interruptedAt }
        }
        return result
    }
}
