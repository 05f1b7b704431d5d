import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

extension TransferOperation {
    /// Takes an id at its home for a run that is to begin elsewhere. The answer's `group` says where the run is or
    /// begins, and `wasDone` that the id was taken before, by `runID`. An ID that is remembered is turned down with
    /// `conflict`.
    package struct Reservation: Hashable, Sendable {
        package var workflowID: String
        package var runID: RunID
        /// The run is to begin in this group.
        package var group: GroupID
        package var replacing: Replaced?

        /// A run that cannot begin any more where the id was reserved for it.
        package struct Replaced: Hashable, Sendable {
            package var runID: RunID
            package var group: GroupID
            /// The group was destroyed: also a run that did begin is no more.
            package var isLost = false

            package init(runID: RunID, group: GroupID, isLost: Bool = false) {
                self.runID = runID
                self.group = group
                self.isLost = isLost
            }
        }

        package init(workflowID: String, runID: RunID, group: GroupID, replacing: Replaced? = nil) {
            self.workflowID = workflowID
            self.runID = runID
            self.group = group
            self.replacing = replacing
        }
    }
}

extension TransferOperation.Reservation: ReplicatedOperation {
    static var number: OperationNumber { .reserveRun }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(RunAddress(workflowID: workflowID, runID: runID))
        writer.varint(3, group.rawValue)
        if let replacing {
            writer.bytes(4, replacing.runID.bytes)
            writer.varint(5, replacing.group.rawValue)
            writer.bool(6, replacing.isLost)
        }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var (workflowID, group, replacedGroup, isLost) = ("", GroupID(0), GroupID(0), false)
        var (runID, replaced): (RunID?, RunID?) = (nil, nil)
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 3: group = GroupID(try reader.varint())
            case 4: replaced = try reader.withBytes(RunID.init(raw:))
            case 5: replacedGroup = GroupID(try reader.varint())
            case 6: isLost = try reader.bool()
            default: throw reader.unknownField(in: "a reservation")
            }
        }
        guard let runID else { throw WireError(.invalidValue, "a reservation without a run id of 16 bytes") }
        self.init(
            workflowID: workflowID, runID: runID, group: group,
            replacing: replaced.map { Replaced(runID: $0, group: replacedGroup, isLost: isLost) })
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        try state.checkSeal()
        let key = RunKey(context.namespace, workflowID)
        let epoch = try state.openEpoch(of: key)
        if let run = state.runs[key] {
            return OperationResult(wasDone: true, runID: run.runID, group: context.group, slotEpoch: epoch)
        }
        guard state.transfers.frozen[key] == nil else { throw state.absence(of: key) }
        if let known = state.transfers.addresses[key], !mayReplace(known) {
            return OperationResult(wasDone: true, runID: known.runID, group: known.group, slotEpoch: epoch)
        }
        guard !state.rememberedIDs.contains(key, at: context.time) else {
            return OperationResult(turnedDown: .conflict)
        }
        state.transfers.addresses.insert(Transfers.Address(runID: runID, group: group, epoch: 0), for: key)
        return OperationResult(runID: runID, group: group, slotEpoch: epoch)
    }

    private func mayReplace(_ known: Transfers.Address) -> Bool {
        guard let replacing, replacing.runID == known.runID, replacing.group == known.group else { return false }
        return known.isReservation || replacing.isLost || mutated(.replacesRunsThatBegan)
    }
}
