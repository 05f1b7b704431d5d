import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension WorkflowContext {
    /// Sets attributes of the run, by which you can filter lists. A nil value removes an attribute.
    ///
    /// The change is committed before any later step, message, query answer or result. The call may return sooner.
    ///
    /// ```swift
    /// try await context.setAttributes(["stage": "paid", "clerk": nil])
    /// ```
    /// - Parameter name: identifies the call. Concurrent branches must use different names.
    /// - Throws: `WorkflowError` with `invalidAttribute` if a name or a value is invalid, or if the run would have more
    ///   than `WorkflowLimits.attributesMax` attributes; `CancellationError`.
    public func setAttributes(_ changes: [String: String?], name: String = "") async throws {
        try await execution.setAttributes(changes, name: name)
    }
}

extension WorkflowContext {
    /// The run's attributes at the time of the call. The result is recorded.
    public var attributes: [String: String] {
        get async throws { try await execution.attributes() }
    }
}

extension RunExecution {
    fileprivate func attributes() async throws -> [String: String] {
        if let heart = enclosingStep?.context.heart {
            let found = Promise<[String: String]>()
            inspect(about: nil) { found.fulfill($0.attributes.texts) }
            return try await heart.excusing { try await found.wait() }
        }
        let step = attributesKey("$attributesRead")
        let record = RecordKey(.step, step)
        let reply = try await schedule(record, .record) { [self] in
            afterWrites { [self] _ in
                inspect(about: nil) { run in self.submit(run.attributes.texts, as: step, mayLeave: true) }
            }
        }
        guard case .outcome(.value(let value)) = reply else { throw unexpected(record) }
        return try recordedValue(value, of: record, "\(step)")
    }

    package func setAttributes(_ changes: [String: String?], name: String) async throws {
        if !name.isEmpty { try checkName(name) }
        try RunAttributes.check(changes)
        let encoded = Dictionary(
            uniqueKeysWithValues: changes.map { (ByteText($0.key), $0.value.map { ByteText($0) }) })
        let added = state.withLock { state in
            state.attributeNames.formUnion(encoded.keys)
            return state.attributeNames.count
        }
        guard enclosingStep == nil else { return try await setAttributesInsideStep(encoded) }
        let step = attributesKey(name.isEmpty ? "$attributes" : "$attributes/\(name)")
        // Near the limit only the state machine can tell whether the change fits.
        if recorded.attributes.count + added <= WorkflowLimits.attributesMax, mayWriteBehind(RecordKey(.step, step)) {
            return writeBehind(.composition(.setAttributes(address, step, encoded)))
        }
        let reply = try await schedule(RecordKey(.step, step), .record) { [self] in
            submit(
                .composition(.setAttributes(address, step, encoded)),
                refused: { self.submitFailure(self.failure(Self.attributeError($0), StepEffort(), nil), of: step) })
        }
        guard case .outcome(.failure(let failed)) = reply else { return }
        let error = error(of: failed, at: step)
        noteFailure(error, of: step)
        throw error
    }

    /// Skips the records of calls that a deploy has removed, because a later call that took one would set nothing, or read old values.
    private func attributesKey(_ name: String) -> StepKey {
        while true {
            let step = count(name, counter: .steps)
            guard recorded.steps[step] != nil || recorded.isArchived(step), followsRelease4 else { return step }
            let marker = ReplayMarker(.dropped, RecordKey(.step, step))
            if recorded.steps[marker.key] == nil {
                guard let time = recorded.steps[step]?.recordedAt, state.withLock({ $0.hasPassedInOrder(time) }) else {
                    return step
                }
                record(marker)
            }
            claim(marker.call)
        }
    }

    private func setAttributesInsideStep(_ changes: [ByteText: ByteText?]) async throws {
        // The number is random, because the attempts of all owners share the name.
        let step = StepKey(InnerKey.text("attributes"), environment.random() >> 11)
        do {
            _ = try await enclosingStep?.context.heart.excusing {
                try await propose(.composition(.setAttributes(address, step, changes)))
            }
        } catch {
            throw Self.attributeError(error)
        }
    }

    private static func attributeError(_ error: any Error) -> any Error {
        (error as? Refused).map { WorkflowError(.invalidAttribute, $0.message) } ?? error
    }
}
