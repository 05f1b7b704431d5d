import FlotillaValues
public import FlotillaWorkflows

extension WorkflowClient {
    /// Returns a client whose starts, signals, updates and queries run inside an interceptor.
    public func intercepted(by interceptor: some WorkflowInterceptor) -> any WorkflowClient {
        InterceptedClient(base: channel.base, interceptor: interceptor)
    }

    /// Returns a client whose starts, signals and updates carry these headers. See `WorkflowContext.headers`.
    public func withHeaders(_ headers: [String: String]) -> any WorkflowClient {
        intercepted(by: FixedHeaders(headers: headers))
    }
}

private struct FixedHeaders: WorkflowInterceptor {
    let headers: [String: String]

    func intercept<Result>(_ call: InterceptedCall, next: (InterceptedCall) async throws -> Result) async throws
        -> Result
    {
        var call = call
        call.headers.merge(headers) { outer, _ in outer }
        return try await next(call)
    }
}

private struct InterceptedClient: WorkflowClient, RequestChannel {
    let base: any RequestChannel
    let interceptor: any WorkflowInterceptor

    var channel: WorkflowChannel { WorkflowChannel(self) }

    func start(_ start: ClientStart) async throws -> StartedRun { try await perform(Requests.Start(start)) }

    func outcome(of id: String, timeout: Duration?) async throws -> WorkflowOutcome? {
        try await base.outcome(of: id, timeout: timeout)
    }

    func perform<Request: WorkflowRequest>(_ request: Request) async throws -> Request.Reply {
        try await intercept(request) { try await base.perform($0) }
    }

    func wait<Request: WaitingRequest>(for request: Request) async throws -> Request.Reply {
        try await intercept(request) { try await base.wait(for: $0) }
    }

    private func intercept<Request: WorkflowRequest>(
        _ request: Request, _ send: (Request) async throws -> Request.Reply
    ) async throws -> Request.Reply {
        guard let call = try request.interceptedCall() else { return try await send(request) }
        return try await interceptor.intercept(call) { call in
            var request = request
            request.setHeaders(try RunHeaders(call.headers))
            return try await send(request)
        }
    }
}
