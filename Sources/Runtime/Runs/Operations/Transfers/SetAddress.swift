import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues

extension TransferOperation {
    /// Tells the home of an id where its run is. Only a home that is open hears it: what one that has closed the slot
    /// hears might not be handed over.
    package struct SetAddress: Hashable, Sendable {
        package var workflowID: String
        package var address: Transfers.Address
        /// The home need not know of the run; else it has forgotten it if it does not.
        package var isFirst: Bool
    }

    package static func setAddress(
        workflowID: String, _ address: Transfers.Address, isFirst: Bool
    ) -> TransferOperation {
        .setAddress(SetAddress(workflowID: workflowID, address: address, isFirst: isFirst))
    }
}

extension TransferOperation.SetAddress: ReplicatedOperation {
    static var number: OperationNumber { .setAddress }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(RunAddress(workflowID: workflowID, runID: address.runID))
        writer.varint(3, address.group.rawValue)
        writer.varint(4, address.epoch)
        writer.bool(5, isFirst)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var (group, epoch, isFirst) = (GroupID(0), UInt64(0), false)
        while let field = try reader.next() {
            switch field {
            case 3: group = GroupID(try reader.varint())
            case 4: epoch = try reader.varint()
            case 5: isFirst = try reader.bool()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        let run = try fields.address()
        self.init(
            workflowID: run.workflowID, address: Transfers.Address(runID: run.runID, group: group, epoch: epoch),
            isFirst: isFirst)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        _ = try state.openEpoch(of: key)
        // What this group is about to say of it itself is older.
        guard state.transfers.frozenRun(key)?.runID != address.runID else { throw state.absence(of: key) }
        guard !state.runs.contains(key), state.transfers.frozen[key] == nil else {
            return OperationResult(wasDone: true)
        }
        if let known = state.transfers.addresses[key] {
            guard known.runID == address.runID, known.epoch < address.epoch || mutated(.believesOlderAddresses) else {
                return OperationResult(wasDone: true)
            }
        } else if !isFirst {
            // The run has been removed since.
            return OperationResult(wasDone: true)
        }
        state.transfers.addresses.insert(address, for: key)
        return OperationResult()
    }
}
