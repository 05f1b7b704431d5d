import FlotillaIO
package import FlotillaRaft
import FlotillaValues

extension TransferOperation {
    /// Freezes a run that is to move. The answer has the transfer's number.
    package struct ExportRun: Hashable, Sendable {
        package var address: RunAddress
        package var target: GroupID
    }

    package static func exportRun(_ address: RunAddress, to target: GroupID) -> TransferOperation {
        .exportRun(ExportRun(address: address, target: target))
    }
}

extension TransferOperation.ExportRun: ReplicatedOperation {
    static var number: OperationNumber { .exportRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        writer.varint(3, target.rawValue)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var target = GroupID(0)
        while let field = try reader.next() {
            switch field {
            case 3: target = GroupID(try reader.varint())
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), target: target)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        if let id = state.transfers.frozen[key], id.target == target,
            state.transfers.outgoing[id]?.run.runID == address.runID
        {
            return OperationResult(wasDone: true, sequence: id.number)
        }
        guard state.runs[key]?.runID == address.runID else {
            throw Refused(.noSuchRun, "there is no run \(address.runID) of workflow id '\(address.workflowID)'")
        }
        guard target != context.group else { throw Refused(.conflict, "a run moves to another group than its own") }
        var run = state.takeOut(key)
        // Its owner is a stale one from now on, and whoever hears of two places knows the later one.
        run.epoch += 1
        if state.mayBeExecuting(run, key) { run.noteInterruption(at: context.time) }
        run.pausedOwner = nil
        if !run.isDormant { run.gate?.renewGracePeriod() }
        run.shiftTimeout(by: state.timeoutClock.lag(at: context.time))
        // A home that has handed its slot over has told where its runs are.
        if state.transfers.slots[key.slot].map({ $0.phase != .open }) ?? false { run.isListed = true }
        let number = (state.transfers.outgoingCounts[target] ?? state.transfers.outgoingBase) + 1
        state.transfers.outgoingCounts[target] = number
        state.transfers.freeze(run, key, as: Transfers.ID(target: target, number: number))
        state.changes.moved.append(key)
        state.changes.deliveries = true
        return OperationResult(sequence: number)
    }
}
