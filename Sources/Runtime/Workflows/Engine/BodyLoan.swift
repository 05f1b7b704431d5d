package import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// A node may lend a run's body to a worker. It stays the run's owner: it proposes what the body asks for, and passes on
// what is recorded.

extension RegisterableWorkflow {
    /// Returns a definition that runs this workflow's code on workers, so that a trap crashes a worker instead of a
    /// node.
    ///
    /// A worker is an executable that contains this workflow and is started with `worker run --workflows --queue NAME`.
    /// A run records the same history on a worker as on a node, so you can add or remove this call while runs are open.
    public func onWorkers(queue: String = "default") -> WorkflowDefinition {
        var definition = definition
        definition.queue = queue
        return definition
    }
}

/// Finds workers for bodies; one of a node's `WorkflowTools`.
package protocol BodyLender: Sendable {
    /// Prepares one life of a body, which hears from now on what happens to its run.
    /// - Parameter wakeCount: how often the body was put to rest in vain.
    func loan(of run: Run, _ key: RunKey, to queue: String, wakeCount: Int, in environment: EngineEnvironment)
        -> any BodyLoan

    /// Has a worker replay the run and answer a query.
    func answer(
        _ query: String, input: [UInt8], of run: Run, _ key: RunKey, on queue: String, in environment: EngineEnvironment
    ) async throws -> [UInt8]
}

/// One life of a body on a worker, as the engine of the run's owner sees it.
package protocol BodyLoan: Sendable {
    /// On the loop, in the order of the record.
    func tell(_ change: RunChange)

    /// Serves the body until it has stopped, or the task is cancelled.
    /// - Returns: nil unless the body only waits; else when it is to wake by itself.
    func serve(_ execution: RunExecution) async -> Int64??

    /// Whether a body that only waits had not heard all when it said so. On the loop.
    var hasMissedChanges: Bool { get }
}

/// Something that has happened to a run, of which its body has to hear.
package enum RunChange: Sendable {
    case recorded(RecordKey, RecordedOutcome)
    case childEnded(StepKey, Run)
    case endRequested
    /// The body is to finish its running steps and stop.
    case drain
    /// A snapshot has replaced the state, so anything may have been recorded.
    case replaced
}

/// The run's owner, for a body on a worker, which has no replica to look at.
package protocol DistantOwner: Sendable {
    /// Has the owner propose under its epoch.
    /// - Parameter completion: called once: on the loop, or by whoever stops the body.
    func propose(_ operation: Operation, completion: @escaping @Sendable (Result<Answer, any Error>) -> Void)

    /// Calls `body` on the loop with `Run.excerpt(about:)`, unless the body has stopped here.
    func inspect(about key: StepKey?, _ body: @escaping @Sendable (Run) -> Void)

    /// Reads from the run's history; the first record has that number.
    func page(of series: ByteText, from number: UInt64) async throws -> [CheckpointRecord]
}

extension WorkflowEngine {
    var lender: (any BodyLender)? { environment.context.tools.get((any BodyLender).self) }

    /// - Returns: nil where the run's code runs on this node.
    func loan(of run: Run, _ key: RunKey) -> (any BodyLoan)? {
        guard let queue = definitions[run.type]?.queue else { return nil }
        let wakeCount = state.withLock { $0.running[key]?.wakeCount ?? 0 }
        return lender?.loan(of: run, key, to: queue, wakeCount: wakeCount, in: environment)
    }

    func serve(_ loan: any BodyLoan, _ execution: RunExecution) async {
        guard let until = await loan.serve(execution) else { return }
        // The loop tells the loan of changes as well, so none falls between this look and the rest.
        try? await environment.withMachine { [self] _ in
            var rest = EngineState.Rest(until: until, beganAt: environment.loop.now)
            rest.isOver = loan.hasMissedChanges
            guard execution.stop.value == nil else { return }
            state.withLock { state in
                guard state.running[execution.key]?.execution === execution else { return }
                _ = state.setRest(rest, of: execution.key)
            }
        }
    }
}
