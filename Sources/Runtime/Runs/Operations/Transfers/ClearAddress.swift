import FlotillaIO
package import FlotillaValues

extension TransferOperation {
    /// Tells the home of an id that its run was removed.
    package struct ClearAddress: Hashable, Sendable {
        package var address: RunAddress
        /// The home remembers the ID until then; see `RememberedID.expiry`. Nil frees it.
        package var expiry: UInt32?
    }

    package static func clearAddress(workflowID: String, _ run: RunID, expiry: UInt32? = nil) -> TransferOperation {
        .clearAddress(ClearAddress(address: RunAddress(workflowID: workflowID, runID: run), expiry: expiry))
    }
}

extension TransferOperation.ClearAddress: ReplicatedOperation {
    static var number: OperationNumber { .clearAddress }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        if let expiry { writer.varintAlways(6, UInt64(expiry)) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var expiry: UInt32?
        while let field = try reader.next() {
            switch field {
            case 6: expiry = try reader.uint32()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), expiry: expiry)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        _ = try state.openEpoch(of: key)
        // It would leave its address behind.
        guard state.transfers.frozenRun(key)?.runID != address.runID else { throw state.absence(of: key) }
        let hasAddress = state.transfers.addresses[key]?.runID == address.runID
        // A group that removed the run before it became the home has no address for it. Any other release without an
        // address is a duplicate, and must not bring back an ID that was pruned since.
        if let expiry, hasAddress || state.rememberedIDs.undeliveredExpiry(of: address.runID, key) != nil {
            state.rememberedIDs.insert(RememberedID(fingerprint: RememberedID.Fingerprint(key), expiry: expiry))
            state.changes.rememberedIDs = true
        }
        guard hasAddress else { return OperationResult(wasDone: true) }
        state.transfers.addresses.remove(key)
        return OperationResult()
    }
}
