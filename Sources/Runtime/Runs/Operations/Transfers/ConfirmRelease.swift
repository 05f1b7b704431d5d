import FlotillaIO
package import FlotillaValues

extension TransferOperation {
    /// Notes that the home of a removed run's id has forgotten it.
    package struct ConfirmRelease: Hashable, Sendable {
        package var address: RunAddress
    }

    package static func confirmRelease(workflowID: String, _ run: RunID) -> TransferOperation {
        .confirmRelease(ConfirmRelease(address: RunAddress(workflowID: workflowID, runID: run)))
    }
}

extension TransferOperation.ConfirmRelease: ReplicatedOperation {
    static var number: OperationNumber { .confirmRelease }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) { writer.write(address) }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        while let field = try reader.next() { try fields.read(field, of: Self.number, from: &reader) }
        self.init(address: try fields.address())
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        guard state.transfers.releases[address.runID] == key else { return OperationResult(wasDone: true) }
        state.transfers.releases.remove(address.runID)
        state.rememberedIDs.confirmDelivery(of: address.runID, key)
        return OperationResult()
    }
}
