import FlotillaActors
import FlotillaIO
import FlotillaRouting
import FlotillaValues
public import FlotillaWorkflows

// What a running workflow is told and asked, by any node.

extension Node {
    /// Sends a signal to a run, and returns after the signal is durable on a quorum.
    ///
    /// Signals are received once, in the order in which they were acknowledged. A signal is buffered until the workflow
    /// function asks for it.
    /// - Parameter sender: a sender ID and a sequence number, which starts at 1 for each run. Pass them to retry a
    ///   signal safely: duplicates are dropped. Pass nil if you do not retry.
    /// - Throws: `WorkflowError` with `notFound`; `wrongState` if the run has finished; `mailboxFull` if the run has
    ///   too many pending messages; `messageOutOfOrder`.
    public func signal<Value>(
        _ id: String, _ signal: WorkflowSignal<Value>, _ value: Value,
        from sender: (name: String, number: UInt64)? = nil
    ) async throws {
        let bytes = try encodeValue(value, "signal '\(signal.name)'")
        try await router.signal(id, name: signal.name, value: bytes, from: sender)
    }

    /// Sends an update to a run, and waits for the workflow function's reply.
    /// - Parameters:
    ///   - updateID: the idempotency key. The run executes the update once, and every request with this ID gets the
    ///     same reply.
    ///   - timeout: the maximum time to wait. Nil waits for as long as the run is open.
    /// - Throws: `WorkflowError` with `rejected` if the workflow rejected the update; `timedOut` if the timeout
    ///   expired, in which case the update stays pending; `wrongState` if the run has finished; `conflict` if the ID
    ///   belongs to a different update.
    public func update<Input, Output>(
        _ id: String, _ update: WorkflowUpdate<Input, Output>, _ input: Input, updateID: String,
        timeout: Duration? = nil
    ) async throws -> Output {
        try await router.update(id, update, input, updateID: updateID, timeout: timeout)
    }

    /// Sends a read-only query to an open or finished run, and returns the answer.
    ///
    /// The answer reflects everything that was acknowledged before the call. The node that serves the query must have
    /// the workflow's code. That is this node if it belongs to the run's cluster.
    /// - Throws: `WorkflowError` with `notFound`, `unknownQuery`, `unknownWorkflow` if the serving node does not have
    ///   the code, or `rejected` if the query handler threw.
    public func query<Input, Output>(
        _ id: String, _ query: WorkflowQuery<Input, Output>, _ input: Input
    ) async throws -> Output {
        try await router.query(id, query, input)
    }

    /// Completes an awakeable with a value. Repeating the call with the same value has no effect.
    /// - Parameter token: the token that the run handed out.
    /// - Throws: `WorkflowError` with `notFound`; `alreadyCompleted` if the awakeable was completed with a different
    ///   outcome.
    public func resolve<Value: Encodable>(_ token: String, _ value: Value) async throws {
        try await router.complete(token, value: try encodeValue(value, "the value of an awakeable"))
    }

    /// Rejects an awakeable. The run's wait throws `WorkflowError.Code.rejected`.
    public func reject(_ token: String, reason: String) async throws {
        try await router.complete(token, value: nil, reason: reason)
    }

    /// Rejects an awakeable with an error. The workflow finds the error's type and message in the `failure` of the
    /// `WorkflowError` that it catches.
    public func reject(_ token: String, throwing error: any Error) async throws {
        let failure = WorkflowFailure(error)
        try await router.complete(token, value: nil, reason: failure.message, type: failure.type)
    }

    /// Sends a heartbeat for an awakeable that has a heartbeat timeout.
    /// - Throws: `WorkflowError` with `notFound`; `wrongState` if the run no longer waits for the awakeable.
    public func heartbeat(_ token: String) async throws {
        try await router.heartbeat(token)
    }

    // MARK: For the HTTP interface

    func signalWorkflow(
        _ id: String, namespace: String, name: String, value: JSONText, from sender: (name: String, number: UInt64)?
    ) async throws {
        try Self.checkNamespace(namespace)
        try await router.signal(id, name: name, value: value.bytes, from: sender)
    }

    func updateWorkflow(
        _ id: String, namespace: String, name: String, input: JSONText, updateID: String?, wait: Duration
    ) async throws -> (id: String, outcome: UpdateOutcome?) {
        try Self.checkNamespace(namespace)
        let router = try await router
        let updateID = updateID ?? router.randomName()
        let outcome = try await router.update(
            id, name: name, input: input.bytes, updateID: updateID, timeout: wait)
        return (updateID, outcome)
    }

    func queryWorkflow(_ id: String, namespace: String, name: String, input: JSONText) async throws -> [UInt8] {
        try Self.checkNamespace(namespace)
        return try await router.query(id, name: name, input: input.bytes)
    }

    func completeAwakeable(_ token: String, value: JSONText?, reason: String, type: String?) async throws {
        try await router.complete(token, value: value?.bytes, reason: reason, type: type)
    }
}
