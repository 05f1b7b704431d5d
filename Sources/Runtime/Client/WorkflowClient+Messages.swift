import FlotillaRouting
import FlotillaValues
public import FlotillaWorkflows

extension WorkflowClient {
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
        _ = try await perform(
            Requests.Signal(id: id, name: signal.name, value: bytes, sender: sender?.name, number: sender?.number))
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
        let bytes = try encodeValue(input, "update '\(update.name)'")
        let reply = try await channel.base.wait(
            for: Requests.Update(id: id, name: update.name, input: bytes, updateID: updateID, timeout: timeout))
        return try decodeReply(reply.outcome, of: id, to: updateID)
    }

    /// Sends an update, and returns after it is durable. Get its answer later with `result(of:_:updateID:timeout:)`.
    /// - Throws: the errors of `update`, including `rejected` if a validator refuses it before it is recorded.
    public func startUpdate<Input, Output>(
        _ id: String, _ update: WorkflowUpdate<Input, Output>, _ input: Input, updateID: String
    ) async throws {
        let bytes = try encodeValue(input, "update '\(update.name)'")
        let reply = try await perform(
            Requests.Update(id: id, name: update.name, input: bytes, updateID: updateID, timeout: .zero))
        if reply.failure != nil { _ = try decodeReply(reply.outcome, of: id, to: updateID) as Output }
    }

    /// Waits for the answer to an update that any client has sent.
    /// - Parameter timeout: the maximum time to wait. Nil waits for as long as the run is open.
    /// - Throws: the errors of `update`; `WorkflowError` with `notFound` if the run has no update with this ID.
    public func result<Input, Output>(
        of id: String, _ update: WorkflowUpdate<Input, Output>, updateID: String, timeout: Duration? = nil
    ) async throws -> Output {
        let reply = try await channel.base.wait(
            for: Requests.UpdateResult(id: id, name: update.name, updateID: updateID, timeout: timeout))
        return try decodeReply(reply.outcome, of: id, to: updateID)
    }

    /// Sends a read-only query to an open or finished run, and returns the answer.
    ///
    /// The answer reflects everything that was acknowledged before the call. You can ask any node. A worker, or a node of
    /// the run's cluster, must have the workflow's code.
    /// - Throws: `WorkflowError` with `notFound`, `unknownQuery`, `unknownWorkflow` if none of them has
    ///   the code, or `rejected` if the query handler threw.
    public func query<Input, Output>(
        _ id: String, _ query: WorkflowQuery<Input, Output>, _ input: Input
    ) async throws -> Output {
        let bytes = try encodeValue(input, "query '\(query.name)'")
        let reply = try await perform(Requests.Query(id: id, name: query.name, input: bytes))
        return try decodeAnswer(reply.output, toQuery: query.name)
    }

    /// Completes an awakeable with a value. Repeating the call with the same value has no effect.
    /// - Parameter token: the token that the run handed out.
    /// - Throws: `WorkflowError` with `notFound`; `alreadyCompleted` if the awakeable was completed with a different
    ///   outcome.
    public func resolve<Value: Encodable>(_ token: String, _ value: Value) async throws {
        let bytes = try encodeValue(value, "the value of an awakeable")
        _ = try await perform(Requests.Complete(token: token, value: bytes, reason: ""))
    }

    /// Rejects an awakeable. The run's wait throws `WorkflowError.Code.rejected`.
    public func reject(_ token: String, reason: String) async throws {
        _ = try await perform(Requests.Complete(token: token, value: nil, reason: reason))
    }

    /// Rejects an awakeable with an error. The workflow finds the error's type and message in the `failure` of the
    /// `WorkflowError` that it catches.
    public func reject(_ token: String, throwing error: any Error) async throws {
        let failure = WorkflowFailure(error)
        _ = try await perform(Requests.Complete(token: token, value: nil, reason: failure.message, type: failure.type))
    }

    /// Sends a heartbeat for an awakeable that has a heartbeat timeout.
    /// - Throws: `WorkflowError` with `notFound`; `wrongState` if the run no longer waits for the awakeable.
    public func heartbeat(_ token: String) async throws {
        _ = try await perform(Requests.Heartbeat(token: token))
    }
}
