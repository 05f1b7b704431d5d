import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

extension RunExecution {
    package func encode<Value: Encodable>(_ value: Value, _ what: @autoclosure () -> String) throws -> [UInt8] {
        var bytes = try encodeValue(value, what(), isCompared: false)
        if !environment.recordsVerbatim, Value.self == JSONText.self || Value.self is any JSONEnvelope.Type {
            bytes = try JSONCoding.canonical(bytes)
        }
        try checkSize(bytes, what())
        return try environment.codec.encode(bytes)
    }

    /// Returns a hosted function's output as it is recorded.
    package func recordedForm(of output: JSONText) -> JSONText {
        environment.recordsVerbatim ? output : output.canonical
    }

    package func checkSize(_ bytes: [UInt8], _ what: @autoclosure () -> String) throws {
        let limit = environment.limits.resultBytesMax
        guard bytes.count <= limit else {
            throw WorkflowError(
                .resultTooLarge,
                "\(what()) takes \(bytes.count) bytes, the limit is \(limit); store it elsewhere and return its address"
            )
        }
    }

    package func decode<Value: Decodable>(_ bytes: [UInt8], _ what: @autoclosure () -> String) throws -> Value {
        let plain = try readable(bytes)
        do {
            return try JSONCoding.decode(Value.self, from: plain)
        } catch {
            throw WorkflowError(.undecodableResult, "the recorded value of \(what()) is not a \(Value.self): \(error)")
        }
    }

    /// What of the record this node could not read, which has stopped the run here.
    package var unreadable: WorkflowError? { state.withLock { $0.lifecycle.unreadable } }

    /// The JSON of something that is recorded. Where this node cannot read it the run stops here, and has not failed:
    /// another node may have the key, or this one at its next start.
    package func readable(_ payload: [UInt8]) throws -> [UInt8] {
        do throws(WorkflowError) {
            return try environment.codec.decode(payload)
        } catch {
            state.withLock { $0.lifecycle.unreadable = error }
            if !isDryRun {
                let place = remoteOwner == nil ? "node" : "worker, which needs the nodes' --payload-keys"
                environment.logger.log(.error, "run \(key) stops on this \(place): \(error.message)", metadata)
                let warning = "runs such as \(key) have stopped until this node restarts: \(error.message)"
                environment.context.payloadWarning.withLock { $0 = $0 ?? warning }
            }
            throw halt(.lost)
        }
    }

    package func readable(_ receipt: MessageReceipt) throws -> MessageReceipt {
        guard case .message(let number, .value(let payload), let sender, let headers) = receipt else { return receipt }
        return .message(number, .value(try readable(payload)), sender: sender, headers: headers)
    }

    package func readable(_ outcome: WorkflowOutcome) throws -> WorkflowOutcome {
        switch outcome {
        case .completed(let payload): .completed(try readable(payload))
        case .failed(let failure): .failed(failure.mappingCause(readable))
        case .cancelled, .terminated, .continued: outcome
        }
    }
}
