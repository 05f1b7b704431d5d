import FlotillaActors
import FlotillaIO
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// A run that is held, paused or parked has no execution that could take a task's outcome. Its `TaskRecord` keeps the
// outcome for the next one.

extension NodeTasks {
    /// - Parameter outcome: nil gives the task back.
    /// - Returns: whether the assignment's record has an outcome now. The first one counts.
    func keep(_ outcome: TaskOutcome?, of token: TaskToken, in run: WorkflowDescription) async -> Bool {
        guard router.core.featureLevel.agreed >= FeatureLevel.release4,
            case (let progress, var record)? = run.assignment(of: token)
        else { return false }
        guard record.outcome == nil else { return true }
        if let outcome { record.outcome = outcome } else { record.isOver = true }
        guard run.info.status != .running || router.engines.context.isFleetHeld.withLock({ $0 }),
            let value = try? JSONCoding.encode(record)
        else { return false }
        let request = ReplaceProgress(progress, of: token.workflowID, run.info.runID, by: value)
        return (try? await router.perform(request, on: token.workflowID)) == true
    }
}

extension WorkflowDescription {
    /// Returns nil if the token's assignment is over.
    func assignment(of token: TaskToken) -> (progress: Progress, record: TaskRecord)? {
        guard !info.status.isFinished else { return nil }
        let digest = token.digest
        for progress in progress {
            let record = try? JSONCoding.decode(TaskRecord.self, from: progress.value)
            if let record, record.digest == digest, record.isOver != true { return (progress, record) }
        }
        return nil
    }
}

extension RunExecution {
    /// Returns the outcome that a task's open attempt had before this execution.
    func keptOutcome(of step: StepKey) -> TaskOutcome? {
        guard let progress = recorded.openProgress(of: step), let json = try? readable(progress.value)
        else { return nil }
        return (try? JSONCoding.decode(TaskRecord.self, from: json))?.outcome
    }
}
