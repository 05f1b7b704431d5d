package import FlotillaWorkflows

/// The API that starts, inspects and controls workflows, schedules and durable objects.
///
/// ``Node`` and ``FlotillaClient`` conform to it, so code that takes `some WorkflowClient` works inside and outside the
/// fleet. Either one reaches every run of the fleet. Cancelling the calling task ends a wait with `CancellationError`,
/// and does not affect the run.
public protocol WorkflowClient: Sendable {
    /// The channel that carries the requests. A type that wraps a node or a client returns the channel of that.
    var channel: WorkflowChannel { get }
}

/// An opaque path from a ``WorkflowClient`` to its fleet.
public struct WorkflowChannel: Sendable {
    let base: any RequestChannel

    package init(_ base: any RequestChannel) { self.base = base }
}

/// The untyped requests that the methods of `WorkflowClient` are written on.
package protocol RequestChannel: Sendable {
    /// A start without further options, which nodes of every version know.
    func start(_ start: ClientStart) async throws -> StartedRun
    /// - Returns: nil if the timeout expires.
    func outcome(of id: String, timeout: Duration?) async throws -> WorkflowOutcome?
    func perform<Request: WorkflowRequest>(_ request: Request) async throws -> Request.Reply
    /// - Returns: a pending reply only after the request's timeout.
    func wait<Request: WaitingRequest>(for request: Request) async throws -> Request.Reply
}

extension WorkflowClient {
    func perform<Request: WorkflowRequest>(_ request: Request) async throws -> Request.Reply {
        try await channel.base.perform(request)
    }
}
