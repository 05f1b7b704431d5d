import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

extension WorkflowEngine {
    /// Begins a run with what another one of the group has recorded before a step.
    /// - Throws: `WorkflowError` with `notFound`; `invalidInput` where it has not recorded the step, or too much before it
    ///   that is in the history (`ForkArchive.bytesMax`); `wrongState`,
    ///   `conflict`, `invalidName`, `tooManyWorkflows`, `overloaded`, `unavailable` or `stopped`; `unknownPayloadKey` or
    ///   `damagedPayload` for a value that may hold a token; `CancellationError`.
    package func fork(_ request: ForkRunRequest) async throws -> StartedRun {
        let source = try await recordedRun(RunKey(defaultNamespace, request.id))
        guard !source.type.name.hasPrefix("$") else {
            throw WorkflowError(.wrongState, "'\(request.id)' is an internal workflow and cannot be forked")
        }
        guard source.steps[.movedTranscripts] == nil else {
            throw WorkflowError(
                .wrongState,
                "'\(request.id)' has passed its transcripts on; only the run's latest execution can be forked")
        }
        if let group = request.group, group != environment.group {
            throw WorkflowError(.unavailable, "'\(request.id)' has moved to another group meanwhile; try again")
        }
        let generated = GeneratedID(group: environment.group, runID: request.runID).text
        let id = request.newID ?? (request.placement == .generated ? generated : request.runID.description)
        if request.newID != nil { try WorkflowLimits.checkID(id) }
        var start = WorkflowOperation.StartRun(
            workflowID: id, runID: request.runID, type: source.type, input: [], contentType: source.contentType)
        start.placement = request.placement.operation
        setLimits(of: &start)
        var fork = ForkRun(
            origin: ForkRun.Origin(
                source: RunAddress(workflowID: request.id, runID: source.runID),
                step: StepKey(request.step, request.occurrence)), start: start)
        fork.version = request.version
        let result = try await admitting(0) {
            try await bring(source, into: &fork, request.id)
            var result: OperationResult
            do {
                result = try await propose(fork)
            } catch let refused as Refused where refused.code == .outdatedFork {
                // It runs. What is read now is at most a moment old.
                let source = try await recordedRun(RunKey(defaultNamespace, request.id))
                try await bring(source, into: &fork, request.id)
                result = try await propose(fork)
            }
            try result.checkTaken(id)
            return result
        }
        return StartedRun(
            workflowID: id, runID: result.runID ?? request.runID,
            type: WorkflowType(source.type.name, version: request.version ?? source.type.version),
            existed: result.wasDone)
    }

    private func propose(_ fork: ForkRun) async throws -> OperationResult {
        try environment.result(
            of: try await environment.client.propose([WorkflowOperation.fork(fork).encoded], ownerEpoch: 0))
    }

    /// Adds what the source has in the history and not in the state.
    private func bring(_ source: Run, into fork: inout ForkRun, _ id: String) async throws {
        let key = RunKey(defaultNamespace, id)
        fork.start.input = source.content?.inputBytes == nil ? [] : try await withContent(source, key).input
        fork.archive = try await archive(of: source, for: fork, id)
        if environment.context.featureLevel.agreed >= FeatureLevel.release4 { fork.readAt = source.lastPlace }
    }

    /// Gives a value the fork's tokens. A reader of the fork's streams and checkpoints would otherwise answer the source.
    private func readdressed(_ record: CheckpointRecord, of source: Run, for fork: ForkRun) throws -> CheckpointRecord {
        guard source.messages?.awakeables.count ?? 0 > 0 else { return record }
        let plain: [UInt8]
        do throws(WorkflowError) {
            plain = try environment.codec.decode(record.value)
        } catch {
            throw WorkflowError(
                error.code,
                "cannot fork '\(fork.origin.source.workflowID)', because this node cannot read a checkpoint or a stream "
                    + "that may hold the token of an awakeable: \(error.message)")
        }
        let address = RunAddress(workflowID: fork.start.workflowID, runID: fork.start.runID)
        guard
            let changed = AwakeableToken.readdressing(
                plain, from: fork.origin.source, to: address, in: environment.group)
        else { return record }
        let payload = try environment.codec.encode(changed)
        var record = record
        record.value =
            StreamRecord(record.value).map { StreamRecord($0.kind, from: $0.source, payload: payload).bytes } ?? payload
        return record
    }

    /// The same for checkpoints, whose growth is taken from `room`.
    /// - Returns: nil if their growth exceeds `room`.
    private func readdressed(
        _ checkpoints: [ForkArchive.Series], of source: Run, for fork: ForkRun, room: Int
    ) throws -> (series: [ForkArchive.Series], room: Int)? {
        var (series, room) = (checkpoints, room)
        for index in series.indices {
            for (place, record) in checkpoints[index].records.enumerated() {
                series[index].records[place] = try readdressed(record, of: source, for: fork)
                room -= series[index].records[place].value.count - record.value.count
                guard room >= 0 else { return nil }
            }
        }
        return (series, room)
    }

