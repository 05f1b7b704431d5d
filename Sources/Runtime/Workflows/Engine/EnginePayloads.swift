import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

// Payloads of clients as they are recorded. The state machine compares bytes. An equal value can have other bytes,
// because of the codec, a key or the way it was written, so the values of a conflict are compared here.

extension WorkflowEngine {
    /// - Parameter bytes: JSON, or what a run's body has encoded before.
    /// - Throws: `WorkflowError` with `inputTooLarge`, `invalidInput` or `unencodable`.
    package func payload(_ bytes: [UInt8], limit: Int, _ what: String) throws -> [UInt8] {
        let isEncoded = PayloadCoding.isEncoded(bytes)
        guard bytes.count <= limit + (isEncoded ? PayloadCoding.overheadMax : 0) else {
            throw WorkflowError(.inputTooLarge, "\(what) takes \(bytes.count) bytes, the limit is \(limit)")
        }
        guard !isEncoded else { return bytes }
        let json: [UInt8]
        do throws(JSONError) {
            json = try environment.recordedForm(of: bytes)
        } catch {
            throw WorkflowError(.invalidInput, "\(what) is not JSON: \(error.message)")
        }
        return try environment.codec.encode(json)
    }

    /// Behind a conflict.
    /// - Returns: nil unless the run of the id was started with the same.
    package func repetition(of start: WorkflowOperation.StartRun) async throws -> OperationResult? {
        let key = RunKey(defaultNamespace, start.workflowID)
        let found = try await environment.withMachine { $0.state.runs[key] }
        guard let run = found, run.contentType == start.contentType, run.relations?.parent == start.parent,
            try await hasInput(of: start, run, key)
        else { return nil }
        var result = OperationResult(wasDone: true, runID: run.runID)
        result.version = run.type.version
        return result
    }

    /// Whether a run's first execution had the type of a start, and an equal input.
    private func hasInput(of start: WorkflowOperation.StartRun, _ run: Run, _ key: RunKey) async throws -> Bool {
        let type = start.isVersionOpen ? WorkflowType(start.type.name, version: run.type.version) : start.type
        guard let origin = run.origin else {
            guard run.type == type else { return false }
            return says(try await withContent(run, key).input, as: start.input)
        }
        // A continued run keeps only a digest of its input, which was canonical before `FeatureLevel.release4`.
        if let input = try? environment.codec.encode(JSONCoding.canonical(environment.codec.decode(start.input))),
            origin == Run.identity(type: type, contentType: start.contentType, input: input)
        {
            return true
        }
        let firstKey = RunKey(defaultNamespace, ExecutionID.text(start.workflowID, execution: 1))
        let found = try await environment.withMachine { $0.state.runs[firstKey] }
        guard let first = found, first.origin == nil, first.identity == origin else { return false }
        return try await hasInput(of: start, first, firstKey)
    }

    /// Behind a conflict.
    /// - Returns: nil unless the run was told the same before.
    package func repetition(of operation: MessageOperation) async throws -> OperationResult? {
        let key: RunKey
        let find: @Sendable (RunMessages) -> StepKey?
        let value: [UInt8]
        switch operation {
        case .send(let sending):
            key = RunKey(defaultNamespace, sending.workflowID)
            find = { messages in
                let last = messages.senders[sending.box.sender(sending.sender)]
                return last.flatMap { $0.number == sending.number ? $0.message : nil }
            }
            value = sending.value
        case .complete(let completion):
            guard let completed = completion.content.value else { return nil }
            key = RunKey(defaultNamespace, completion.address.workflowID)
            find = { _ in StepKey(Mailbox(awakeable: completion.awakeable).text.text, 0) }
            value = completed
        case .limit, .take, .reply, .createAwakeable, .announce, .heartbeat: return nil
        }
        let found = try await environment.withMachine { machine -> (key: StepKey, content: MessageContent)? in
            guard let messages = machine.state.runs[key]?.messages, let place = find(messages) else { return nil }
            return messages.messages[place].map { (place, $0.content) }
        }
        guard let found, let recorded = found.content.value, says(recorded, as: value) else { return nil }
        if case .send(let sending) = operation, found.key.name != sending.box.text { return nil }
        var result = OperationResult(wasDone: true)
        result.messages = MessageResult(message: found.key)
        return result
    }

    private func says(_ recorded: [UInt8], as payload: [UInt8]) -> Bool {
        guard let new = try? environment.codec.decode(payload), let old = try? environment.codec.decode(recorded)
        else { return false }
        return old == new || (try? JSONCoding.canonical(old) == JSONCoding.canonical(new)) == true
    }
}

extension EngineEnvironment {
    /// Earlier versions compare the bytes of inputs and messages, and sort the keys of the results that they replay.
    var recordsVerbatim: Bool { context.featureLevel.agreed >= FeatureLevel.release4 }

    /// Returns an input or a message as it is recorded.
    func recordedForm(of json: [UInt8]) throws(JSONError) -> [UInt8] {
        guard recordsVerbatim else { return try JSONCoding.canonical(json) }
        return try JSONText(verbatim: json).bytes
    }
}
