import FlotillaActors
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

/// A durable one-way message to a run. Declare it once, and use it in both the workflow function and the senders.
///
/// ```swift
/// let approval = WorkflowSignal<Approval>("approval")
/// let decision = try await context.receive(approval)                                   // in the body
/// try await node.signal("order-17", approval, Approval(by: "ann"))                      // from outside
/// ```
public struct WorkflowSignal<Value: Codable & Sendable>: Sendable {
    /// The signal's name.
    public let name: String

    /// Declares a signal.
    /// - Parameter name: 1 to `WorkflowLimits.nameBytesMax` bytes. The name must not start with "$".
    public init(_ name: String) {
        preconditionIsName(name)
        self.name = name
    }
}

/// A durable request that a workflow function validates, executes and answers, once per update ID.
public struct WorkflowUpdate<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The update's name.
    public let name: String

    /// Declares an update.
    /// - Parameter name: 1 to `WorkflowLimits.nameBytesMax` bytes. The name must not start with "$".
    public init(_ name: String) {
        preconditionIsName(name)
        self.name = name
    }
}

package func preconditionIsName(_ name: String) {
    precondition(
        !name.isEmpty && name.utf8.count <= WorkflowLimits.nameBytesMax && !name.hasPrefix("$"),
        "'\(name)' is not a name of 1 to \(WorkflowLimits.nameBytesMax) bytes that does not begin with '$'")
}

extension WorkflowContext {
    // MARK: Signals

    /// Waits for the next signal of this name, and records its receipt.
    ///
    /// Signals are received once, in the order in which they were acknowledged. Signals that arrive before this call
    /// are buffered.
    ///
    /// A new signal that does not decode as `Value` is rejected, which shows in the log and in the run's history. If
    /// the deployed code cannot decode a signal that the run has already received, the run is paused.
    /// Branches that wait for the same name get its signals in call order.
    /// - Throws: `WorkflowError` with `cancelled`, once; `CancellationError`.
    public func receive<Value>(_ signal: WorkflowSignal<Value>) async throws -> Value {
        while true {
            if case .some(let value) = try await next(signal, within: nil) { return value }
        }
    }

    /// Waits for the next signal of this name, with a timeout. The deadline survives a failover.
    /// - Returns: nil if the timeout expires.
    public func receive<Value>(
        _ signal: WorkflowSignal<Value>, within limit: Duration
    ) async throws -> Value? {
        try await next(signal, within: WaitLimit(limit))
    }

    /// Returns an infinite sequence of the signals of this name.
    public func signals<Value>(_ signal: WorkflowSignal<Value>) -> WorkflowSignals<Value> {
        WorkflowSignals(context: self, signal: signal)
    }

    /// - Returns: nil when the time is over.
    private func next<Value>(_ signal: WorkflowSignal<Value>, within limit: WaitLimit?) async throws -> Value? {
        while true {
            switch try await execution.receive(Mailbox(.signal, signal.name), as: Value.self, within: limit) {
            case .value(let value, _, _, _): return .some(value)
            case .timedOut, .failure: return nil
            case .rejected: continue
            }
        }
    }

    // MARK: Updates

    /// Waits for the next update of this name, and records its receipt.
    ///
    /// Answer the update with `reply` or `reject`. An update whose input cannot be decoded is rejected automatically.
    /// - Throws: the same errors as `receive` for a signal.
    public func receive<Input, Output>(
        _ update: WorkflowUpdate<Input, Output>
    ) async throws -> UpdateRequest<Input, Output> {
        while true {
            switch try await execution.receive(Mailbox(.update, update.name), as: Input.self) {
            case .value(let input, let message, let id, _):
                return UpdateRequest(input: input, id: id, message: message, execution: execution)
            case .rejected(let message, let problem) where execution.semantics == .v1:
                let failure = WorkflowFailure(WorkflowError(.undecodableInput, problem))
                try await execution.reply(to: message, .failure(failure))
            case .rejected, .failure, .timedOut: continue
            }
        }
    }

    // MARK: Awakeables

    /// Creates an awakeable: a durable promise that an external system completes.
    ///
    /// Give its `token` to that system, and wait for `value()`. The creation is recorded.
    /// - Parameter name: the awakeable's name. Each use of a name creates a new occurrence.
    public func awakeable<Value: Codable & Sendable>(
        _ name: String, as type: Value.Type = Value.self
    ) async throws -> Awakeable<Value> {
        try await awakeable(name, as: type, within: nil)
    }