    /// Reads the source's steps and values that a fork has to bring along; nil where all are in the state.
    private func archive(of source: Run, for fork: ForkRun, _ id: String) async throws -> ForkArchive? {
        let (step, inputBytes) = (fork.origin.step, fork.start.input.count)
        let keepsValues = environment.context.featureLevel.agreed >= FeatureLevel.release4
        let all = source.checkpoints.sorted().filter { keepsValues && $0.value.first == 0 }
        let written = all.filter { source.steps[.writer(of: $0.key, 0)] != nil }
        guard source.archives != nil || !all.isEmpty else { return nil }
        let archives = source.archives ?? BucketedMap()
        let key = RunKey(defaultNamespace, id)
        let owner = source.checkpointRun(key, in: environment.group)
        return try await readingHistory(of: source, key) { journal in
            var found = ForkArchive(before: .max)
            if source.isArchived(step), let archive = archives[step.name] {
                let series = CheckpointKey(run: owner, name: StepArchive.series(of: step.name))
                let record = try await journal.page(of: series, from: step.occurrence, limit: 1, until: archive.end)[0]
                (found.before, found.isRecorded) = (record.recordedAt, true)
            } else {
                found.before = try source.moment(of: step, key, nil)
                found.isRecorded = source.steps[step] != nil
            }
            let roomMax = ForkArchive.bytesMax - max(0, inputBytes - ForkArchive.inputBytesBesides)
            var room = roomMax
            func take(_ record: CheckpointRecord, into series: inout ForkArchive.Series, before: Int64) throws {
                guard record.recordedAt < before else {
                    series.isCut = true
                    return
                }
                room -= ForkArchive.size(of: record)
                guard room >= 0 else {
                    throw WorkflowError(
                        .invalidInput,
                        "the history of '\(id)' before step \(step) exceeds \(roomMax) bytes; fork it from an earlier step"
                    )
                }
                series.records.append(record)
            }
            for (name, archive) in archives.sorted() {
                var series = ForkArchive.Series(name: name, end: archive.end)
                try await journal.visitSteps(name, archive, of: owner) { record in
                    try take(record, into: &series, before: found.before)
                    return !series.isCut
                }
                found.series.append(series)
            }
            // A step can read a checkpoint, so those come before the streams.
            // Longer tokens can make them outgrow the room, so each further pass reserves more of it for that.
            for share in sequence(first: room, next: { $0 > 0 ? $0 / 4 * 3 : nil }) {
                var inherited = InheritedCheckpoints(of: source, for: found, room: share)
                for (name, latest) in written where !StreamKey.isStream(name) {
                    try await inherited.read(CheckpointKey(run: owner, name: name), count: latest.count, from: journal)
                }
                let spare = room - share + inherited.room
                guard let fitted = try readdressed(inherited.series, of: source, for: fork, room: spare) else {
                    continue
                }
                (found.values, found.omitted, room) = (fitted.series, inherited.omitted, fitted.room)
                break
            }
            for (name, latest) in written where StreamKey.isStream(name) {
                var series = ForkArchive.Series(name: name, end: latest.count)
                let roomBefore = room
                while !series.isCut, series.records.count < series.end, room >= 0 {
                    let page = try await journal.page(
                        of: CheckpointKey(run: owner, name: name), from: UInt64(series.records.count), limit: 256,
                        until: series.end)
                    for record in page where !series.isCut && room >= 0 {
                        let isKept = record.recordedAt < found.before
                        let value = isKept ? try readdressed(record, of: source, for: fork) : record
                        try? take(value, into: &series, before: found.before)
                    }
                }
                guard room < 0 else {
                    found.values.append(series)
                    continue
                }
                room = roomBefore
                found.omitted.append(name)
            }
            for name in found.omitted {
                environment.logger.warning(
                    "a fork lacks what earlier steps wrote, because that is too large",
                    ["source": id.printable, "name": name.text.printable, "limit": "\(roomMax)"])
            }
            var left = ForkArchive.Positions.countMax
            for (name, latest) in all where CheckpointWriter(name, in: source).functionWriteCount > 0 {
                // Without the values of the steps, the fork numbers its writes differently.
                if source.steps[.writer(of: name, 0)] != nil, !found.values.contains(where: { $0.name == name }) {
                    continue
                }
                room -= name.text.utf8.count + 16
                let times = try await positions(
                    of: CheckpointKey(run: owner, name: name), latest.count, before: found.before,
                    limit: max(0, min(left, room / 10)))
                if room >= 0 { found.positions.append(ForkArchive.Positions(name: name, times: times)) }
                (left, room) = (left - times.count, room - 10 * times.count)
            }
            return found
        }
    }

    /// The times of a series' values before a moment.
    private func positions(
        of series: CheckpointKey, _ count: UInt64, before moment: Int64, limit: Int
    ) async throws -> [Int64] {
        var (times, isWhole) = ([Int64](), true)
        do {
            while times.count < count, times.count <= limit, times.last ?? .min < moment {
                times += try await environment.checkpoints.page(
                    of: series, from: UInt64(times.count), limit: 1_000, until: count
                )
                .map(\.recordedAt)
            }
        } catch let error as LogError where error.code == .damaged {
            // A fork is the way to continue a run whose history is lost.
            isWhole = false
        }
        let earlier = times.prefix { $0 < moment }
        if !isWhole || earlier.count > limit {
            environment.logger.warning(
                "a fork lacks the order of some earlier values, so branches that write them may finish in another order",
                ["source": series.run.run.workflowID.text.printable, "name": series.name.text.printable])
        }
        return Array(earlier.prefix(limit))
    }

    /// What this node's configuration says of how many may run; see `AdmissionLimits`.
    package func setLimits(of start: inout WorkflowOperation.StartRun) {
        let limits = environment.context.gate.limits
        start.typeLimit = UInt64(limits.workflowsByType[start.type.name] ?? 0)
        guard !start.type.name.hasPrefix("$") else { return }
        start.runLimit = UInt64(limits.workflows ?? 0)
    }
}
