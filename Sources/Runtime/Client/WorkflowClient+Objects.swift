public import FlotillaFeatures
import FlotillaValues

extension WorkflowClient {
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
        let call = ObjectCall(
            method: method.name, input: try ObjectCall.input(input, "the input of method '\(method.name)'"))
        let request = Requests.CallObject(
            object: object.name, version: object.type.version, key: key, call: call, callID: callID, timeout: timeout)
        guard let answer = try await channel.base.wait(for: request).answer else {
            throw WorkflowError(
                .timedOut, "timed out waiting for object '\(object.name)' of key '\(key)'; the call is still running")
        }
        return try answer.value(of: method.name, as: Output.self)
    }

    /// Returns the state of a durable object, or nil if it was never called. The state reflects all calls that were
    /// answered before.
    public func state<State>(of object: DurableObject<State>, _ key: String) async throws -> State? {
        let reply = try await perform(Requests.ReadObject(object: object.name, key: key))
        guard reply.exists else { return nil }
        return try ObjectCall.decode(State.self, reply.state, "the state of object '\(object.name)'")
    }
}
