import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues

extension WorkflowEngine {
    /// What a run has emitted to a stream behind a place; waits until there is something.
    /// - Parameters:
    ///   - after: as a page before named it; nil begins after the last dropped value. Former executions come first.
    ///   - limit: at most `WorkflowLimits.listLimitMax`; more is cut to that.
    ///   - runID: any other run with this workflow ID counts as not found.
    /// - Returns: a page without events where the time is over.
    /// - Throws: as `describe`; `invalidPage` if `after` is no place, or the next value was dropped;
    ///   `unknownPayloadKey` or `damagedPayload`.
    package func stream(
        _ name: String, of id: String, after: String?, limit: Int, timeout: Duration, run runID: RunID? = nil
    ) async throws -> WorkflowStreamPage {
        var position = StreamPosition(execution: 1, number: 0)
        let mark = after?.hasSuffix(StreamPosition.skipMark) == true ? StreamPosition.skipMark : ""
        let isFromStart = after == nil || after == StreamPosition.skipMark
        if let after, !isFromStart {
            guard let place = StreamPosition(String(after.dropLast(mark.count))) else {
                throw WorkflowError(.invalidPage, "'\(after)' is not a stream position; use the position of an event")
            }
            position = StreamPosition(execution: place.execution, number: place.number + 1)
        }
        let key = RunKey(defaultNamespace, id)
        let deadline = environment.loop.now.advanced(by: timeout)
        // What was emitted before the call is seen.
        try await namingErrors { [environment] in try await environment.client.barrier() }
        if after == nil { position.execution = try await lastShortenedExecution(of: name, key) ?? 1 }
        var hasWaited = false
        // No cursor passes a close, so each later request meets it again.
        var isClosed = false
        // The store can be ahead of the state, also in a restored fleet.
        var emptied = StreamPosition(execution: 0, number: 0)
        while true {
            let bell = environment.bells.bell(for: key)
            defer { environment.bells.giveBack(bell, for: key) }
            let (start, group) = (position, environment.group)
            let look = try await namingErrors { [environment] in
                try await environment.withMachine { machine in
                    Result { () throws(Refused) in
                        try machine.state.look(at: StreamKey.text(name), of: key, runID, from: start, in: group)
                    }
                }.get()
            }
            position = look.position
            if var found = look.found {
                if emptied.execution == position.execution { found.dropped = max(found.dropped, emptied.number) }
                if position.number < found.dropped {
                    let last = StreamPosition(execution: position.execution, number: found.dropped - 1).text
                    if after != nil || hasWaited, mark.isEmpty {
                        throw WorkflowError(
                            .invalidPage,
                            "stream '\(name)' keeps only its last values, and has dropped those from \(position.text) "
                                + "to \(last); to skip dropped values, read after '\(after ?? "")\(StreamPosition.skipMark)'"
                        )
                    }
                    position.number = found.dropped
                    if found.dropped >= found.count { continue }
                }
                let records = try await records(of: found, name, from: position, limit: limit, key)
                guard let first = records.first else {
                    emptied = StreamPosition(execution: position.execution, number: position.number + 1)
                    continue
                }
                guard StreamRecord.kind(of: first.value) == .close else {
                    return try page(of: records, execution: position.execution, mark: mark)
                }
                (isClosed, position.number) = (true, first.sequence + 1)
                continue
            }
            if look.isUnfinished { continue }
            if look.hasEnded || isClosed || environment.loop.now >= deadline {
                return WorkflowStreamPage(events: [], next: after, hasEnded: look.hasEnded || isClosed)
            }
            let cancelTimer = environment.loop.promise(bell, fulfilledAt: deadline, with: ()).cancel
            defer { cancelTimer() }
            try await bell.wait()
            hasWaited = true
            guard !environment.bells.isClosed else {
                throw WorkflowError(.stopped, "\(node) is shutting down; use another node")
            }
        }
    }

    /// The latest execution that has dropped values of the stream. A new reader begins there, so that it meets no gap.
    private func lastShortenedExecution(of name: String, _ key: RunKey) async throws -> UInt64? {
        let series = ByteText(StreamKey.text(name))
        var next = key
        // Each may cost a read from disk. An older gap is reported when the reader gets there.
        for _ in 0..<100 {
            let found = try await namingErrors { [environment, next] in
                try await environment.withMachine { machine in
                    machine.state.runs.read(next) {
                        (execution: $0.execution, dropped: $0.checkpoints[series]?.dropped ?? 0)
                    }
                }
            }
            guard let found, found.execution > 1 else { return nil }
            if found.dropped > 0 { return found.execution }
            next = RunKey(key.namespace.text, ExecutionID.text(key.workflowID.text, execution: found.execution - 1))
        }
        return nil
    }

