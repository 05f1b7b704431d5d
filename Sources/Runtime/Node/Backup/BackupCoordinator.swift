import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// A backup is the state of all groups at one instant; `GroupPause` has the proof. The node that is asked for it has
// each leader capture its groups, and then relays their records part by part.

extension NodeServices {
    /// How long elections and changes of the fleet may keep a backup from beginning.
    private static let beginTimeLimit: Duration = .seconds(25)
    /// How long a node that holds a capture may be unreachable.
    private static let readTimeLimit: Duration = .seconds(8)

    func beginBackup() async throws -> (id: UInt64, manifest: BackupManifest) {
        try await requireOperationsLevel(for: "a backup")
        let deadline = core.loop.now.advanced(by: Self.beginTimeLimit)
        for attempt in 1... {
            let view = directory.state
            let observation = await core.observe(view)
            let live = view.nodes.keys.sorted().filter { !observation.isSilent($0, for: FleetStatus.silenceLimit) }
            var (nodes, unprepared) = ([NodeID](), "")
            for (node, reply) in await askEach(live, { _ in PrepareCapture() }) {
                if case .failure(let error) = reply {
                    unprepared = "\(node) cannot take part (\(error)), and "
                } else {
                    nodes.append(node)
                }
            }
            let id = environment.random()
            do {
                let manifest = try await capture(id, on: nodes)
                return (id, manifest)
            } catch {
                await keepCapture(id, on: nodes, isWanted: false)
                guard core.loop.now < deadline else {
                    throw WorkflowError(.unavailable, "no backup was made: \(unprepared)\(error)")
                }
            }
            try await groupAccess.pause(attempt: min(attempt + 1, 6))
        }
        preconditionFailure("attempts are counted without an end")
    }

    private struct Miss: Error, CustomStringConvertible {
        var description: String
    }

    private func capture(_ id: UInt64, on nodes: [NodeID]) async throws -> BackupManifest {
        let replies = await askEach(nodes) { _ in CaptureGroups(capture: id) }
        let time = core.loop.wallNow
        var leaders: [CaptureGroups.Group: (node: NodeID, runCount: Int)] = [:]
        var (management, failure): ((node: NodeID, fleet: CaptureGroups.Fleet)?, String) = (nil, "")
        for (node, reply) in replies {
            switch reply {
            case .failure(let error as WorkflowError) where error.code == .overloaded:
                throw Miss(description: error.message)
            case .failure(let error): failure = " (\(error))"
            case .success(let reply):
                for (group, count) in zip(reply.groups, reply.runCounts) { leaders[group] = (node, count) }
                if let fleet = reply.fleet { management = (node, fleet) }
            }
        }
        guard let (manager, fleet) = management else {
            throw Miss(description: "the management group has no reachable leader" + failure)
        }
        if let group = fleet.required.first(where: { leaders[$0] == nil })?.group {
            throw Miss(description: "cluster \(directory.name(of: group)) has no reachable leader" + failure)
        }
        var (groups, announced) = ([manager: [ManagementState.group]], [ManagementState.group: 0])
        for group in fleet.required + fleet.sealed {
            guard let leader = leaders[group] else { continue }
            groups[leader.node, default: []].append(group.group)
            announced[group.group] = leader.runCount
        }
        let runCount = announced.values.reduce(0, +)
        let holders = groups.keys.sorted()
        let others = nodes.filter { groups[$0] == nil }
        async let released: Void = keepCapture(id, on: others, isWanted: false)
        let confirmations = await askEach(holders) { ConfirmCapture(capture: id, groups: groups[$0] ?? []) }
        await released
        for (node, reply) in confirmations {
            guard try reply.get() else {
                throw Miss(description: "the groups that \(node) leads kept changing leaders or members")
            }
        }
        let manifest = BackupManifest(
            version: "\(FlotillaVersion.current)", createdAt: time.rfc3339, cluster: ClusterName.text(identity.cluster),
            nodeCount: fleet.nodeCount, runCount: runCount, lacks: lacks, featureLevel: fleet.featureLevel,
            tokenOffset: identity.tokenOffset, managementFormat: ManagementStateMachine.formatVersion,
            workflowFormat: WorkflowSnapshot.formatVersion)
        let sections: [(kind: BackupRecord.Kind, node: NodeID)] =
            [(.management, manager)] + [.state, .history, .end].flatMap { kind in holders.map { (kind, $0) } }
        let now = core.loop.now
        backups.add(
            .init(
                reads: groups.mapValues { _ in 0 }, sections: sections.reversed(), manifest: manifest,
                announced: announced, usedAt: now, keptAt: now),
            as: id)
        logger.info("a backup has begun", ["runs": "\(runCount)"])
        return manifest
    }

