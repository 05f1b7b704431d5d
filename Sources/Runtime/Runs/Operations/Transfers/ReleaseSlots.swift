import FlotillaIO

extension TransferOperation {
    /// Has the old home of slots forget their ids, once the new one has opened them.
    ///
    /// Remembered IDs go in portions. While the answer says `hasMore`, the slots stay closed and the command is repeated.
    package struct ReleaseSlots: Hashable, Sendable {
        package var slots: [Int]
        package var epoch: UInt64

        /// The most remembered IDs that one command removes. Replicas must agree on it.
        static let idPortion = 2_000
    }

    package static func releaseSlots(_ slots: [Int], epoch: UInt64) -> TransferOperation {
        .releaseSlots(ReleaseSlots(slots: slots, epoch: epoch))
    }
}

extension TransferOperation.ReleaseSlots: ReplicatedOperation {
    static var number: OperationNumber { .releaseSlots }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(4, epoch)
        writer.write(slots: slots, 5)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(slots: [], epoch: 0)
        while let field = try reader.next() {
            switch field {
            case 4: epoch = try reader.varint()
            case 5: slots += try reader.slots()
            default: throw reader.unknownField(in: "releaseSlots")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let released = slots.filter { slot in
            guard let known = state.transfers.slots[slot], known.epoch == epoch, case .closed = known.phase else {
                return false
            }
            return true
        }
        guard state.rememberedIDs.removeAll(in: released, limit: Self.idPortion) else {
            return OperationResult(hasMore: true)
        }
        state.transfers.slots.set(released, HomeSlots.Slot(epoch: epoch, phase: .released))
        for slot in released { state.transfers.addresses.removeAll(in: slot) }
        state.changes.deliveries = state.changes.deliveries || !released.isEmpty
        return OperationResult(wasDone: released.isEmpty)
    }
}