    private func records(
        of found: StreamLook.Found, _ name: String, from position: StreamPosition, limit: Int, _ key: RunKey
    ) async throws -> [CheckpointRecord] {
        let isFormer = position.execution < found.run.execution
        var records = try await readingHistory(of: found.run, key, isOfFormerExecution: isFormer) { journal in
            try await journal.page(
                of: CheckpointKey(run: found.owner, name: ByteText(StreamKey.text(name))), from: position.number,
                limit: max(1, min(limit, WorkflowLimits.listLimitMax)), until: found.count)
        }
        // The state has the last value, so a reader makes progress however fast the writer drops them.
        if records.first?.value.isEmpty == true, position.number + 1 == found.count { records[0].value = found.last }
        return Array(records.prefix { !$0.value.isEmpty })
    }

    /// A page ends with its first retraction, or before a close.
    private func page(of records: [CheckpointRecord], execution: UInt64, mark: String) throws -> WorkflowStreamPage {
        var page = WorkflowStreamPage(events: [], next: nil, hasEnded: false)
        for record in records {
            let emitted = StreamRecord(record.value)
            if emitted?.kind == .close { break }
            let position = StreamPosition(execution: execution, number: record.sequence).text
            let (step, attemptID) = (
                emitted?.source?.step.description, emitted?.source?.attemptID(execution: execution)
            )
            page.next = position + mark
            if emitted?.kind == .retraction, let step, let attemptID {
                page.retraction = StreamRetraction(position: position, step: step, attemptID: attemptID)
                break
            }
            page.events.append(
                WorkflowStreamPage.Event(
                    position: position, recordedAt: record.recordedAt,
                    value: try environment.codec.decode(emitted?.payload ?? record.value), step: step,
                    attemptID: attemptID))
        }
        return page
    }
}

/// What is there of a stream, from a place on.
private struct StreamLook: Sendable {
    struct Found: Sendable {
        /// The run that is asked for, whichever execution has it.
        var run: Run
        var owner: CheckpointRun
        var count: UInt64
        var dropped: UInt64
        var last: [UInt8]
    }

    /// The next that there is, or will be.
    var position: StreamPosition
    var found: Found?
    var hasEnded = false
    /// The search continues at `position`.
    var isUnfinished = false
}

extension WorkflowState {
    fileprivate func look(
        at name: String, of key: RunKey, _ runID: RunID?, from start: StreamPosition, in group: GroupID
    ) throws(Refused) -> StreamLook {
        guard let run = runs[key] else { throw absence(of: key) }
        guard runID ?? run.runID == run.runID else {
            throw Refused(.conflict, "another run has taken the workflow ID '\(key.workflowID)'")
        }
        var position = start
        while true {
            let isFormer = position.execution < run.execution
            let at =
                isFormer
                ? RunKey(key.namespace.text, ExecutionID.text(key.workflowID.text, execution: position.execution)) : key
            // A former execution may have been removed.
            let hasHistory = isFormer && runs.outline(at)?.hasHistory == true
            if let execution = isFormer ? (hasHistory ? runs[at] : nil) : run,
                let kept = execution.checkpoints[ByteText(name)],
                position.number < kept.count
            {
                position.number = max(position.number, kept.first)
                let owner = execution.checkpointRun(at, in: group)
                let found = StreamLook.Found(
                    run: run, owner: owner, count: kept.count, dropped: kept.dropped, last: kept.value)
                return StreamLook(position: position, found: found)
            }
            guard isFormer else { return StreamLook(position: position, hasEnded: run.status.isFinished) }
            position = StreamPosition(execution: position.execution + 1, number: 0)
            // One look reads one execution from disk.
            if hasHistory, runs.resident(at) == nil { return StreamLook(position: position, isUnfinished: true) }
        }
    }
}

package struct ReadStream: RunRequest {
    package typealias Reply = WorkflowStreamPage
    package static let name = "stream"
    package var id: String
    package var stream: String
    package var after: String?
    package var limit: Int
    package var timeout: Duration
    package var runID: RunID?

    package var subject: String? { id }
    package var patience: Duration { timeout + .seconds(10) }
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowStreamPage {
        try await engine.stream(stream, of: id, after: after, limit: limit, timeout: timeout, run: runID)
    }

    package init(id: String, stream: String, after: String? = nil, limit: Int, timeout: Duration) {
        self.id = id
        self.stream = stream
        self.after = after
        self.limit = limit
        self.timeout = timeout
    }
}
