import FlotillaIO

extension TransferOperation {
    /// Gives the new home of slots their remembered IDs, before it opens them. A late copy has no effect, so it cannot bring
    /// back an ID that was pruned since.
    package struct HandOverIDs: Hashable, Sendable {
        package var epoch: UInt64
        package var ids: [RememberedID]
    }

    package static func handOverIDs(epoch: UInt64, _ ids: [RememberedID]) -> TransferOperation {
        .handOverIDs(HandOverIDs(epoch: epoch, ids: ids))
    }
}

extension TransferOperation.HandOverIDs: ReplicatedOperation {
    static var number: OperationNumber { .handOverIDs }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(4, epoch)
        writer.write(ids: ids, 7)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(epoch: 0, ids: [])
        while let field = try reader.next() {
            switch field {
            case 4: epoch = try reader.varint()
            case 7: ids += try reader.rememberedIDs()
            default: throw reader.unknownField(in: "handOverIDs")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let new = ids.filter { (state.transfers.slots[$0.fingerprint.slot]?.epoch ?? 0) < epoch }
        guard !new.isEmpty else { return OperationResult(wasDone: true) }
        try state.checkSeal()
        for id in new { try state.checkReleased(id.fingerprint.slot, before: epoch) }
        for id in new { state.rememberedIDs.insert(id) }
        state.changes.rememberedIDs = true
        return OperationResult()
    }
}
