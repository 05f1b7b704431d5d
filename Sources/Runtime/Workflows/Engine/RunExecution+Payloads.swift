import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

extension RunExecution {
    /// What of the record this node could not read, which has stopped the run here.
    package var unreadable: WorkflowError? { progress.withLock { $0.unreadable } }

    /// The JSON of something that is recorded. Where this node cannot read it the run stops here, and has not failed:
    /// another node may have the key, or this one at its next start.
    package func readable(_ payload: [UInt8]) throws -> [UInt8] {
        do throws(WorkflowError) {
            return try environment.codec.decode(payload)
        } catch {
            progress.withLock { $0.unreadable = error }
            if replay == nil {
                environment.logger.log(.error, "run \(key) stops on this node: \(error.message)", metadata)
                let warning = "runs such as \(key) have stopped until this node restarts: \(error.message)"
                environment.context.payloadWarning.withLock { $0 = $0 ?? warning }
            }
            throw halt(.lost)
        }
    }

    package func readable(_ receipt: MessageReceipt) throws -> MessageReceipt {
        guard case .message(let number, .value(let payload), let sender) = receipt else { return receipt }
        return .message(number, .value(try readable(payload)), sender: sender)
    }

    package func readable(_ outcome: WorkflowOutcome) throws -> WorkflowOutcome {
        switch outcome {
        case .completed(let payload): .completed(try readable(payload))
        case .failed(let failure): .failed(failure.mappingCause(readable))
        case .cancelled, .terminated, .continued: outcome
        }
    }
}
