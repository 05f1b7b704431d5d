import FlotillaActors
public import FlotillaRuns
public import FlotillaValues

extension WorkflowEngine {
    /// Applies a `WorkflowAction` to a run. You can call this method on any node.
    /// - Parameter reason: a note that is stored with the run, of at most `WorkflowLimits.reasonBytesMax` bytes. It can
    ///   be empty.
    /// - Returns: the state of the run after the action.
    /// - Throws: `WorkflowError` with `notFound`; `wrongState` if the run's status does not allow the action;
    ///   `invalidInput` if the reason is too long; `overloaded`, `diskFull`, `unavailable` or `stopped`;
    ///   `CancellationError`.
    @discardableResult
    public func control(_ id: String, _ action: WorkflowAction, reason: String = "") async throws -> WorkflowInfo {
        try await control(id, action, reason: reason, accepts: false)
    }

    package func control(_ id: String, _ action: WorkflowAction, reason: String, accepts: Bool) async throws
        -> WorkflowInfo
    {
        guard reason.utf8.count <= WorkflowLimits.reasonBytesMax else {
            throw WorkflowError(
                .invalidInput,
                "a reason must not exceed \(WorkflowLimits.reasonBytesMax) bytes, got \(reason.utf8.count)")
        }
        let key = RunKey(defaultNamespace, id)
        let operation = WorkflowOperation.controlRun(
            .init(workflowID: id, action: action, reason: reason, accepts: accepts))
        let info = try await namingErrors { [environment] in
            _ = try environment.result(
                of: try await environment.client.propose([operation.encoded], ownerEpoch: 0))
            return try await environment.withMachine { machine in
                machine.state.visibleRun(key).map { WorkflowInfo($0, key: key) }
            }
        }
        guard let info else { throw notFound(id) }
        return info
    }
}
