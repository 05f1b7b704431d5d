import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Captures the groups that this node leads for a backup, and serializes them on request.
///
/// A capture shares its memory with the live state, so it costs only what changes while it is kept.
final class BackupSource: Sendable {
    /// The longest time for which a capture delays commands.
    static let pauseLimit: Duration = .milliseconds(500)
    /// A capture that nobody asks for is released after this.
    static let idleLimit: Duration = .seconds(300)
    private static let capturesMax = 8
    /// At that limit, a new capture replaces one that has been idle for this long, because its client has probably died.
    static let replaceableAfter: Duration = .seconds(10)

    private struct Entry {
        var pause: GroupPause
        var captures: [GroupPause.Capture]
        var scans: [GroupID: HistoryScan]
        var stream: Lock<CaptureStream>?
        var usedAt: MonotonicTime
    }

    private let core: NodeCore
    private let checkpoints: CheckpointJournal
    private let worker: any Worker
    private let hasHistory: @Sendable () -> Bool
    private let entries = Lock<[UInt64: Entry]>([:])
    private let preparedAt = Lock<MonotonicTime?>(nil)

    init(
        _ core: NodeCore, _ checkpoints: CheckpointJournal, _ configuration: NodeConfiguration,
        _ environment: NodeEnvironment
    ) {
        (self.core, self.checkpoints, worker) = (core, checkpoints, environment.bulkWorker)
        hasHistory = { [directory = configuration.dataDirectory, files = environment.fileSystem] in
            directory.map { files.exists(DataDirectory.historyDirectory(of: $0)) } ?? false
        }
    }

    var answers: [NodeAnswer] {
        [
            // The worker may be writing a snapshot, or have to open the history.
            NodeAnswer(to: PrepareCapture.self) { [self] _ in
                await handOverIfDamaged()
                return try await checkpoints.scan([], isOnDisk: hasHistory).isEmpty
            },
            NodeAnswer(to: CaptureGroups.self) { [self] in try await capture($0.capture) },
            NodeAnswer(to: ConfirmCapture.self) { [self] in try await confirm($0) },
            NodeAnswer(to: ReadCapture.self) { [self] in try await read($0) },
            NodeAnswer(to: KeepCapture.self) { [self] request in
                guard request.isWanted else { return release(request.capture) }
                return (try? use(request.capture)) != nil
            },
        ]
    }

    /// Backups read from leaders, and another member may have what this node has lost.
    private func handOverIfDamaged() async {
        guard checkpoints.isDamaged else { return }
        let now = core.loop.now
        // Two damaged members would otherwise pass the leadership back and forth with each attempt.
        let last = preparedAt.withLock { exchange(&$0, with: now) }
        guard last.map({ $0.duration(to: now) > .seconds(5) }) ?? true else { return }
        await core.handOver(until: now.advanced(by: .seconds(3)))
    }

    private func capture(_ id: UInt64) async throws -> CaptureGroups.Reply {
        let oldest = entries.withLock { entries in
            entries.count < Self.capturesMax
                ? nil : entries.min { ($0.value.usedAt, $0.key) < ($1.value.usedAt, $1.key) }
        }
        // An unconfirmed capture has no stream yet, and expires by itself.
        if let oldest, oldest.value.stream != nil,
            oldest.value.usedAt.duration(to: core.loop.now) > Self.replaceableAfter
        {
            release(oldest.key)
        }
        guard entries.withLock({ $0.count }) < Self.capturesMax else {
            throw WorkflowError(
                .overloaded,
                "\(core.node) takes part in \(Self.capturesMax) backups already; wait for one to finish"
            )
        }
        let pause = await GroupPause(of: core, limit: Self.pauseLimit)
        do {
            guard let captures = try await pause.capture() else {
                throw WorkflowError(.unavailable, "a group that \(core.node) leads does not commit its last entries")
            }
            let groups = captures.map(\.group.identity).filter { $0.kind == .workflow }.map(\.group)
            let scans = try await checkpoints.scan(groups, isOnDisk: hasHistory)
            // It expires soon unless it is confirmed, because the coordinator may have given up.
            let usedAt = core.loop.now.advanced(by: .seconds(5) - Self.idleLimit)
            try entries.withLock { entries in
                // A repeated request must not replace the capture that the coordinator has heard of.
                guard entries[id] == nil else {
                    throw WorkflowError(.conflict, "\(core.node) has this capture already")
                }
                entries[id] = Entry(pause: pause, captures: captures, scans: scans, usedAt: usedAt)
            }
            return CaptureGroups.Reply(captures)
        } catch {
            pause.end()
            throw error
        }
    }

