import FlotillaActors
package import FlotillaFleet
package import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

/// Groups and the fleet, for those who look after groups on their leaders.
package protocol GroupAccess: Sendable {
    /// What this node knows of the fleet.
    var view: ManagementState { get }
    /// Runs `body` where the group's state is, if this node leads the group. Must be short.
    /// - Returns: nil where it does not lead.
    func leading<Result: Sendable>(
        _ group: GroupID, _ body: @escaping @Sendable (WorkflowStateMachine) -> Result
    ) async throws -> Result?
    /// Proposes to a group, on any of its members.
    /// - Throws: anything where nobody answered; it may have been done. `CancellationError`.
    func propose(_ operations: [WorkflowOperation], to group: GroupID) async throws -> WorkflowAnswer
    /// Waits before something is tried again.
    /// - Parameter attempt: how often it has failed, from 1.
    func pause(attempt: Int) async throws
    func log(_ message: String, group: GroupID, isError: Bool)
}

/// What the migrator of a cluster's runs needs beside that.
package protocol MigrationAccess: GroupAccess {
    /// As `view`, not older than the call.
    func freshView() async throws -> ManagementState
    /// Looks at a group's state, on any of its members, behind all that was committed there before the call.
    /// - Throws: anything where nobody answered; `CancellationError`.
    func ask<Question: GroupQuestion>(_ question: Question, of group: GroupID) async throws -> Question.Reply
    /// Proposes one command per operation, in order, without waiting for each commit in turn.
    /// - Returns: one answer per operation.
    /// - Throws: anything if an answer is missing; any of the commands may have been applied.
    func proposeEach(_ operations: [TransferOperation], to group: GroupID) async throws -> [WorkflowAnswer]
}

extension MigrationAccess {
    /// As `proposeEach`.
    /// - Throws: also `Refused`, if any command is refused.
    package func applyEach(_ operations: [TransferOperation], to group: GroupID) async throws -> [OperationResult] {
        guard !operations.isEmpty else { return [] }
        let answers = try await proposeEach(operations, to: group)
        guard answers.count == operations.count else {
            throw WorkflowError(.unexpectedAnswer, "\(group) answered for other commands")
        }
        return try answers.map { try $0.results(count: 1, from: group)[0] }
    }
}

extension GroupAccess {
    /// Proposes one operation of a transfer.
    package func propose(_ operation: TransferOperation, to group: GroupID) async throws -> WorkflowAnswer {
        try await propose([.transfer(operation)], to: group)
    }

    /// The same where a refusal means that it has to be tried again.
    /// - Throws: also `Refused`.
    package func apply(_ operation: TransferOperation, to group: GroupID) async throws -> OperationResult {
        try await apply([.transfer(operation)], to: group)[0]
    }

    package func apply(_ operations: [WorkflowOperation], to group: GroupID) async throws -> [OperationResult] {
        try await propose(operations, to: group).results(count: operations.count, from: group)
    }
}

extension WorkflowAnswer {
    fileprivate func results(count: Int, from group: GroupID) throws -> [OperationResult] {
        switch self {
        case .applied(let results) where results.count == count: return results
        case .refused(let code?, let message): throw Refused(code, message)
        case .refused(nil, let message): throw WorkflowError(.unexpectedAnswer, message)
        case .applied: throw WorkflowError(.unexpectedAnswer, "\(group) answered for other operations")
        }
    }
}
