package import FlotillaRaft
package import FlotillaValues

/// Begins a run with what another one has recorded before a step. It may be sent again: the new run's id is in it.
package struct ForkRunRequest: RunRequest {
    package typealias Reply = StartedRun
    package static let name = "fork"
    package var id: String
    package var step: String
    package var occurrence: UInt64
    /// Nil makes one.
    package var newID: String?
    package var runID: RunID
    package var placement = StartRunRequest.Placement.alone
    /// The only group that may take the new ID, if there is one.
    package var group: GroupID?
    /// Nil keeps the version of the source.
    package var version: UInt32?

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> StartedRun { try await engine.fork(self) }

    package init(
        id: String, step: String, occurrence: UInt64, newID: String? = nil, runID: RunID,
        placement: StartRunRequest.Placement = StartRunRequest.Placement.alone, group: GroupID? = nil
    ) {
        self.id = id
        self.step = step
        self.occurrence = occurrence
        self.newID = newID
        self.runID = runID
        self.placement = placement
        self.group = group
    }
}
