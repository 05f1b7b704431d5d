import FlotillaValues

extension WorkflowContext {
    /// The headers of the run's start, such as a tenant. In a handler, those of its message take precedence.
    ///
    /// Steps see them too. Children, signals to other runs and the next execution inherit them.
    public var headers: [String: String] { BranchScope.current.headers }

    /// Runs `body` with further headers for its steps, children and signals.
    public func withHeaders<Result>(
        _ headers: [String: String], _ body: () async throws -> Result
    ) async rethrows -> Result {
        try await BranchScope.with({ $0.headers.merge(headers) { $1 } }, body)
    }
}

extension RunExecution {
    func texts(of headers: RunHeaders?) throws -> [String: String] {
        try headers.map { try decode($0.payload, "the headers") } ?? [:]
    }

    /// The headers of a child or a signal that the current branch sends.
    func outgoingHeaders() throws -> RunHeaders? {
        try RunHeaders(BranchScope.current.headers, limit: RunHeaders.mergedBytesMax)?.encoded(by: environment.codec)
    }
}
