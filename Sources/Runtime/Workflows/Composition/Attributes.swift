import FlotillaRuns
import FlotillaValues

extension WorkflowContext {
    /// Sets attributes of the run, by which lists find it; nil takes one away. Recorded, like a step.
    ///
    /// ```swift
    /// try await context.setAttributes(["stage": "paid", "clerk": nil])
    /// ```
    /// - Parameter name: branches that run in parallel use names of their own.
    /// - Throws: `WorkflowError` with `invalidAttribute` where a name or a value is not allowed, or there would be
    ///   more than `WorkflowLimits.attributesMax`; `CancellationError`.
    public func setAttributes(_ changes: [String: String?], name: String = "") async throws {
        try await execution.setAttributes(changes, name: name)
    }
}

extension WorkflowContext {
    /// The run's attributes, as they are when this is called. Recorded.
    public var attributes: [String: String] {
        get async throws { try await execution.attributes() }
    }
}

extension RunExecution {
    fileprivate func attributes() async throws -> [String: String] {
        let step = count("$attributesRead", counter: .steps)
        let record = RecordKey(.step, step)
        let reply = try await ask(record, .record) { [self] in
            inspect(about: nil) { run in self.submit(run.attributes.texts, as: step, mayLeave: true) }
        }
        guard case .outcome(.value(let value)) = reply else { throw unexpected(record) }
        return try recordedValue(value, of: record, "\(step)")
    }

    package func setAttributes(_ changes: [String: String?], name: String) async throws {
        if !name.isEmpty { try checkName(name) }
        try RunAttributes.check(changes)
        let step = count(name.isEmpty ? "$attributes" : "$attributes/\(name)", counter: .steps)
        let encoded = changes.map { (ByteText($0.key), $0.value.map { ByteText($0) }) }
        let reply = try await ask(RecordKey(.step, step), .record) { [self] in
            submit(
                .composition(.setAttributes(address, step, Dictionary(uniqueKeysWithValues: encoded))),
                refused: { error in
                    let error = (error as? Refused).map { WorkflowError(.invalidAttribute, $0.message) } ?? error
                    self.submitFailure(self.failure(error, StepEffort(), nil), of: step)
                })
        }
        if case .outcome(.failure(let failed)) = reply { throw error(of: failed, at: step, hasPolicy: false) }
    }
}
