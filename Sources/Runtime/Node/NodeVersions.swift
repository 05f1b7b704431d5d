import FlotillaRouting
public import FlotillaRuns

extension Node {
    /// Returns every workflow version that was ever registered, with the live nodes that have it and the number of runs
    /// that need it.
    public func workflowVersions() async throws -> WorkflowVersions { try await router.versions() }
}
