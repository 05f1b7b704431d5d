package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// What the engine needs of the outside world.
package struct EngineEnvironment: Sendable {
    package let client: any GroupProposer
    package let group: GroupID
    package let context: EngineContext
    /// Ring where runs of the group change.
    package let bells: RunBells
}

extension EngineEnvironment {
    package var checkpoints: CheckpointJournal { context.checkpoints }
    package var loop: any Loop { context.loop }
    package var limits: WorkflowLimits { context.limits }
    package var codec: PayloadCoding { context.codec }
    package var logger: FlotillaLogger { context.logger }
    package var random: @Sendable () -> UInt64 { context.random }

    /// Proposes until there is an answer. Every operation of the engine may be applied twice: the second one finds
    /// that it was done.
    /// - Throws: `Refused`, `GroupError` (`tooLarge`, `stopped`, `unknownGroup`), `WorkflowError`, or
    ///   `CancellationError`.
    package func proposeUntilAnswered(
        _ operation: WorkflowOperation, ownerEpoch: UInt64
    ) async throws -> OperationResult {
        let encoded = operation.encoded
        var backoff = Backoff()
        while true {
            do {
                return try result(of: try await client.propose([encoded], ownerEpoch: ownerEpoch))
            } catch let error as GroupError where error.isTemporary {
                logger.log(.debug, "retrying a proposal: \(error)")
                var generator = ClosureGenerator(draw: random)
                try await loop.sleep(for: backoff.next(using: &generator))
            }
        }
    }

    /// The same without a task that waits.
    /// - Parameter completion: called once: on the loop, or by the caller.
    package func submit(
        _ operation: WorkflowOperation, ownerEpoch: UInt64,
        completion: @escaping @Sendable (Result<OperationResult, any Error>) -> Void
    ) {
        submit([operation.encoded], ownerEpoch: ownerEpoch, completion: completion)
    }

    /// The same for operations that apply together or not at all, with the last one's result. Not on a worker.
    func submit(
        _ operations: [Operation], ownerEpoch: UInt64, backoff: Backoff = Backoff(),
        completion: @escaping @Sendable (Result<OperationResult, any Error>) -> Void
    ) {
        client.propose(operations, ownerEpoch: ownerEpoch) { [self] outcome in
            switch outcome {
            case .failure(let error as GroupError) where error.isTemporary:
                logger.log(.debug, "retrying a proposal: \(error)")
                var (backoff, generator) = (backoff, ClosureGenerator(draw: random))
                let pause = backoff.next(using: &generator)
                loop.execute { [backoff] in
                    _ = loop.schedule(at: loop.now.advanced(by: pause)) {
                        submit(operations, ownerEpoch: ownerEpoch, backoff: backoff, completion: completion)
                    }
                }
            case .failure(let error): completion(.failure(error))
            case .success(let answer): completion(Result { try result(of: answer, count: operations.count) })
            }
        }
    }

    /// The last result of a command with `count` operations.
    package func result(of answer: Answer, count: Int = 1) throws -> OperationResult {
        guard answer != WorkflowAnswer.plain else { return OperationResult() }
        switch try? WorkflowAnswer(answer) {
        case .applied(let results) where results.count == count: return results[count - 1]
        case .refused(let refusal?, let message): throw Refused(refusal, message)
        case .refused(nil, let message):
            throw WorkflowError(
                .unexpectedAnswer, "the group refused with code \(answer.code): \(message)")
        case .applied, nil:
            throw WorkflowError(
                .unexpectedAnswer, "the group's response is unknown to this version")
        }
    }
}

extension GroupError {
    /// Whether the same proposal may be taken a little later.
    var isTemporary: Bool { code == .overloaded || code == .timedOut || code == .diskFull }
}

/// The engine's source of randomness as a generator.
package struct ClosureGenerator: RandomNumberGenerator {
    package let draw: @Sendable () -> UInt64
    package mutating func next() -> UInt64 { draw() }

    package init(draw: @escaping @Sendable () -> UInt64) {
        self.draw = draw
    }
}
