public import FlotillaFeatures
import FlotillaRouting
import FlotillaValues

// Durable objects, by any node.

extension Node {
    /// Calls a method of a durable object on any node, and returns after the state change is durable.
    /// - Parameters:
    ///   - callID: the idempotency key. Duplicates are detected for one day, and as long as fewer than 20,000 other
    ///     calls follow. Nil generates an ID, so you cannot safely retry a call whose outcome is unknown.
    ///   - timeout: the maximum time to wait. Nil waits forever.
    /// - Throws: `WorkflowError` with `rejected` if the method threw; `timedOut` if the timeout expired, in which case
    ///   the call stays pending; `unknownWorkflow` if no node has registered the object; `wrongState` if the object's
    ///   workflow was stopped from outside; `conflict` if the call ID belongs to a different call.
    public func call<State, Input, Output>(
        _ object: DurableObject<State>, _ key: String, _ method: ObjectMethod<Input, Output>, _ input: Input,
        callID: String? = nil, timeout: Duration? = nil
    ) async throws -> Output {
        try await router.call(object, key, method, input, callID: callID, timeout: timeout)
    }

    /// Returns the state of a durable object, or nil if it was never called. The state reflects all calls that were
    /// answered before.
    public func state<State>(of object: DurableObject<State>, _ key: String) async throws -> State? {
        try await router.state(of: object, key)
    }

}
