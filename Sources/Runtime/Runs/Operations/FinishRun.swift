import FlotillaActors
import FlotillaIO
package import FlotillaValues

/// How a run ended.
package enum RunResult: Hashable, Sendable {
    case success([UInt8])
    case failure(WorkflowFailure)
    /// The body ended because it was asked to.
    case cancelled
}

extension WorkflowOperation {
    /// Ends a run with what its body returned or threw. Under the run's epoch.
    package struct FinishRun: Hashable, Sendable {
        package var address: RunAddress
        package var result: RunResult
        /// Comes with a failure, from `FeatureLevel.release3` on, and may come with a cancellation from `release4` on.
        package var retryPlan: RetryPlan?
    }

    package static func finishRun(
        _ address: RunAddress, _ result: RunResult, retryPlan: RetryPlan? = nil
    ) -> WorkflowOperation {
        .finishRun(FinishRun(address: address, result: result, retryPlan: retryPlan))
    }
}

extension WorkflowOperation.FinishRun: ReplicatedOperation {
    static var number: OperationNumber { .finishRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        switch result {
        case .success(let output): writer.bytesAlways(3, output)
        case .failure(let failure): writer.message(4) { failure.write(to: &$0) }
        case .cancelled: writer.bool(5, true)
        }
        if let retryPlan { writer.message(6) { retryPlan.write(to: &$0) } }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var result: RunResult?
        var retryPlan: RetryPlan?
        while let field = try reader.next() {
            switch field {
            case 3: result = .success(try reader.bytes())
            case 4:
                var inner = try reader.message()
                result = .failure(try WorkflowFailure(from: &inner))
            case 5: result = try reader.bool() ? .cancelled : nil
            case 6:
                var inner = try reader.message()
                retryPlan = try RetryPlan(from: &inner)
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        let address = try fields.address()
        guard let result else { throw WireError(.invalidValue, "an end without a result") }
        self.init(address: address, result: result, retryPlan: retryPlan)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        _ = try state.withOwnedRun(address, context, whilePaused: false) { run throws(Refused) in
            guard result != .cancelled || run.cancellation != nil else {
                throw Refused(.wrongState, "nobody has asked run \(run.runID) to end")
            }
            return OperationResult()
        }
        let key = RunKey(context.namespace, address.workflowID)
        if let successor = state.runs.read(key, { $0.successor(after: result) }) ?? nil {
            state.begin(successor, of: key, after: result, context)
            return OperationResult()
        }
        var answer = OperationResult()
        state.transition(key) { run in
            (run.finishedAt, run.successor) = (context.time, nil)
            switch result {
            case .success(let output):
                run.status = .completed
                run.output = output
            case .failure(let failure):
                run.status = .failed
                run.failure = failure
                run.retryPlan = retryPlan
            case .cancelled: (run.status, run.retryPlan) = (.cancelled, retryPlan)
            }
            guard context.featureLevel >= FeatureLevel.release4 else { return }
            answer.unreceivedCount = run.unreceivedCount
            guard run.status == .cancelled else { return }
            let completed = run.relations?.children.sorted().filter { $0.value.end.map(Run.isCompletion) == true } ?? []
            for (_, child) in completed.prefix(Run.warningsMax) {
                run.mark(.uncollected, StepKey(child.workflowID, 0), context)
            }
            if run.hasCutOffStep { (run.status, run.intervention) = (.terminated, run.cancellation) }
        }
        if retryPlan != nil, state.runs.read(key, { $0.isOwedRetry }) == true {
            try state.retry(key, context)
            return OperationResult(hasMore: true)
        }
        if result == .cancelled, state.runs.read(key, { $0.isTimedOut }) == true { state.changes.timedOut.append(key) }
        state.closeRelations(key, time: context.time)
        return answer
    }
}
