package import FlotillaActors
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

/// What a migrator asks of another group's state. The answer leaves nothing out that was committed there before the
/// question, and stands in nobody's log.
package protocol GroupQuestion: Codable, Sendable {
    associatedtype Reply: Codable & Sendable
    /// What it is called on the wire, for ever.
    static var name: String { get }
    /// On the group's loop. Must be short.
    func answer(_ state: WorkflowState) -> Reply
}

/// What the group knows of slots, one answer for each.
package struct SlotsQuestion: GroupQuestion {
    package static let name = "askOfSlots"
    package var slots: [Int]

    package func answer(_ state: WorkflowState) -> [SlotKnowledge] {
        slots.map { SlotKnowledge(state.transfers.slots[$0]) }
    }
}

/// Whether the group has taken a run that was to move there.
package struct RunQuestion: GroupQuestion {
    package static let name = "askOfRun"
    package var workflowID: String
    package var runID: RunID

    package enum Reply: String, Codable, Sendable {
        /// The run is here, or has ended here.
        case taken
        /// The id belongs to another run here.
        case conflict
        /// It was never here, or has left.
        case unknown
    }

    package func answer(_ state: WorkflowState) -> Reply {
        let key = RunKey(defaultNamespace, workflowID)
        let known = state.runs.outline(key)?.runID ?? state.transfers.frozenRun(key)?.runID
        if known == runID || state.transfers.releases[runID] != nil { return .taken }
        let other = known ?? state.transfers.addresses[key]?.runID
        return other == nil || other == runID ? .unknown : .conflict
    }
}

/// A question as it travels to a member of the group.
package struct AskGroup<Question: GroupQuestion>: NodeLevelRequest {
    package typealias Reply = Question.Reply
    package static var name: String { Question.name }
    package var group: GroupID
    /// An earlier one does not know what this one did.
    package var incarnation: UInt64
    package var question: Question

    package func perform(on node: AnsweringNode) async throws -> Reply { try await perform(on: node.core) }

    package func perform(on core: NodeCore) async throws -> Reply {
        guard let hosted = core.hosted[group], hosted.identity.incarnation == incarnation else {
            throw WorkflowError(.unavailable, "\(core.node) has no replica of \(group), incarnation \(incarnation)")
        }
        try await hosted.barrier()
        let question = question
        let answer = try await hosted.withState { ($0 as? WorkflowStateMachine).map { question.answer($0.state) } }
        guard let answer else { throw WorkflowError(.unexpectedAnswer, "\(group) runs no workflows") }
        return answer
    }
}
