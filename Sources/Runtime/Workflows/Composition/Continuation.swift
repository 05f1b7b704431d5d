import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues

extension WorkflowContext {
    /// The number of this execution of the run, starting at 1. See `continueAsNew`.
    public var executionNumber: Int { Int(clamping: execution.recorded.execution) }

    /// Ends this execution, and starts a new one with the same workflow ID, a new input and an empty history.
    ///
    /// Use this method in a workflow that never ends, to keep its history from growing without bound. It does not
    /// return.
    ///
    /// ```swift
    /// let account = Workflow("account", version: 1) { (balance: Int, context: WorkflowContext) async throws -> Int in
    ///     var balance = balance
    ///     for _ in 0..<1_000 { balance += try await context.receive(deposit) }
    ///     try await context.continueAsNew(balance)
    /// }
    /// ```
    /// From this call on, no branch receives a message. Attributes, unreceived signals and unanswered updates carry over. Callers that wait for the result keep waiting.
    /// This execution's history is retained like that of a finished run. Its ID is the workflow ID, "~" and the
    /// execution number, such as `account-7~1`.
    ///
    /// Swift child tasks of the workflow function are cancelled. Each child workflow is handled according to its
    /// `ParentClosePolicy`, and the next execution does not receive its result.
    /// - Parameter version: the workflow version of the next execution. Nil keeps the current version.
    /// - Throws: `CancellationError` on success. Otherwise, `WorkflowError` with `unknownWorkflow` if no node ever
    ///   registered that version, `resultTooLarge` or `unencodable`, and once with `cancelled`.
    public func continueAsNew<Input: Encodable>(_ input: Input, version: Int? = nil) async throws -> Never {
        try await execution.continueAsNew(
            try encodeValue(input, "the input of the next execution"), version: version.map { UInt32(clamping: $0) },
            keeping: [])
    }
}

extension RunExecution {
    /// - Parameter kept: children that the next execution can ask for, by the keys that they were started under.
    package func continueAsNew(_ input: [UInt8], version: UInt32?, keeping kept: [StepKey]) async throws -> Never {
        try checkOutsideStep("continueAsNew")
        let record = RecordKey(.step, StepKey.continuation)
        // The input is fixed, so a message that another branch received from now on would be lost.
        state.withLock { $0.scheduler.isHoldingMessages = semantics != .v1 }
        defer {
            state.withLock { $0.scheduler.isHoldingMessages = false }
            executor.wake()
        }
        // It hears of a cancellation even inside a shield, because the next execution would not.
        let reply = try await BranchScope.with(
            { $0.isShielded = false }, { try await schedule(record, semantics == .v2 ? .wait : .step) })
        if case .cancelled = reply { throw Self.cancelled }
        // Only reached if the run goes on as this execution.
        defer { state.withLock { _ = $0.scheduler.remove(record) } }
        // What the body has not received the next execution does.
        try await receiptsAreRecorded()
        let limit = environment.limits.inputBytesMax
        guard input.count <= limit else {
            throw WorkflowError(
                .resultTooLarge, "the input of the next execution takes \(input.count) bytes, the limit is \(limit)")
        }
        let type = WorkflowType(recorded.type.name, version: version ?? recorded.type.version)
        // An unknown version is refused without a record, so the history may rightly continue after such a call.
        if type == recorded.type { try checkContinuation() }
        let formerID = RunID(
            milliseconds: environment.loop.wallNow.nanoseconds / 1_000_000,
            random: (environment.random(), environment.random()))
        do {
            _ = try await proposeUncancellably(
                .composition(
                    .continueRun(
                        .init(
                            run: address, type: type,
                            input: try environment.codec.encode(JSONCoding.canonical(input)), formerID: formerID,
                            kept: kept))))
        } catch let refused as Refused where refused.code == .unknownWorkflow {
            throw WorkflowError(.unknownWorkflow, refused.message)
        }
        // The next execution has another owner, or this one anew.
        throw halt(.lost)
    }
}
