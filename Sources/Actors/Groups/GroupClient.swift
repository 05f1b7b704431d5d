public import FlotillaRaft

/// The interface of a group for higher layers, usable from any task. In production, it is a node's handle to a Raft
/// group.
public protocol GroupClient: Sendable {
    /// The node that makes the requests.
    var node: NodeID { get }

    /// Replicates one command, and waits until this node has applied it.
    ///
    /// The command is resent automatically while its outcome is unknown, and is applied at most once.
    /// - Throws: `GroupError`; `CancellationError` if the task is cancelled, in which case the command may still be
    ///   applied.
    func propose(_ operations: [Operation], ownerEpoch: UInt64) async throws -> Answer

    /// Waits until this node has applied everything that was committed before the call (read index).
    func barrier() async throws

    /// Runs `body` on the group's loop with this node's current state. The closure must be short.
    func withState<Result: Sendable>(_ body: @escaping @Sendable (any StateMachine) -> Result) async throws -> Result
}

/// A client that can be asked without a task that waits.
package protocol GroupProposer: GroupClient {
    /// As `propose(_:ownerEpoch:)`.
    /// - Parameter completion: called once: on the group's loop, or by the caller where the group takes nothing.
    func propose(
        _ operations: [Operation], ownerEpoch: UInt64,
        completion: @escaping @Sendable (Result<Answer, any Error>) -> Void)

    /// Runs `body` on the group's loop with the state as it stands on this node, unless the group has stopped. Must be
    /// short.
    func inspect(_ body: @escaping @Sendable (any StateMachine) -> Void)

    /// Does `barrier` and then `withState`, for which a group wakes the task once.
    func readState<Result: Sendable>(_ body: @escaping @Sendable (any StateMachine) -> Result) async throws -> Result
}

extension GroupProposer {
    package func readState<Result: Sendable>(_ body: @escaping @Sendable (any StateMachine) -> Result) async throws
        -> Result
    {
        try await barrier()
        return try await withState(body)
    }
}

/// An error from a request to a group.
public struct GroupError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable {
        /// Too many requests are pending. Retry later.
        case overloaded
        /// This node's log disk is full. The request had no effect, and another node may accept it.
        case diskFull
        /// The command exceeds the size limit.
        case tooLarge
        /// The request timed out, and its outcome is unknown.
        case timedOut
        /// The group stopped on this node because of an unknown command, a disk failure or a shutdown.
        case stopped
        case unknownGroup
    }
    public var code: Code
    public var message: String
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { "\(code.rawValue): \(message)" }
}
