import FlotillaActors
import FlotillaIO
public import FlotillaRuns
import FlotillaValues

// What the group knows of its runs, told to whoever asks.

extension WorkflowEngine {
    /// Returns the details of a run. The read is linearizable.
    /// - Throws: `WorkflowError` with `notFound`, `unavailable` or `stopped`; `CancellationError`.
    public func describe(_ id: String) async throws -> WorkflowDescription {
        let key = RunKey(defaultNamespace, id)
        var run = try await withContent(try await recordedRun(key), key)
        let archived = try await latestArchivedSteps(of: run, key)
        for (step, result) in archived { run.steps.insert(result, for: step) }
        var description = WorkflowDescription(run, key: key)
        description.earlierSteps -= UInt64(archived.count)
        return description.shown(by: environment.codec)
    }

    /// The same without input, output, results and checkpoints.
    package func describeBriefly(_ id: String) async throws -> WorkflowDescription {
        let key = RunKey(defaultNamespace, id)
        var description = WorkflowDescription(try await recordedRun(key), key: key)
        (description.input, description.output) = (Array("null".utf8), nil)
        (description.steps, description.checkpoints) = ([], [])
        return description.shown(by: environment.codec)
    }

    /// Returns the latest checkpoint value that a run recorded under a key, or nil if there is none.
    /// - Throws: the errors of `describe`, and `undecodableResult`.
    public func checkpoint<Value: Decodable & Sendable>(
        _ name: String, of id: String, as type: Value.Type
    ) async throws -> Value? {
        let key = RunKey(defaultNamespace, id)
        let run = try await withContent(try await recordedRun(key), key)
        guard let checkpoint = run.checkpoints[ByteText(name)], !checkpoint.value.isEmpty else { return nil }
        let value = try environment.codec.decode(checkpoint.value)
        do {
            return try JSONCoding.decode(type, from: value)
        } catch {
            throw WorkflowError(
                .undecodableResult, "checkpoint '\(name)' of '\(id)' is not a \(type): \(error)")
        }
    }

    /// Returns a page of runs, in the order in which they started.
    /// - Parameters:
    ///   - after: the `next` cursor of the previous page. Nil starts at the oldest run.
    ///   - limit: the page size, capped at `WorkflowLimits.listLimitMax`.
    /// - Throws: the errors of `describe`; `invalidPage` if `after` is not a valid cursor.
    public func list(
        _ filter: WorkflowFilter = WorkflowFilter(), after: String? = nil, limit: Int = 100
    ) async throws -> WorkflowPage {
        // A sequence number, which outlives its run.
        guard let position = after.map({ UInt64($0) }) ?? 0 else {
            throw WorkflowError(
                .invalidPage, "'\(after ?? "")' is not a valid pagination cursor; use 'next' from the previous page")
        }
        let part: ListRuns.Reply = try await list(filter, after: position, limit: limit)
        return WorkflowPage(runs: part.runs.map(\.info), next: part.next.map { "\($0)" }, asOf: part.asOf)
    }

    package func list(
        _ filter: WorkflowFilter, order: ListOrder = .oldest, after position: UInt64, limit: Int
    ) async throws -> ListRuns.Reply {
        let asOf = environment.loop.wallNow.nanoseconds
        let limit = max(1, min(limit, WorkflowLimits.listLimitMax))
        let filter = filter.resolved(at: asOf)
        return try await namingErrors { [environment] in
            // A copy, so that no run moves between memory and disk during the search.
            let state = try await environment.readMachine { $0.state }
            let search: @Sendable () throws -> ListRuns.Reply = {
                let look = try RunSearch(filter, in: state)
                    .list(in: state, namespace: defaultNamespace, order: order, after: position, limit: limit)
                return ListRuns.Reply(
                    runs: look.runs, next: look.isAtEnd ? nil : look.position, asOf: asOf, moves: MoveMarks(state))
            }
            guard filter.unlessChanged != nil, state.runs.storedCount > 0 else { return try search() }
            return try await environment.context.checkpoints.onRowWorker(search)
        }
    }

    /// Counts the runs that match a filter. The read is linearizable.
    /// - Throws: the errors of `describe`.
    public func count(_ filter: WorkflowFilter = WorkflowFilter()) async throws -> WorkflowCount {
        try await countWithMoves(filter).count
    }

    func countWithMoves(_ filter: WorkflowFilter) async throws -> (count: WorkflowCount, moves: RunCensus.Moves) {
        let asOf = environment.loop.wallNow.nanoseconds
        let census = try await namingErrors { [environment] in
            try await environment.client.barrier()
            return try await environment.withMachine { RunCensus($0.state, filter.resolved(at: asOf)) }
        }
        return (census.count(asOf: asOf), census.moves)
    }
}
