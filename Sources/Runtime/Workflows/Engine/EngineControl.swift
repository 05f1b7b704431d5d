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
        let operation = WorkflowOperation.controlRun(
            .init(workflowID: id, action: action, reason: reason, accepts: accepts))
        return try await apply(operation, to: id)
    }

    /// Resumes a run for a bulk operation.
    package func resume(_ id: String, by order: BulkOrder) async throws -> WorkflowInfo {
        var control = WorkflowOperation.ControlRun(
            workflowID: id, action: .resume, reason: order.reason, accepts: order.accepts == true)
        if environment.context.featureLevel.agreed >= FeatureLevel.release4 {
            control.orderedAt = order.filter.createdBefore ?? 0
        }
        return try await apply(.controlRun(control), to: id)
    }

    package func move(_ id: String, to target: WorkflowTarget) async throws -> WorkflowInfo {
        let run = try await recordedRun(RunKey(defaultNamespace, id))
        guard !run.type.name.hasPrefix("$") else {
            throw WorkflowError(.wrongState, "'\(id)' is an internal workflow and cannot be moved")
        }
        let version = target.version ?? run.type.version
        let builds = environment.context.route(of: run.type.name)?.builds[version] ?? []
        if let build = target.build, !builds.contains(build) {
            throw WorkflowError(
                .unknownWorkflow,
                "no worker of build '\(build)' has version \(version) of '\(run.type.name)'; see 'flotilla workflow versions'"
            )
        }
        let address = RunAddress(workflowID: id, runID: run.runID)
        return try await apply(.moveRun(address, from: run.type, to: target, builds: builds), to: id)
    }

    func apply(_ operation: WorkflowOperation, to id: String) async throws -> WorkflowInfo {
        let key = RunKey(defaultNamespace, id)
        let info = try await namingErrors { [environment] in
            _ = try environment.result(
                of: try await environment.client.propose([operation.encoded], ownerEpoch: 0))
            return try await environment.withMachine { machine in
                machine.state.info(of: key)
            }
        }
        guard let info else { throw notFound(id) }
        return info
    }
}
