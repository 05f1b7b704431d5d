package import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

extension WorkflowStateMachine: PagedStateMachine {
    /// One load reads ahead for later commands until it has about so many bytes.
    private static let readAheadBytes = 8 << 20

    package func applyIfLoaded(_ command: Command, at index: LogIndex, time: Int64) throws(ApplyError) -> Answer? {
        if state.runs.stored.isEmpty { return try apply(command, at: index, time: time) }
        let decoded = try DecodedCommand(command, at: index, time: time, in: group)
        guard storedRuns(neededBy: decoded).allSatisfy({ state.runs.isLoaded($0) }) else { return nil }
        return try apply(decoded, at: index)
    }

    private func storedRuns(neededBy command: borrowing DecodedCommand) -> [StoredRuns.Entry] {
        guard let first = command.first else { return [] }
        // The outline is enough, so a run can be deleted although its row is damaged.
        if case .pruneRun = first, command.others.isEmpty { return [] }
        var entries = state.storedRuns(neededBy: first, command.context)
        for operation in command.others { entries += state.storedRuns(neededBy: operation, command.context) }
        return entries
    }

    package func load(
        for commands: [(command: Command, index: LogIndex, time: Int64)],
        then completion: @escaping @Sendable (Result<Change, LogError>) -> Void
    ) {
        var (rows, bytes, last) = ([RowReference](), 0, LogIndex.zero)
        for (command, index, time) in commands where bytes < Self.readAheadBytes {
            guard let decoded = try? DecodedCommand(command, at: index, time: time, in: group) else { break }
            for entry in storedRuns(neededBy: decoded) {
                rows.append(entry.reference)
                bytes += entry.rowBytes + Run.overheadBytes
            }
            last = index
        }
        loadingSince = checkpoints.now
        checkpoints.onRowWorker { [rows, pin = state.runs.pin] () throws(LogError) -> LoadedRuns in
            try pin?.load(rows) ?? [:]
        } then: { [last] outcome in
            completion(outcome.map { runs in { ($0 as? WorkflowStateMachine)?.take(runs, through: last) } })
        }
    }

    private func take(_ runs: LoadedRuns, through index: LogIndex) {
        (state.runs.prefetched, prefetchedThrough, loadingSince) = (runs, index, nil)
    }

    /// Runs `body`, which finds no stored run that `reader` has not loaded. Its result is then discarded.
    package func attempt<Result>(_ body: (WorkflowStateMachine) -> Result, with reader: RunReader?) -> ReadAttempt<
        Result
    > {
        guard !state.runs.stored.isEmpty else { return .done(body(self)) }
        let reader = reader ?? RunReader()
        state.runs.reader = reader
        defer { state.runs.reader = nil }
        return reader.attempt(under: state.runs.pin) { body(self) }.map(ReadAttempt.done) ?? .lacksRuns(reader)
    }

    package var decoder: PagedStateMachine.Decoder {
        { [source = checkpoints.rows(of: group)] bytes, formatVersion throws(ApplyError) in
            let decoded = Decoded(state: try WorkflowSnapshot.state(from: bytes, formatVersion: formatVersion, source))
            return { ($0 as? WorkflowStateMachine)?.restore(decoded) }
        }
    }

    package var turnover: Int { state.runs.stored.turnover }

    package func retainSnapshot(at index: LogIndex) {
        state.runs.stored.turnover = 0
        state.runs.pin = pins.pin(state.runs.stored.manifest, at: index, group, checkpoints)
    }

    package func releaseSnapshots(before index: LogIndex) { pins.releaseSnapshots(before: index) }

    package func freeDiskSpace() { checkpoints.reclaim() }
}
