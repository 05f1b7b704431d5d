public import FlotillaIO

/// A single result that one task awaits: a promise that can fail, and that detects when its waiter is gone.
///
/// The task suspends in its own context, and any thread can resume it. Cancelling the task ends the wait immediately,
/// even if the cancellation came before the wait. Copies share the same result.
public struct Completion<Value: Sendable>: Sendable {
    @usableFromInline let promise = Promise<Result<Value, any Error>>()
    @usableFromInline let handler: (@Sendable (Result<Value, any Error>) -> Void)?

    @inlinable
    public init() { handler = nil }

    /// For an answer that no task waits for.
    /// - Parameter handler: called with it, once, by the thread that has it.
    init(_ handler: @escaping @Sendable (Result<Value, any Error>) -> Void) { self.handler = handler }

    /// Whether there is a result, or the waiter was cancelled.
    @inlinable
    public var isFinished: Bool { promise.value != nil }

    /// Waits for the result. Call this method only once.
    @inlinable
    public func wait() async throws -> Value {
        do {
            return try await promise.wait().get()
        } catch let error as CancellationError {
            // Nobody waits any longer: whoever works on the answer can drop it.
            finish(.failure(error))
            throw error
        }
    }

    /// Sets the result. Only the first call has an effect.
    @inlinable
    public func finish(_ result: Result<Value, any Error>) {
        if promise.fulfill(result) { handler?(result) }
    }
}
