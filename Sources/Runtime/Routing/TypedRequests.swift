import FlotillaIO
package import FlotillaValues
package import FlotillaWorkflows

// The same requests with Swift's types, for a node's own interface and for features.

extension WorkflowRouter {
    package func start<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input, attributes: [String: String] = [:],
        trace: TraceContext? = nil
    ) async throws -> WorkflowRun<Output> {
        let start = WorkflowStart(
            workflow.type.name, version: workflow.type.version,
            input: try encodeValue(input, "the input of \(workflow.type)"), attributes: attributes, trace: trace)
        return WorkflowRun(try await self.start(start, id: id)) { timeout in
            try await result(of: id, as: Output.self, timeout: timeout)
        }
    }

    package func update<Input, Output>(
        _ id: String, _ update: WorkflowUpdate<Input, Output>, _ input: Input, updateID: String,
        timeout: Duration? = nil
    ) async throws -> Output {
        let bytes = try encodeValue(input, "update '\(update.name)'")
        let outcome = try await self.update(id, name: update.name, input: bytes, updateID: updateID, timeout: timeout)
        return try decodeReply(outcome, of: id, to: updateID)
    }

    package func query<Input, Output>(
        _ id: String, _ query: WorkflowQuery<Input, Output>, _ input: Input
    ) async throws -> Output {
        let bytes = try encodeValue(input, "query '\(query.name)'")
        return try decodeAnswer(try await self.query(id, name: query.name, input: bytes), toQuery: query.name)
    }
}

/// - Parameter outcome: nil if the update is still pending.
package func decodeReply<Output: Decodable>(
    _ outcome: UpdateOutcome?, of id: String, to updateID: String
) throws -> Output {
    switch outcome {
    case nil:
        throw WorkflowError(
            .timedOut, "timed out waiting for workflow '\(id)' to reply to '\(updateID)'; the update is still pending")
    case .rejected(let failure)?:
        throw WorkflowError(.rejected, "workflow '\(id)' rejected '\(updateID)': \(failure)", failure: failure)
    case .replied(let output)?:
        return try decodeResult(output, "the answer of '\(id)' to '\(updateID)'")
    }
}

package func decodeAnswer<Output: Decodable>(_ bytes: [UInt8], toQuery name: String) throws -> Output {
    try decodeResult(bytes, "the answer to query '\(name)'")
}

package func decodeResult<Value: Decodable>(_ bytes: [UInt8], _ what: String) throws -> Value {
    do {
        return try JSONCoding.decode(Value.self, from: bytes)
    } catch {
        throw WorkflowError(.undecodableResult, "\(what) is not a \(Value.self): \(error)")
    }
}
