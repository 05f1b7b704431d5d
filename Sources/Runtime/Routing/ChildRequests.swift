import FlotillaActors
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

// What groups tell each other of parents and children. Each may be sent again.

package struct ReportChildEnd: RunRequest {
    package typealias Reply = Nothing
    package static let name = "childEnd"
    package var parent: RunRelations.Parent
    package var child: RunID
    /// A `WorkflowOutcome` in JSON.
    @Base64 package var outcome: [UInt8]

    package var subject: String? { parent.workflowID }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.reportEnd(to: parent, of: child, outcome)
        return Nothing()
    }
}

package struct CloseChild: RunRequest {
    package struct Reply: Codable, Sendable {
        var isSpared: Bool?
    }

    package static let name = "closeChild"
    package var id: String
    package var parent: RunID
    package var policy: ParentClosePolicy
    /// See `OutboxDelivery.sparesSlot`.
    var sparesSlot: Bool?
    var hasTimedOut: Bool?
    var sparesCleanup: Bool?
    var mayBeRetried: Bool?
    var cancelsChildrenFrom: Int64?

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        let key = RunKey(defaultNamespace, id)
        if sparesSlot == true, try await engine.environment.withMachine({ $0.state.holdsWantedSlot(key) }) {
            return Reply(isSpared: true)
        }
        try await engine.closeChild(
            id, of: parent, policy, hasTimedOut: hasTimedOut == true, sparesCleanup: sparesCleanup == true,
            mayBeRetried: mayBeRetried == true, cancelsChildrenFrom: cancelsChildrenFrom ?? 0)
        return Reply()
    }
}

package struct CancelChild: RunRequest {
    package typealias Reply = Nothing
    package static let name = "cancelChild"
    package var id: String
    package var parent: RunID
    /// Whether a retry of the cancelled caller brings the child back.
    var mayBeRetried: Bool

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.cancelChild(id, of: parent, mayBeRetried: mayBeRetried)
        return Nothing()
    }
}

package struct RetryChild: RunRequest {
    package typealias Reply = Nothing
    package static let name = "retryChild"
    package var id: String
    package var parent: RunRelations.Parent
    package var isWithdrawn: Bool?

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.retryChild(id, of: parent, isWithdrawn: isWithdrawn == true)
        return Nothing()
    }
}
