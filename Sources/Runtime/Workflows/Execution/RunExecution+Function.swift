import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension RunExecution {
    /// Runs the user's function and records how it ended, unless it ended because it was stopped here.
    package func runFunction(_ definition: WorkflowDefinition) async {
        var result: RunResult
        var plan: RetryPlan?
        do {
            if recorded.checkpoints.count > 0 { try await retract(recorded.openEmitters) }
            let output = try await call(definition, input: try await input())
            try checkSize(output, "the output of \(definition.type)")
            result = .success(try environment.codec.encode(output))
        } catch let error where isCancellation(error) || wrapsCancellation(error) {
            result = .cancelled
            let found = state.withLock { $0.failures }.plan(after: error, mayBeOwn: false)
            if followsRelease4, found.isCompensated || !found.timers.isEmpty { plan = found }
        } catch let error as WorkflowError where error.code == .undecodableInput && hasLostInput {
            _ = stopForMismatch(error, at: nil)
            return
        } catch let error where environment.context.featureLevel.agreed >= FeatureLevel.release3 {
            guard Task.isCancelled || !pausesForEarlyFailure(error) else { return }
            result = .failure(WorkflowFailure(withCauseOf: error).mappingCause(environment.codec.encode))
            plan = state.withLock { $0.failures }.plan(after: error, mayBeOwn: followsRelease4)
        } catch {
            result = .failure(WorkflowFailure(error))
        }
        guard !Task.isCancelled, !isOver else { return }
        do {
            try checkMatches()
            if case .success = result { try checkReturn() }
            if case .failure = result { try checkEnd("fails") }
            if case .cancelled = result {
                try checkCancelledEnd()
                warnOfPreemptedSteps(onlyHandlers: true)
            } else {
                warnOfPreemptedSteps(onlyHandlers: false)
            }
            try checkNewBranchErrors()
            if let failure = abandonedCompensation {
                switch result {
                case .success, .cancelled: result = .failure(failure)
                case .failure: break
                }
                plan = RetryPlan()
                plan?.isCompensated = true
            }
            try await finish(with: result, retryPlan: plan)
            report(result)
        } catch is CancellationError {
            // Stopped or lost meanwhile, and the next owner ends it; or this node has seen the end before the answer.
            if await isEndRecorded() { report(result) }
        } catch let error as WorkflowError where error.code == .resultTooLarge {
            let failure = RunResult.failure(WorkflowFailure(error))
            if (try? await finish(with: failure)) != nil { report(failure) }
        } catch {
            environment.logger.log(
                .error, "the end of a run was not recorded: \(error)", metadata)
        }
    }

    private func finish(with result: RunResult, retryPlan: RetryPlan? = nil) async throws {
        state.withLock { $0.lifecycle.isFinishing = true }
        defer { state.withLock { $0.lifecycle.isFinishing = false } }
        _ = try await propose(.finishRun(address, result, retryPlan: retryPlan))
    }

    /// Whether the end of a traced run is on record, by this execution.
    private func isEndRecorded() async -> Bool {
        guard isTraced else { return false }
        let (key, epoch) = (key, epoch)
        // No child: this task is cancelled.
        return await Task { [environment] in
            let hasEnded = try? await environment.withMachine { machine in
                machine.state.runs[key].map { run in
                    run.epoch == epoch && run.hasEndedItself
                }
            }
            return (hasEnded ?? nil) ?? false
        }.value
    }
}
