import FlotillaActors
import FlotillaIO
public import FlotillaRuns
package import FlotillaValues

// What runs have recorded, read back from any node.

extension WorkflowEngine {
    /// Returns a page of the checkpoint values that a run recorded under a key, oldest first.
    /// - Parameters:
    ///   - start: the number of the first value, counted from 0. Dropped values are omitted.
    ///   - limit: the page size, capped at `WorkflowLimits.listLimitMax`.
    /// - Throws: the errors of `describe`; also `unavailable` if this node's store cannot be read.
    public func checkpoints(
        _ name: String, of id: String, from start: UInt64 = 0, limit: Int = 100
    ) async throws -> CheckpointPage {
        let key = RunKey(defaultNamespace, id)
        let run = try await recordedRun(key)
        let checkpoint = run.checkpoints[ByteText(name)]
        let (limit, count) = (max(1, min(limit, WorkflowLimits.listLimitMax)), checkpoint?.count ?? 0)
        let series = CheckpointKey(run: run.checkpointRun(key, in: environment.group), name: ByteText(name))
        var next = max(start, checkpoint?.first ?? 0, checkpoint?.dropped ?? 0)
        var (records, size) = ([CheckpointRecord](), limit)
        // The run may have dropped more values since its state was read, and an empty page would look like the end.
        while let checkpoint, records.isEmpty, next < count {
            var page = try await readingHistory(of: run, key) { journal in
                try await journal.page(of: series, from: next, limit: size, until: count)
            }
            let end = next + UInt64(page.count)
            if end == count, page.last?.value.isEmpty == true { page[page.count - 1].value = checkpoint.value }
            records = Array(page.filter { !$0.value.isEmpty }.prefix(limit))
            (next, size) = (records.last.map { $0.sequence + 1 } ?? end, WorkflowLimits.listLimitMax)
        }
        return CheckpointPage(
            checkpoints: records.map {
                CheckpointPage.Checkpoint(
                    number: $0.sequence, value: environment.codec.shown($0.value), recordedAt: $0.recordedAt)
            }, next: next < count ? next : nil)
    }

    /// Returns a page of a run's history, ordered by the group's clock.
    /// - Parameters:
    ///   - after: the `next` cursor of the previous page. Nil starts at the first event.
    ///   - limit: the maximum number of events, capped at `WorkflowLimits.listLimitMax`.
    ///   - withValues: whether to include recorded values, the input and the output. The page then ends after 4 MiB of
    ///     values.
    /// - Throws: the errors of `describe`; `invalidPage` if `after` is not a valid cursor; also `unavailable` if this
    ///   node's checkpoint store cannot be read.
    public func history(
        of id: String, after: String? = nil, limit: Int = 100, withValues: Bool = false
    ) async throws -> WorkflowHistory {
        var position: EventPosition?
        if let after {
            position = EventPosition(token: after)
            guard position != nil else {
                throw WorkflowError(
                    .invalidPage, "'\(after)' is not a valid pagination cursor; use 'next' from the previous page")
            }
        }
        let key = RunKey(defaultNamespace, id)
        let run = try await recordedRun(key)
        let owner = run.checkpointRun(key, in: environment.group)
        let reader = HistoryReader(
            run: run, owner: owner, after: position, limit: max(1, min(limit, WorkflowLimits.listLimitMax)))
        let (events, next) = try await readingHistory(of: run, key) { journal in
            guard run.hasHistory else { return try reader.page(nil, withValues: withValues) }
            return try await journal.read { store throws(LogError) in
                try reader.page(store, withValues: withValues)
            }
        }
        let shown = withValues ? try await withContent(run, key) : run
        return WorkflowHistory(shown, key: key, withValues: withValues, events: events, next: next?.token)
            .shown(by: environment.codec)
    }

    /// Loads a run's complete history into memory, including values. You can pass it to `replay(history:against:)`.
    /// - Throws: the errors of `history(of:after:limit:withValues:)`.
    public func wholeHistory(of id: String) async throws -> WorkflowHistory {
        try await WorkflowHistory.whole(of: id) { after in
            try await self.history(of: id, after: after, limit: WorkflowLimits.listLimitMax, withValues: true)
        }
    }

    /// A run with what of its input, its output and its checkpoints the state has no more.
    package func withContent(_ run: Run, _ key: RunKey) async throws -> Run {
        guard run.content != nil else { return run }
        return try await readingHistory(of: run, key) { [environment] journal in
            try await journal.withContent(run, as: run.checkpointRun(key, in: environment.group))
        }
    }

    /// Reads the latest results of each name that the state has no more, as many as a run that goes on would have there.
    package func latestArchivedSteps(of run: Run, _ key: RunKey) async throws -> [(key: StepKey, step: Run.Step)] {
        guard let archives = run.archives else { return [] }
        var counts: [ByteText: UInt64] = [:]
        run.steps.visit { step, _ in counts[step.name, default: 0] += 1 }
        let most = UInt64(max(1, environment.limits.stepsInMemory))
        let owner = run.checkpointRun(key, in: environment.group)
        return try await readingHistory(of: run, key) { [counts] journal in
            var found: [(StepKey, Run.Step)] = []
            for (name, archive) in archives.sorted() {
                let missing = most - min(most, counts[name] ?? 0)
                guard missing > 0 else { continue }
                try await journal.visitSteps(name, archive, of: owner, from: archive.end - min(archive.end, missing)) {
                    if archive.holds($0.sequence) { found.append((StepKey(name.text, $0.sequence), try $0.step)) }
                    return true
                }
            }
            return found
        }
    }

    /// A run that was removed meanwhile is missing, and its records are: then that is the error.
    /// - Parameter isOfFormerExecution: that history may be removed although the run stays.
    package func readingHistory<Result>(
        of run: Run, _ key: RunKey, isOfFormerExecution: Bool = false,
        _ body: (CheckpointJournal) async throws -> Result
    ) async throws -> Result {
        do {
            return try await body(environment.checkpoints)
        } catch let error as LogError {
            let known = try await environment.withMachine { $0.state.runs[key] }
            guard let known, known.runID == run.runID, known.execution == run.execution else {
                throw notFound(key.workflowID.text)
            }
            if error.code == .damaged, !isOfFormerExecution, known.checkpointID == run.checkpointID {
                environment.checkpoints.noteDamage(error)
            }
            throw WorkflowError(
                .unavailable, "the checkpoints of '\(key.workflowID)' cannot be read here: \(error.message)")
        }
    }
}

extension WorkflowHistory {
    /// All pages as one.
    package static func whole(
        of id: String, page: (_ after: String?) async throws -> WorkflowHistory
    ) async throws -> WorkflowHistory {
        var whole = try await page(nil)
        while let next = whole.next {
            var more = try await page(next)
            guard more.info.runID == whole.info.runID else {
                throw WorkflowError(.notFound, "the run of '\(id)' was removed while its history was read")
            }
            more.events = whole.events + more.events
            whole = more
        }
        return whole
    }
}