    private func confirm(_ request: ConfirmCapture) async throws -> Bool {
        let (entry, groups) = (try use(request.capture), Set(request.groups))
        let captures = entry.captures.filter { groups.contains($0.group.identity.group) }
        guard captures.count == groups.count, entry.stream == nil else {
            throw WorkflowError(.notFound, "\(core.node) has not captured all of these groups")
        }
        let isUnchanged = await entry.pause.confirm(captures)
        entry.pause.end()
        let stream = Lock(CaptureStream(captures, entry.scans.filter { groups.contains($0.key) }, checkpoints))
        entries.withLock { entries in
            entries[request.capture]?.captures = []
            entries[request.capture]?.stream = stream
        }
        return isUnchanged
    }

    private func read(_ request: ReadCapture) async throws -> [BackupRecord] {
        guard let stream = try use(request.capture).stream else { throw lost }
        let begin = core.loop.now
        let records = try await worker.call(on: core.loop) { try stream.withLock { try $0.read(request) } }
        // A backup takes at most a quarter of a core, so that steps keep their latency on a busy machine.
        try await core.loop.sleep(for: min(begin.duration(to: core.loop.now) * 3, .milliseconds(250)))
        return records
    }

    private var lost: WorkflowError {
        WorkflowError(.notFound, "\(core.node) has restarted, or has waited too long for the backup to be read")
    }

    private func use(_ id: UInt64) throws -> Entry {
        let entry = entries.withLock { entries in
            entries[id]?.usedAt = core.loop.now
            return entries[id]
        }
        guard let entry else { throw lost }
        return entry
    }

    /// Called with every tick.
    func expire() {
        let now = core.loop.now
        let expired = entries.withLock { $0.filter { $0.value.usedAt.duration(to: now) > Self.idleLimit }.keys }
        for id in expired.sorted() { release(id) }
    }

    @discardableResult
    private func release(_ id: UInt64) -> Bool {
        let last = Lock(entries.withLock { $0.removeValue(forKey: id) })
        guard let pause = last.withLock({ $0?.pause }) else { return false }
        pause.end()
        // Freeing an old state takes time in proportion to its size.
        let free: @Sendable () -> Void = {
            for (_, scan) in last.withLock({ $0.take() })?.scans ?? [:] { scan.end() }
        }
        worker.submit(free, then: {}, on: core.loop)
        return true
    }
}

extension CaptureGroups.Reply {
    fileprivate init(_ captures: [GroupPause.Capture]) {
        self.init()
        for capture in captures {
            groups.append(.init(group: capture.group.identity.group, incarnation: capture.group.identity.incarnation))
            runCounts.append((capture.view as? WorkflowSnapshot).map { SnapshotPieces($0).runCount } ?? 0)
            guard let state = capture.view as? ManagementState else { continue }
            var fleet = CaptureGroups.Fleet(
                nodeCount: state.nodes.count, featureLevel: state.featureLevel, required: [], sealed: [])
            for (_, cluster) in state.clusters.sorted() {
                let group = CaptureGroups.Group(group: cluster.group, incarnation: cluster.incarnation)
                if case .sealed = cluster.phase { fleet.sealed.append(group) } else { fleet.required.append(group) }
            }
            self.fleet = fleet
        }
    }
}
