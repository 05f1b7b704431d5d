package import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// A node may dispatch a workflow function to a worker. The node stays the run's owner: it proposes the function's
// operations, and forwards what is recorded.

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

    /// Returns a definition whose runs stay on the build of the worker that began them, so that no deploy changes them.
    ///
    /// Its workers need `--build`. It has no effect on a node that executes the workflow itself.
    public func pinned() -> WorkflowDefinition {
        var definition = definition
        definition.isPinned = true
        return definition
    }
}

/// Dispatches workflow functions to workers. It is one of a node's `WorkflowTools`.
package protocol WorkflowDispatcher: Sendable {
    /// Prepares an execution on a worker. It buffers the run's events from now on.
    /// - Parameter wakeCount: how often the function was evicted prematurely.
    func dispatch(_ run: Run, _ key: RunKey, to queue: String, wakeCount: Int, in environment: EngineEnvironment)
        -> any RemoteExecution

    /// Has a worker replay the run and answer a query.
    func answer(
        _ query: String, input: [UInt8], of run: Run, _ key: RunKey, on queue: String, in environment: EngineEnvironment
    ) async throws -> [UInt8]
}

/// An execution on a worker, as the run's owner sees it.
package protocol RemoteExecution: Sendable {
    /// On the loop, in the order of the history.
    func send(_ change: RunChange)

    /// Serves the worker until the execution has stopped, or the task is cancelled.
    /// - Returns: nil unless the function was evicted. Otherwise, its earliest deadline, if it has one.
    func serve(_ execution: RunExecution) async -> Int64??

    /// Whether the function was evicted before it had received all changes. On the loop.
    var hasMissedChanges: Bool { get }
    /// Whether the execution ends with this owner, because its worker is too old to hold a lease.
    var needsOwner: Bool { get }
    /// Whether a worker has the execution under a lease.
    var hasLease: Bool { get }
}

/// An event of a run that its worker needs.
package enum RunChange: Sendable {
    case recorded(RecordKey, RecordedOutcome)
    case childEnded(StepKey, Run)
    case endRequested
    /// The function must finish its running steps and stop.
    case drain
    /// The same without a time limit, and only until another owner adopts the execution.
    case ownerStops
    /// Takes `drain` back.
    case endDrain
    /// A snapshot has replaced the state, so anything may have been recorded.
    case replaced
}

/// The run's owner, as a worker sees it.
package protocol OwnerProxy: Sendable {
    /// Has the owner propose under its epoch.
    /// - Parameter completion: called once: on the loop, or by the code that stops the execution.
    func propose(_ operation: Operation, completion: @escaping @Sendable (Result<Answer, any Error>) -> Void)

    /// Whether an object that stops for a mismatch goes to another worker instead of being paused.
    var refersObject: Bool { get }

    var hasOpenProposal: Bool { get }

    /// See `RunExecution.noteFreeze`.
    func noteFreeze(at time: Int64)

    /// Calls `body` on the loop with `Run.excerpt(about:)`, unless the execution has stopped.
    func inspect(about key: StepKey?, _ body: @escaping @Sendable (Run) -> Void)

    /// Reads a page of the run's archived records, starting at `number`.
    func page(of series: ByteText, from number: UInt64) async throws -> [CheckpointRecord]
}

/// Forwards a run's events to its worker. The node's `execution` runs no function, and only proposes for the worker.
final class RemoteListener: RunListener {
    let execution: RunExecution
    let remote: any RemoteExecution
    let drainOrder = Lock(())

    init(execution: RunExecution, remote: any RemoteExecution) { (self.execution, self.remote) = (execution, remote) }

    var isCatchingUp: Bool { false }

    func didRecord(_ record: RecordKey, _ outcome: RecordedOutcome) { remote.send(.recorded(record, outcome)) }
    func watches(_ child: StepKey?) -> Bool { child != nil }
    func didChange(_ run: Run, child: StepKey?) { if let child { remote.send(.childEnded(child, run)) } }
    func didReplace(_ run: Run) { remote.send(.replaced) }
    func didRequestCancellation() { remote.send(.endRequested) }
    func freeze() -> Bool { !execution.isOver && (remote.needsOwner || execution.isDraining) }
    func didBeginDrain() { remote.send(.drain) }
}

extension WorkflowEngine {
    var dispatcher: (any WorkflowDispatcher)? { environment.context.tools.get((any WorkflowDispatcher).self) }

    func listener(for execution: RunExecution) -> any RunListener {
        // A lease is adopted even if this node would execute the run itself.
        guard let queue = environment.context.queue(of: execution.recorded.type) ?? execution.recorded.lease?.queue,
            let dispatcher
        else {
            // A drain can come before the function has begun.
            execution.state.withLock { $0.lifecycle.isFunctionHere = true }
            return execution
        }
        let wakeCount = state.withLock { $0.running[execution.key]?.wakeCount ?? 0 }
        let remote = dispatcher.dispatch(
            execution.recorded, execution.key, to: queue, wakeCount: wakeCount, in: environment)
        return RemoteListener(execution: execution, remote: remote)
    }

    func serve(_ remote: any RemoteExecution, _ execution: RunExecution) async {
        guard let until = await remote.serve(execution) else { return }
        // Changes are sent on the loop too, so none falls between this check and the eviction.
        try? await environment.withMachine { [self] _ in
            var rest = EngineState.Rest(until: until, beganAt: environment.loop.now)
            rest.isOver = remote.hasMissedChanges
            guard execution.stop.value == nil else { return }
            state.withLock { state in
                guard state.running[execution.key]?.execution === execution else { return }
                _ = state.setRest(rest, of: execution.key)
            }
        }
    }
}
