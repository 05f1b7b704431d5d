import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns

extension EngineEnvironment {
    /// Makes the world of a body outside of any node: one that is replayed against a history, or runs on a worker.
    package init(withoutReplicaOf group: GroupID, context: EngineContext) {
        self.init(
            client: AbsentReplica(), group: group, context: context, bells: RunBells(of: Lock(EngineState())))
    }
}

extension CheckpointJournal {
    /// Makes a history in memory that needs no thread.
    package static func standAlone() -> CheckpointJournal {
        CheckpointJournal(inMemoryOn: InlineWorker(), loop: ReplayLoop())
    }
}

/// Refuses everything: a replay records nothing, and a body on a worker asks its run's owner.
private struct AbsentReplica: GroupProposer {
    var node: NodeID { NodeID(0) }
    private var refusal: GroupError { GroupError(.stopped, "this process has no replica of the group") }

    func propose(_ operations: [Operation], ownerEpoch: UInt64) async throws -> Answer { throw refusal }
    func barrier() async throws { throw refusal }
    func withState<Result: Sendable>(
        _ body: @escaping @Sendable (any StateMachine) -> Result
    ) async throws -> Result { throw refusal }
    func propose(
        _ operations: [Operation], ownerEpoch: UInt64,
        completion: @escaping @Sendable (Result<Answer, any Error>) -> Void
    ) { completion(.failure(refusal)) }
    func inspect(_ body: @escaping @Sendable (any StateMachine) -> Void) {}
}

/// Does its work where it is given.
private struct InlineWorker: Worker {
    func submit(
        _ work: @escaping @Sendable () -> Void, then completion: @escaping @Sendable () -> Void, on loop: any Loop
    ) {
        work()
        completion()
    }
    func shutdown() async {}
}

/// Time stands still: no sleep of a replay waits.
final class ReplayLoop: Loop {
    var now: MonotonicTime { MonotonicTime(nanoseconds: 0) }
    var wallNow: WallTime { WallTime(nanoseconds: 0) }
    func execute(_ work: @escaping @Sendable () -> Void) { work() }
    /// The work runs in a task, which a simulation keeps on its thread.
    func executeOnPool(_ work: @escaping @Sendable () -> Void) { Task { work() } }
    func enqueue(_ job: consuming ExecutorJob) { preconditionFailure("no actor lives on a replay's loop") }
    func schedule(at deadline: MonotonicTime, _ work: @escaping @Sendable () -> Void) -> TimerToken {
        preconditionFailure("a replay waits for nothing")
    }
    func cancel(_ timer: TimerToken) {}
    func preconditionOnLoop() {}
}