    /// Creates an awakeable with a timeout, a heartbeat timeout, or both.
    ///
    /// The timeout starts at this call, not when you wait for the value.
    ///
    /// ```swift
    /// let scan = try await context.awakeable("scan", as: Report.self, within: .hours(6), heartbeat: .minutes(5))
    /// try await context.step("order the scan") { _ in try await lab.scan(sample, callback: scan.token) }
    /// let report = try await scan.value()
    /// ```
    /// - Parameters:
    ///   - name: the awakeable's name. Each use of a name creates a new occurrence.
    ///   - limit: the time within which the awakeable must be completed. Nil means no timeout.
    ///   - silence: the maximum time between heartbeats. The external system sends them with
    ///     `POST /v1/awakeables/{token}/heartbeat` or `Node.heartbeat`. Nil requires no heartbeats.
    public func awakeable<Value: Codable & Sendable>(
        _ name: String, as type: Value.Type = Value.self, within limit: Duration?, heartbeat silence: Duration? = nil
    ) async throws -> Awakeable<Value> {
        for duration in [limit, silence] {
            guard let duration, duration <= .zero else { continue }
            throw WorkflowError(
                .invalidInput, "awakeable '\(name)' has a timeout of \(duration), which is too short to complete it")
        }
        let limits = MessageOperation.AwakeableLimits(
            total: limit?.clampedNanoseconds, silence: silence?.clampedNanoseconds)
        let (key, token) = try await execution.createAwakeable(name, limits)
        return Awakeable(token: token, key: key, hasEnd: !limits.isEmpty, execution: execution)
    }
}

/// An infinite sequence of the signals of one name.
public struct WorkflowSignals<Value: Codable & Sendable>: AsyncSequence, Sendable {
    package let context: WorkflowContext
    package let signal: WorkflowSignal<Value>

    public struct AsyncIterator: AsyncIteratorProtocol {
        package let context: WorkflowContext
        package let signal: WorkflowSignal<Value>

        public mutating func next() async throws -> Value? { try await context.receive(signal) }
    }

    public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(context: context, signal: signal) }
}

/// An update that the workflow function has received and must answer.
///
/// The first answer is final. Every request with the same update ID gets that answer.
public struct UpdateRequest<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The update's input.
    public let input: Input
    /// The update ID that the sender chose.
    public let id: String
    package let message: StepKey
    package let execution: RunExecution

    /// Answers the update.
    /// - Throws: `WorkflowError` with `resultTooLarge` or `unencodable`; `CancellationError`.
    public func reply(_ output: Output) async throws {
        try await execution.reply(to: message, .value(try encodeMessage(output, "the answer to update '\(id)'")))
    }

    /// Rejects the update. The sender gets `WorkflowError.Code.rejected`.
    public func reject(_ reason: String) async throws {
        let failure = WorkflowFailure(WorkflowError(.rejected, reason))
        try await execution.reply(to: message, .failure(failure))
    }
}

/// A durable promise that an external system completes once, with `POST /v1/awakeables/{token}` or `Node.resolve`.
public struct Awakeable<Value: Codable & Sendable>: Sendable {
    /// An unguessable token that identifies the awakeable and its run. It consists of letters, digits, "-" and "_".
    public let token: String
    package let key: StepKey
    package let hasEnd: Bool
    package let execution: RunExecution

    /// Waits until the awakeable is completed, and returns its value.
    /// - Throws: `WorkflowError` with `rejected` if the external system rejected it, with the reason in `failure`;
    ///   `timedOut` if the awakeable's own timeout expired; `undecodableResult`; once with `cancelled`;
    ///   `CancellationError`.
    public func value() async throws -> Value {
        guard case .some(let value) = try await wait(within: nil) else {
            throw WorkflowError(.timedOut, "awakeable '\(key.name)' was not completed in time")
        }
        return value
    }

    /// Waits for the awakeable's value, with a timeout. The deadline survives a failover.
    /// - Returns: nil if the timeout expires.
    public func value(within limit: Duration) async throws -> Value? {
        try await wait(within: WaitLimit(limit))
    }

    /// - Returns: nil when the time is over. Nothing is an answer as well.
    private func wait(within limit: WaitLimit?) async throws -> Value? {
        switch try await execution.receive(Mailbox(awakeable: key), as: Value.self, within: limit, hasEnd: hasEnd) {
        case .timedOut: return nil
        case .failure(let failure):
            throw WorkflowError(.rejected, "awakeable '\(key.name)' was rejected: \(failure)", failure: failure)
        case .rejected(_, let problem): throw WorkflowError(.undecodableResult, problem)
        case .value(let value, _, _, _): return .some(value)
        }
    }
}

/// A message's JSON.
/// - Throws: `WorkflowError` with `unencodable`, or `resultTooLarge` above `WorkflowLimits.messageBytesMax`.
package func encodeMessage<Value: Encodable>(_ value: Value, _ what: @autoclosure () -> String) throws -> [UInt8] {
    let bytes = try encodeValue(value, what())
    guard bytes.count <= WorkflowLimits.messageBytesMax else {
        throw WorkflowError(
            .resultTooLarge, "\(what()) takes \(bytes.count) bytes, the limit is \(WorkflowLimits.messageBytesMax)")
    }
    return bytes
}
