import FlotillaActors
import FlotillaIO

/// Lets code on the loop look at stored runs. An attempt notes the runs that it lacks, and is repeated once they are loaded.
package final class RunReader: Sendable {
    private struct State {
        var loaded = LoadedRuns()
        var missing: [RowReference] = []
        var isAttempting = false
        var pin: RowPin?
    }

    private let state = Lock(State())

    /// Returns nil if `body` has looked for a run that is not loaded.
    func attempt<Result>(under pin: RowPin?, _ body: () -> Result) -> Result? {
        state.withLock { ($0.isAttempting, $0.pin) = (true, pin) }
        let result = body()
        let isComplete = state.withLock { state in
            state.isAttempting = false
            return state.missing.isEmpty
        }
        return isComplete ? result : nil
    }

    /// It is false for a copy of the state that has outlived its attempt.
    var isAttempting: Bool { state.withLock { $0.isAttempting } }

    func run(_ entry: StoredRuns.Entry) -> Boxed<Run>? {
        state.withLock { state in
            if state.loaded[entry.row] == nil { state.missing.append(entry.reference) }
            return state.loaded[entry.row]
        }
    }

    /// Reads the runs that the last attempt lacked.
    package func load() async throws {
        let (rows, pin) = state.withLock { (exchange(&$0.missing, with: []), $0.pin) }
        guard let pin else { throw LogError(.closed, "this state has no run store") }
        let runs = try await pin.journal.onRowWorker { try pin.load(rows) }
        state.withLock { $0.loaded.merge(runs) { known, _ in known } }
    }
}

/// The outcome of `WorkflowStateMachine.attempt`.
package enum ReadAttempt<Result: Sendable>: Sendable {
    case done(Result)
    case lacksRuns(RunReader)
}
