import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Ends the owner's epoch after its grace period. A run that is not paused gets a new owner. Under the run's epoch.
    package struct ReleaseRun: Hashable, Sendable {
        package var address: RunAddress
        /// From `FeatureLevel.release4` on, the new `Run.interruptedAt`: the start of the grace period if that has cut
        /// off a step, and otherwise the one that the execution began with.
        package var interruptedAt: Int64?
    }

    package static func releaseRun(_ address: RunAddress, interruptedAt: Int64? = nil) -> WorkflowOperation {
        .releaseRun(ReleaseRun(address: address, interruptedAt: interruptedAt))
    }
}

extension WorkflowOperation.ReleaseRun: ReplicatedOperation {
    static var number: OperationNumber { .releaseRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        if let interruptedAt { writer.varintAlways(3, UInt64(bitPattern: interruptedAt)) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var interruptedAt: Int64?
        while let field = try reader.next() {
            switch field {
            case 3: interruptedAt = Int64(bitPattern: try reader.varint())
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), interruptedAt: interruptedAt)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        var (running, isCutOff) = (UInt64?.none, false)
        let result = try state.withOwnedRun(address, context) { run in
            isCutOff = interruptedAt ?? .max > run.interruptedAt
            run.pausedOwner = nil
            run.endLease()
            if run.status == .running { running = run.sequence }
            return OperationResult()
        }
        if isCutOff { state.changes.cutOff.insert(RunKey(context.namespace, address.workflowID)) }
        if let running { state.reassign(running, at: context.time) }
        if let interruptedAt {
            state.update(RunKey(context.namespace, address.workflowID)) { $0.interruptedAt = interruptedAt }
        }
        return result
    }
}
