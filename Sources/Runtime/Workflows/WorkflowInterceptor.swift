import FlotillaValues

/// A hook around client calls, workflow functions, handlers and steps, for tracing, metrics or a tenant's context.
///
/// Install it with `intercepted(by:)` on a workflow and on a client. Around a workflow function or a handler, it runs in
/// every replay, so it must be deterministic there.
public protocol WorkflowInterceptor: Sendable {
    /// Calls `next` once and returns its result, or throws. `next` uses the headers of the call that you pass.
    func intercept<Result>(
        _ call: InterceptedCall, next: (InterceptedCall) async throws -> Result
    ) async throws -> Result
}

/// An operation that a ``WorkflowInterceptor`` sees.
public struct InterceptedCall: Sendable {
    /// The kind of an operation.
    public enum Kind: String, Sendable {
        /// A client starts a run.
        case start
        /// A client sends a signal.
        case signal
        /// A client sends an update.
        case update
        /// A client sends a query, which carries no headers.
        case query
        /// A workflow function runs or is replayed.
        case workflow
        /// The handler of a signal or an update runs or is replayed.
        case handler
        /// A step makes an attempt.
        case step
    }

    /// The kind of the operation.
    public let kind: Kind
    /// The name of the workflow, the message or the step.
    public let name: String
    /// The run's workflow ID.
    public let workflowID: String
    /// The headers that a client sends, or that the code sees and passes on.
    public var headers: [String: String]

    package init(_ kind: Kind, _ name: String, workflowID: String, headers: [String: String]) {
        (self.kind, self.name, self.workflowID, self.headers) = (kind, name, workflowID, headers)
    }
}

extension RegisterableWorkflow {
    /// Returns a definition whose function, handlers and steps run inside an interceptor. The last one added is outermost.
    public func intercepted(by interceptor: some WorkflowInterceptor) -> WorkflowDefinition {
        var definition = definition
        definition.run = { [run = definition.run, name = definition.name] input, context in
            var inner = context
            inner.interceptors.append(interceptor)
            return try await context.intercept(.workflow, name, by: [interceptor]) { try await run(input, inner) }
        }
        return definition
    }
}

extension WorkflowContext {
    /// - Parameter chain: nil for all of the workflow's interceptors.
    func intercept<Result>(
        _ kind: InterceptedCall.Kind, _ name: String, by chain: ArraySlice<any WorkflowInterceptor>? = nil,
        _ body: () async throws -> Result
    ) async throws -> Result {
        let chain = chain ?? interceptors[...]
        guard let first = chain.first else { return try await body() }
        return try await first.intercept(InterceptedCall(kind, name, workflowID: workflowID, headers: headers)) {
            call in
            try await BranchScope.with(
                { $0.headers = call.headers }, { try await intercept(kind, name, by: chain.dropFirst(), body) })
        }
    }
}
