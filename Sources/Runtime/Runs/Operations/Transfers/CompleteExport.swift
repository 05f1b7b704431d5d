import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

extension TransferOperation {
    /// Ends a transfer that its target has answered. A run that the target took is gone from here; one that it turned
    /// down goes on.
    package struct Completion: Hashable, Sendable {
        package var target: GroupID
        package var number: UInt64
        package var isAccepted: Bool
        /// The home of the id has heard where the run is. Needless where this group is the home.
        package var isKnownAtHome = false

        package init(target: GroupID, number: UInt64, isAccepted: Bool, isKnownAtHome: Bool = false) {
            self.target = target
            self.number = number
            self.isAccepted = isAccepted
            self.isKnownAtHome = isKnownAtHome
        }
    }
}

extension TransferOperation.Completion: ReplicatedOperation {
    static var number: OperationNumber { .completeExport }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, target.rawValue)
        writer.varint(2, number)
        writer.bool(3, isAccepted)
        writer.bool(4, isKnownAtHome)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(target: GroupID(0), number: 0, isAccepted: false)
        while let field = try reader.next() {
            switch field {
            case 1: target = GroupID(try reader.varint())
            case 2: number = try reader.varint()
            case 3: isAccepted = try reader.bool()
            case 4: isKnownAtHome = try reader.bool()
            default: throw reader.unknownField(in: "the end of a transfer")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let id = Transfers.ID(target: target, number: number)
        guard let known = state.transfers.outgoing[id] else { return OperationResult(wasDone: true) }
        let (key, run) = (known.key, known.run)
        let isHome = state.transfers.slots.openEpoch(of: key.slot) != nil
        guard isHome || isKnownAtHome || !isAccepted || mutated(.completesBeforeHomeKnows) else {
            throw Refused(.notHome, "tell the home of '\(key.workflowID)' first where its run is")
        }
        _ = state.transfers.thaw(id)
        state.changes.deliveries = true
        guard isAccepted else {
            // An owner that it had in an incarnation which is over must not share its epoch with the next one.
            var run = run
            run.epoch = max(run.epoch, state.transfers.outgoingBase)
            state.enter(run, key, context)
            return OperationResult()
        }
        if isHome {
            let address = run.addressAfterMove(id.target)
            if state.transfers.addresses[key].map({ $0.runID == run.runID && $0.epoch < address.epoch }) ?? true {
                state.transfers.addresses.insert(address, for: key)
            }
        }
        state.depart(run.runID)
        state.changes.runs.append(key)
        state.changes.moved.append(key)
        state.changes.departures.append((run.runID, id.target))
        if run.hasHistory {
            state.changes.checkpoints.append(.remove(run.checkpointRun(key, in: context.group)))
        }
        return OperationResult()
    }
}

extension WorkflowState {
    /// Enters a run that comes from elsewhere, or back. One that ran gets an owner here, with a higher epoch.
    mutating func enter(_ run: Run, _ key: RunKey, _ context: ApplyContext) {
        var run = run
        run.shiftTimeout(by: -timeoutClock.lag(at: context.time))
        // A dormant run stays dormant, so moving it costs no replay.
        let wasRunning = run.status == .running && !run.isDormant || run.status == .parked
        if run.isDormant { run.epoch += 1 }
        if wasRunning { (run.status, run.owner) = (.parked, nil) }
        restore(run, for: key)
        if wasRunning { assign(run.sequence) } else { changes.runs.append(key) }
    }
}
