import FlotillaActors
public import FlotillaRuns

extension WorkflowEngine {
    /// Returns every workflow version that a node has ever registered.
    /// - Throws: `WorkflowError` with `unavailable` or `stopped`; `CancellationError`.
    public func versions() async throws -> [WorkflowVersion] {
        try await namingErrors { [environment] in
            try await environment.client.barrier()
            return try await environment.withMachine { $0.state.versions }
        }
    }
}
