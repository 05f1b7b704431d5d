import FlotillaActors
import FlotillaIO
package import FlotillaRouting
import FlotillaRuns
package import FlotillaValues
public import FlotillaWorkflows

// Calls to durable objects, from outside and from workflows. Either way the call has an id, by which the object carries it
// out once.

extension WorkflowRouter {
    /// Calls an object, which begins where there is none yet.
    /// - Returns: nil when the time is over; the call stays with the object.
    package func call(
        _ object: String, version: UInt32?, _ key: String, _ call: ObjectCall, callID: String, timeout: Duration?
    ) async throws -> ObjectCall.Answer? {
        let outcome = try await update(
            ObjectID.workflow(object, version: version, key), name: ObjectCall.update.name, input: try call.encoded,
            updateID: callID, timeout: timeout)
        return try outcome.map(ObjectCall.Answer.init)
    }

    /// - Returns: nil where there is no such object.
    package func objectState(_ object: String, _ key: String) async throws -> JSONText? {
        do {
            let id = ObjectNames.id(object, key)
            return try JSONText(verbatim: try await query(id, name: ObjectCall.read.name, input: Array("null".utf8)))
        } catch let error as WorkflowError where error.code == .notFound {
            return nil
        }
    }
}

extension ObjectCall {
    fileprivate var encoded: [UInt8] {
        get throws { try encodeValue(self, "the input of method '\(method)'") }
    }
}

extension ObjectCall.Answer {
    fileprivate init(_ outcome: UpdateOutcome) throws {
        switch outcome {
        case .rejected(let failure): self.init(failure: failure)
        case .replied(let bytes): self = try JSONCoding.decode(Self.self, from: bytes)
        }
    }

    var lacksMethod: Bool { failure?.type == "WorkflowError.unknownMethod" }

    fileprivate func rejection(of method: String) -> WorkflowError? {
        failure.map { WorkflowError(.rejected, "method '\(method)' threw: \($0)", failure: $0) }
    }

    package func value<Output: Decodable>(of method: String, as type: Output.Type) throws -> Output {
        if let rejection = rejection(of: method) { throw rejection }
        return try ObjectCall.decode(type, output ?? .null, "the answer of method '\(method)'")
    }
}

extension WorkflowContext {
    /// Calls a method of a durable object, and records the answer like a step's result.
    ///
    /// The call is executed once, even if this run fails over, for as long as the object detects duplicates. It detects
    /// them for one day, and as long as fewer than 20,000 other calls follow.
    /// - Parameter name: the step's name. Concurrent calls need different names. Nil uses the names of the object and
    ///   the method.
    /// - Throws: the errors of `step(_:_:)`; `WorkflowError` with `rejected` if the method threw, or with another code
    ///   if the object cannot be called.
    public func call<State, Input, Output>(
        _ object: DurableObject<State>, _ key: String, _ method: ObjectMethod<Input, Output>, _ input: Input,
        name: String? = nil
    ) async throws -> Output {
        try await call(
            object: object.name, version: object.type.version, key, method, input, name: name,
            isDefinedHere: object.methods[method.name] != nil)
    }

    /// - Parameters:
    ///   - version: of an instance that this call creates; nil for the newest.
    ///   - isDefinedHere: the caller's program has the method, so an object that lacks it runs other code.
    package func call<Input, Output>(
        object: String, version: UInt32?, _ key: String, _ method: ObjectMethod<Input, Output>, _ input: Input,
        name: String?, isDefinedHere: Bool
    ) async throws -> Output {
        try execution.checkOutsideStep("a call to object '\(object)'")
        let call = ObjectCall(
            method: method.name, input: try ObjectCall.input(input, "the input of method '\(method.name)'"))
        let (caller, input) = (execution.environment.context.caller, try call.encoded)
        let shared = ObjectID.workflow(object, version: version, key)
        // What passes by itself is waited for; all else is the call's outcome.
        var policy = RetryPolicy(attempts: nil)
        (policy.hasGracePeriod, policy.wrapsLastError) = (false, false)
        let stepCall = StepCall(
            remote: name ?? "\(object).\(method.name)", policy: policy, target: shared.id, input: input)
        let awaitsMethod = isDefinedHere || execution.isStrict
        let answer = try await step(stepCall) { step in
            // An operator's retry of a rejected call needs a new ID, or the object would repeat its answer.
            let rejections = try step.lastProgress(as: Int.self) ?? 0
            let id = step.idempotencyKey + (rejections == 0 ? "" : "/\(rejections)")
            let answer: ObjectCall.Answer
            do {
                answer = try ObjectCall.Answer(
                    try await caller.update(shared, ObjectCall.update.name, input, updateID: id))
            } catch let error as WorkflowError where error.isForgottenReply && execution.semantics == .v2 {
                // The call has had its effect, so a retry must keep its ID.
                throw WorkflowError(.outcomeUnknown, error.message).permanent
            } catch let error as WorkflowError where error.retryAfter == nil {
                answer = ObjectCall.Answer(failure: WorkflowFailure(error))
            }
            guard execution.semantics == .v2, let rejection = answer.rejection(of: method.name) else { return answer }
            try step.noteProgress(rejections + 1)
            // During a rolling deploy, the object may still be on a node with the old code.
            throw awaitsMethod && answer.lacksMethod ? rejection : rejection.permanent
        }
        do {
            return try answer.value(of: method.name, as: Output.self)
        } catch let error as WorkflowError where error.code == .undecodableInput && execution.semantics == .v2 {
            throw execution.mismatch(error.message)
        }
    }
}
