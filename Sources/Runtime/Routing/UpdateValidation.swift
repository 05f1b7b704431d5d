import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues
import FlotillaWorkflows

/// Asks an update's validator before the update is sent. Without a verdict it is sent, and validated at its receipt.
struct UpdateValidation: Sendable {
    /// The run's owner, which can answer without a replay.
    struct Place: Codable, Sendable {
        var node: NodeID
        var group: GroupID
    }

    /// The longest delay of an update whose run has no free worker.
    private static let timeout: Duration = .seconds(2)

    let router: WorkflowRouter
    let update: SendUpdate

    func refusal(at place: Place) async throws -> WorkflowFailure? {
        let verdict = await withThrowingTaskGroup(of: WorkflowFailure?.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await ask(place) }
            group.addTask {
                try await router.core.loop.sleep(for: Self.timeout)
                return nil
            }
            return await group.nextResult()
        }
        try Task.checkCancellation()
        guard case .success(let refusal?)? = verdict else { return nil }
        do {
            // A duplicate may have been accepted meanwhile, and may be the very reason for the refusal.
            _ = try await router.outcome(ofUpdate: update.updateID, name: update.update, of: update.id, timeout: .zero)
            return nil
        } catch let error as WorkflowError where error.code == .notFound {
            return refusal
        }
    }

    private func ask(_ place: Place) async throws -> WorkflowFailure? {
        let query = AskQuery(
            id: update.id, query: ValidationQuery.name(of: update.update),
            input: try JSONCoding.encode(ValidationQuery(input: update.input, headers: update.headers)))
        let attempt =
            try await place.node == router.core.node
            ? router.engines.engine(of: place.group).attempt(query) : router.ask(query, place.node, group: place.group)
        guard case .value(let reply) = attempt else { return nil }
        return try JSONCoding.decode(WorkflowFailure?.self, from: AskQuery.typed(reply).output)
    }
}
