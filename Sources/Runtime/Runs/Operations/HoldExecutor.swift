import FlotillaIO
package import FlotillaRaft
import FlotillaValues

extension WorkflowOperation {
    /// Records that a node has stopped its executions, and begins none until the group's hold ends. From
    /// `FeatureLevel.release4` on.
    package struct HoldExecutor: Hashable, Sendable {
        package var node: NodeID
        package var boot: UInt64
        /// Identifies the hold.
        package var heldSince: Int64

        package init(node: NodeID, boot: UInt64, heldSince: Int64) {
            (self.node, self.boot, self.heldSince) = (node, boot, heldSince)
        }
    }
}

extension WorkflowOperation.HoldExecutor: ReplicatedOperation {
    static var number: OperationNumber { .holdExecutor }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, node.rawValue)
        writer.varint(2, boot)
        writer.signed(3, heldSince)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(node: NodeID(0), boot: 0, heldSince: 0)
        while let field = try reader.next() {
            switch field {
            case 1: node = NodeID(try reader.varint())
            case 2: boot = try reader.varint()
            case 3: heldSince = try reader.signed()
            default: throw reader.unknownField(in: "holdExecutor")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        guard state.timeoutClock.heldSince == heldSince, let known = state.executors[node], known.boot == boot,
            known.firstHeldTenure == nil
        else { return OperationResult(wasDone: true) }
        state.executors[node]?.firstHeldTenure = known.tenure
        return OperationResult()
    }
}

extension WorkflowState {
    mutating func setHeld(_ isHeld: Bool, at time: Int64) {
        timeoutClock.setHeld(isHeld, at: time)
        changes.hold = true
        if !isHeld { forgetHeldExecutors() }
    }

    mutating func forgetHeldExecutors() {
        for node in executors.map(\.key) { executors[node]?.firstHeldTenure = nil }
    }

    /// Has a hold name a run whose node or worker was lost, unless the run was only waiting.
    mutating func noteLostExecution(of sequence: UInt64, at time: Int64) {
        guard timeoutClock.isHeld, let key = startOrder[sequence],
            runs.read(key, { !$0.isDormant && !$0.isQueued && $0.lease == nil }) == true, let run = runs[key]
        else { return }
        let waits = run.waits
        // A step inside a timeout may be too young to have a recorded start.
        let isInTimeout = run.timers.sorted().contains {
            !$0.value.hasFired && Run.Timer.isTimeout($0.value.fingerprint, name: $0.key.name)
        }
        if waits.isEmpty || isInTimeout || !run.begunSteps.isEmpty
            || waits.contains(where: { $0.reason == .retry && $0.until ?? 0 <= time })
        {
            changes.cutOff.insert(key)
            if run.begunSteps.isEmpty { changes.suspected.insert(key) }
        }
    }

    /// Whether a run's owner may have started steps that it has not recorded.
    func mayBeExecuting(_ run: Run, _ key: RunKey) -> Bool {
        guard run.status == .running else { return false }
        guard let first = run.owner.flatMap({ executors[$0]?.firstHeldTenure }) else { return true }
        return run.tenure < first || run.lease != nil || run.type.name == scheduleTypeName
            || InternalID.isBulkOperation(key.workflowID.text)
    }
}
