import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    package enum TimerSetting: Hashable, Sendable {
        /// Nanoseconds from the group's time when the command is applied.
        case after(Int64)
        /// Nanoseconds since 1970.
        case at(Int64)
    }

    /// Records when a run's sleep ends. Under the run's epoch.
    package struct StartTimer: Hashable, Sendable {
        package var address: RunAddress
        package var timer: StepKey
        package var setting: TimerSetting
        /// From `FeatureLevel.release4` on. See `Run.Step`.
        package var fingerprint: UInt64 = 0
    }

    package static func startTimer(
        _ address: RunAddress, _ timer: StepKey, _ setting: TimerSetting
    ) -> WorkflowOperation {
        .startTimer(StartTimer(address: address, timer: timer, setting: setting))
    }
}

extension WorkflowOperation.StartTimer: ReplicatedOperation {
    static var number: OperationNumber { .startTimer }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, timer)
        switch setting {
        case .after(let duration): writer.varintAlways(5, UInt64(bitPattern: duration))
        case .at(let deadline): writer.varintAlways(6, UInt64(bitPattern: deadline))
        }
        writer.fixed64(7, fingerprint)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var setting: WorkflowOperation.TimerSetting?
        var fingerprint: UInt64 = 0
        while let field = try reader.next() {
            switch field {
            case 5: setting = .after(Int64(bitPattern: try reader.varint()))
            case 6: setting = .at(Int64(bitPattern: try reader.varint()))
            case 7: fingerprint = try reader.fixed64()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        let address = try fields.address()
        guard let setting else { throw WireError(.invalidValue, "a timer without a time") }
        self.init(address: address, timer: fields.key, setting: setting, fingerprint: fingerprint)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        try state.withOwnedRun(address, context) { run in
            if var running = run.timers[timer] {
                if case .after(let duration) = setting, !running.hasFired, context.isAhead(running.startedAt) {
                    running.deadline = min(running.deadline, context.time(after: duration))
                    run.timers.insert(running, for: timer)
                }
                return OperationResult(wasDone: true, deadline: running.deadline)
            }
            let startedAt = run.place(context)
            let deadline: Int64
            switch setting {
            case .at(let moment): deadline = moment
            case .after(let duration) where context.isAhead(startedAt): deadline = context.time(after: duration)
            case .after(let duration):
                let (sum, isTooLarge) = startedAt.addingReportingOverflow(max(0, duration))
                deadline = isTooLarge ? .max : sum
            }
            var started = Run.Timer(deadline: deadline, startedAt: startedAt)
            started.fingerprint = fingerprint
            run.timers.insert(started, for: timer)
            return OperationResult(deadline: deadline)
        }
    }
}
