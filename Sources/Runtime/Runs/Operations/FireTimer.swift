import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Ends a run's sleep, once its time has come for the group. Under the run's epoch.
    package struct FireTimer: Hashable, Sendable {
        package var address: RunAddress
        package var timer: StepKey
        /// From `FeatureLevel.release4` on. See `Run.place(_:earlier:)`.
        package var time: Int64?
    }

    package static func fireTimer(_ address: RunAddress, _ timer: StepKey, at time: Int64? = nil) -> WorkflowOperation {
        .fireTimer(FireTimer(address: address, timer: timer, time: time))
    }
}

extension WorkflowOperation.FireTimer: ReplicatedOperation {
    static var number: OperationNumber { .fireTimer }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, timer)
        writer.signed(5, time ?? 0)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var time: Int64?
        while let field = try reader.next() {
            if field == 5 { time = try reader.signed() } else { try fields.read(field, of: Self.number, from: &reader) }
        }
        self.init(address: try fields.address(), timer: fields.key, time: time)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            guard var running = run.timers[timer] else {
                throw Refused(.noSuchTimer, "run \(address.runID) has no timer \(timer)")
            }
            if running.hasFired {
                return OperationResult(wasDone: true, deadline: running.deadline)
            }
            guard context.time >= running.deadline else {
                throw Refused(
                    .notYet, "timer \(timer) is due in \(running.deadline - context.time) ns of the group's time")
            }
            running.firedAt = try run.place(context, earlier: time)
            run.timers.insert(running, for: timer)
            return OperationResult(deadline: running.deadline)
        }
        if !result.wasDone { state.note(.sleep, timer, of: address, context) }
        return result
    }
}