    private var lacks: [String] {
        var lacks = ["your workflow code, and the nodes' options and configuration files"]
        if security != nil { lacks.append("the TLS certificates and their private keys") }
        if configuration.payloads.isEncrypting {
            lacks.append("the payload keys, without which payloads cannot be read")
        }
        if configuration.payloads.store != nil { lacks.append("the contents of the external payload store") }
        return lacks
    }

    private func keepCapture(_ id: UInt64, on nodes: [NodeID], isWanted: Bool) async {
        _ = await askEach(nodes) { _ in KeepCapture(capture: id, isWanted: isWanted) }
    }

    /// - Returns: no bytes after the last part.
    private func part(_ number: Int, ofBackup id: UInt64) async throws -> [UInt8] {
        try await backups.with(id) { progress in
            if number == progress.last.number { return progress.last.bytes }
            guard number == progress.last.number + 1 else {
                throw WorkflowError(.conflict, "parts are read in order: the next one is \(progress.last.number + 1)")
            }
            if progress.keptAt.duration(to: core.loop.now) > BackupSource.replaceableAfter / 3 {
                progress.keptAt = core.loop.now
                await keepCapture(id, on: progress.reads.keys.sorted(), isWanted: true)
            }
            let records = try await nextRecords(of: id, &progress)
            progress.last = (number, progress.writer.encode(records))
            return progress.last.bytes
        }
    }

    private func nextRecords(of id: UInt64, _ progress: inout BackupDesk.Progress) async throws -> [BackupRecord] {
        if let manifest = progress.manifest.take() { return [BackupRecord(.manifest, try JSONCoding.encode(manifest))] }
        while let (kind, node) = progress.sections.last {
            let request = ReadCapture(capture: id, kind: kind, number: progress.reads[node] ?? 0)
            var records: [BackupRecord] = []
            do {
                records = try await read(request, on: node)
            } catch let error as WorkflowError where kind == .end && error.code == .notFound {
                progress.fault = progress.fault ?? error
            }
            progress.reads[node, default: 0] += 1
            for record in records where record.kind != .history {
                let group = record.kind == .management ? ManagementState.group : GroupID(record.group)
                progress.relayed[group, default: 0] += Int(record.count)
            }
            guard records.isEmpty else { return records }
            progress.sections.removeLast()
        }
        // Without its end, nobody takes the parts for a backup.
        guard progress.relayed == progress.announced else {
            throw WorkflowError(.notFound, "the backup is incomplete: the leaders did not send all that they captured")
        }
        guard !exchange(&progress.hasEnded, with: true) else {
            if let fault = progress.fault { throw fault }
            return []
        }
        await keepCapture(id, on: progress.reads.keys.sorted(), isWanted: false)
        return [BackupRecord(.end, [])]
    }

    private func read(_ request: ReadCapture, on node: NodeID) async throws -> [BackupRecord] {
        let deadline = core.loop.now.advanced(by: Self.readTimeLimit)
        while true {
            do {
                return try await ask(request, of: node)
            } catch let error as WorkflowError where error.code == .unavailable {
                guard core.loop.now < deadline else {
                    throw WorkflowError(.notFound, "\(node) holds a part of the backup, and is unreachable")
                }
                try await core.loop.sleep(for: .milliseconds(200))
            }
        }
    }

    var backupAnswer: NodeAnswer {
        NodeAnswer(to: ReadBackup.self) { [self] request in
            if let number = request.part { return .init(bytes: try await part(number, ofBackup: request.backup)) }
            if let progress = backups.remove(request.backup), !progress.hasEnded {
                await keepCapture(request.backup, on: progress.reads.keys.sorted(), isWanted: false)
            }
            return .init(bytes: [])
        }
    }
}
