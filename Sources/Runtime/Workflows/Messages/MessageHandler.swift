import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// A function that runs for each signal or update of one name. See `WorkflowContext.withHandlers`.
public struct MessageHandler: Sendable {
    fileprivate typealias Work = @Sendable () async throws -> Void

    /// Waits for a message, and returns the work of handling it, or nil if no more will come.
    fileprivate let next: @Sendable (WorkflowContext) async throws -> Work?

    /// Handles each signal. If `body` throws, `withHandlers` throws that error.
    public static func on<Value>(
        _ signal: WorkflowSignal<Value>, _ body: @escaping @Sendable (Value) async throws -> Void
    ) -> MessageHandler {
        MessageHandler(Mailbox(.signal, signal.name), HandlerWait()) { (value: Value) in
            try await body(value)
            return []
        }
    }

    /// Handles each update. The sender gets the result of `body`, or its error as a rejection.
    /// - Parameter validator: throws to refuse the update. It must change nothing, and it can run more than once.
    public static func on<Input, Output>(
        _ update: WorkflowUpdate<Input, Output>, validator: (@Sendable (Input) throws -> Void)? = nil,
        _ body: @escaping @Sendable (Input) async throws -> Output
    ) -> MessageHandler {
        let check: UpdateValidator = { bytes in
            // The receipt rejects an input that does not decode, with the reason.
            guard let input = try? JSONCoding.decode(Input.self, from: bytes) else { return nil }
            do { try validator?(input) } catch { return WorkflowFailure(ofValidator: error) }
            return nil
        }
        let wait = validator == nil ? HandlerWait() : HandlerWait(validator: check)
        return MessageHandler(Mailbox(.update, update.name), wait) { (input: Input) in
            try encodeMessage(try await body(input), "the answer to update '\(update.name)'")
        }
    }

    private init<Value: Decodable & Sendable>(
        _ box: Mailbox, _ wait: HandlerWait, _ body: @escaping @Sendable (Value) async throws -> [UInt8]
    ) {
        next = { context in
            let execution = context.execution
            func receive() async throws -> HandledMessage<Value>? {
                do {
                    return try await execution.nextMessage(in: box, as: Value.self, wait)
                } catch let error as WorkflowError where error.code == .cancelled {
                    return try await execution.nextMessage(in: box, as: Value.self, wait)
                }
            }
            guard let message = try await receive() else { return nil }
            return { @Sendable in
                try await execution.handle(message) {
                    try await context.intercept(.handler, box.name) { try await body(message.value) }
                }
            }
        }
    }
}

private enum HandlerEvent: Sendable {
    case received(MessageHandler, MessageHandler.Work)
    case handlerEnded
    case failed(any Error)
    case bodyEnded(CancellationObservers.Observation?)

    init(catching body: () async throws -> HandlerEvent) async {
        do { self = try await body() } catch { self = error is CancellationError ? .handlerEnded : .failed(error) }
    }
}

extension WorkflowContext {
    /// Runs `body`, and meanwhile starts a branch for each signal or update that has a handler.
    ///
    /// ```swift
    /// let items = context.variable([String]())
    /// try await context.withHandlers([.on(addItem) { item in items.update { $0.append(item) } }]) {
    ///     try await context.condition("full") { items.value.count >= 10 }
    ///     try await context.waitForHandlers()
    /// }
    /// ```
    /// Handlers start in the order of their messages, and run concurrently. Those that are running when `body` ends are
    /// cancelled, and the run gets a warning.
    /// - Throws: the error of a signal's handler, after `body` was cancelled; the error of `body`.
    public func withHandlers<Result>(_ handlers: [MessageHandler], _ body: () async throws -> Result) async throws
        -> Result
    {
        var failure: (any Error)?
        let result: Result
        do {
            result = try await LentClosure.lend(body) { failure = await serve(handlers, beside: $0) }
        } catch {
            throw failure.map { execution.failure(ofHandler: $0, andFunction: error) } ?? error
        }
        if let failure { throw failure }
        return result
    }

    /// Waits until no handler is running. Call it before you return or continue as new.
    /// - Parameter stopping: true starts no further handler in this execution, so that a busy run gets to its end. The next
    ///   execution receives the remaining messages.
    /// - Throws: `WorkflowError` with `wrongState` inside a handler, and once with `cancelled`; `CancellationError`.
    public func waitForHandlers(stopping: Bool = false) async throws {
        try await execution.waitForHandlers(stopping: stopping)
    }

    /// - Returns: the first error of a handler.
    private func serve<Result>(_ handlers: [MessageHandler], beside body: LentClosure<Result>) async -> (any Error)? {
        var (failure, observation): ((any Error)?, CancellationObservers.Observation?)
        await withTaskGroup(of: HandlerEvent.self) { group in
            func listen(_ handler: MessageHandler) {
                group.addTask {
                    await HandlerEvent(catching: {
                        try await handler.next(self).map { .received(handler, $0) } ?? .handlerEnded
                    })
                }
            }
            for handler in handlers { listen(handler) }
            group.addTask {
                await body.run()
                return .bodyEnded(execution.executor.observation)
            }
            while let event = await group.next() {
                switch event {
                case .received(let handler, let work):
                    listen(handler)
                    group.addTask {
                        await HandlerEvent(catching: {
                            try await work()
                            return .handlerEnded
                        })
                    }
                case .handlerEnded: break
                case .failed(let error):
                    failure = failure ?? error
                    group.cancelAll()
                case .bodyEnded(let own):
                    observation = own
                    group.cancelAll()
                }
            }
        }
        // The handlers must not absorb the run's cancellation for the caller.
        execution.restore(observation)
        return failure
    }
}
