import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Gives a run to another version or build. From `FeatureLevel.release4` on.
    package struct MoveRun: Hashable, Sendable {
        var address: RunAddress
        /// The run's type when the target was checked.
        var source: WorkflowType
        var version: UInt32
        var build: String?
        /// The builds that have `version`. A run that is pinned to another one is unpinned.
        var builds: [String]
    }

    package static func moveRun(
        _ address: RunAddress, from source: WorkflowType, to target: WorkflowTarget, builds: [String]
    ) -> WorkflowOperation {
        .moveRun(
            MoveRun(
                address: address, source: source, version: target.version ?? source.version, build: target.build,
                builds: builds))
    }
}

extension WorkflowOperation.MoveRun: ReplicatedOperation {
    static var number: OperationNumber { .moveRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        writer.message(3) { source.write(to: &$0) }
        writer.varint(4, UInt64(version))
        if let build { writer.stringAlways(5, build) }
        for build in builds { writer.stringAlways(6, build) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var (source, version, build, builds) = (WorkflowType?.none, UInt32(0), String?.none, [String]())
        while let field = try reader.next() {
            switch field {
            case 3:
                var inner = try reader.message()
                source = try WorkflowType(from: &inner)
            case 4: version = try reader.uint32()
            case 5: build = try reader.string()
            case 6: builds.append(try reader.string())
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        guard let source, version > 0 else { throw WireError(.invalidValue, "a move without its type or version") }
        self.init(address: try fields.address(), source: source, version: version, build: build, builds: builds)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let (key, type) = (RunKey(context.namespace, address.workflowID), WorkflowType(source.name, version: version))
        guard let run = state.runs[key] else { throw state.absence(of: key) }
        guard run.runID == address.runID, run.type == source || run.type == type else {
            throw Refused(.conflict, "workflow '\(key.workflowID)' has changed in the meantime; try again")
        }
        guard WorkflowTarget.statuses.contains(run.status) else {
            throw Refused(.wrongState, "workflow '\(key.workflowID)' is \(run.status); only open and failed runs move")
        }
        if WorkflowTarget(version: version, build: build).isReached(by: run) { return OperationResult(wasDone: true) }
        guard state.knownTypes.contains(type) else {
            throw Refused(.unknownWorkflow, "no node or worker has registered \(type); deploy it first")
        }
        if run.isObjectWithRecordedState(key), let newer = state.newestServedType(after: type) {
            throw Refused(.conflict, "an object always takes the newest version, which is \(newer)")
        }
        let mayExecute =
            run.status == .running && !run.isDormant && !run.isQueued || run.pausedOwner != nil || run.lease != nil
        state.transition(key) { run in
            if run.successor?.type == run.type { run.successor?.type = type }
            run.build = build ?? builds.first(where: run.isPinned)
            (run.type, run.hasOutdatedExecution) = (type, mayExecute)
        }
        // A dormant run wakes, so that a difference from the new code shows now.
        if run.status == .parked || run.isDormant { state.assign(run.sequence) }
        return OperationResult()
    }
}
