import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension NodeServices {
    func figures() async -> FleetFigures {
        let view = directory.state
        let mine = view.clusters(on: core.node)
        let scheduler = await core.counters().scheduler
        var figures = FleetFigures(
            node: core.node, memberships: mine.count, messagesReceived: scheduler.messagesIn,
            messagesSent: scheduler.messagesOut,
            workflows: view.clusters.members.reduce(0) { $0 + $1.value.activeCount })
        for cluster in mine {
            guard let group = core.hosted[cluster.group] else { continue }
            let own = try? await group.withState { machine in
                (machine as? WorkflowStateMachine).map { ($0.holdings.active, $0.recordedCheckpoints) }
            }
            guard let (active, checkpoints) = own else { continue }
            // Nobody is told of what runs in a cluster that all nodes belong to.
            if cluster.spansFleet { figures.workflows = active }
            guard let report = try? await group.report(), report.status.role == .leader else { continue }
            figures.add(
                FleetFigures.Cluster(
                    id: cluster.id.text, workflows: active, checkpoints: checkpoints,
                    quorumRounds: report.quorumRounds, quorumTime: report.quorumTime))
        }
        figures.certificateSeconds = certificateSeconds
        figures.clockSkewSeconds = await clockReadings().skew
        let disk = disk
        (figures.diskSize, figures.diskLeft) = (disk?.size, disk?.left)
        (figures.failures, figures.unreceivedMessages) = (failedRuns.totals, unreceivedMessages.total)
        figures.utilisation = view.utilisation(figures.workflows)
        return figures
    }

    /// How this node's machine is.
    func machine() async -> MachineStatus {
        var machine = MachineStatus(node: core.node.rawValue, load: environment.load())
        let (status, disk) = (try? await status(withHashes: false), disk)
        (machine.warnings, machine.isReady) = (status?.warnings ?? [], status?.ready ?? false)
        (machine.diskSize, machine.diskLeft) = (disk?.size, disk?.left)
        machine.recentFailures = failedRuns.recent
        if let examples = engines.tools.get(RetryingRuns.self)?.examples, !examples.isEmpty {
            machine.retryingRuns = examples
        }
        machine.missingTimeZones = engines.missingTimeZones
        machine.certificateSeconds = certificateSeconds
        let clocks = await clockReadings()
        (machine.clockSkewSeconds, machine.timeAheadSeconds) = (clocks.skew, clocks.ahead)
        for group in core.hosted.all where group.identity.kind == .workflow {
            let found = try? await group.withState { [now = core.loop.wallNow.nanoseconds] machine in
                (machine as? WorkflowStateMachine).map { machine in
                    let ids = machine.state.rememberedIDs
                    return (machine.ledCheckpoints, ids.isWindowCutShort(at: now) ? ids.count : nil)
                }
            }
            guard let (led, capped) = found, let report = try? await group.report() else { continue }
            machine.cappedIDs = capped ?? machine.cappedIDs
            machine.checkpoints += led
            machine.quorumRounds += report.quorumRounds
            machine.quorumSeconds += report.quorumTime / .seconds(1)
        }
        return machine
    }

    private var disk: DiskRoom? {
        if case .directory(let path) = configuration.data { environment.fileSystem.room(at: path) } else { nil }
    }

    private var certificateSeconds: Int64? {
        security?.notAfter.map { ($0.nanoseconds - core.loop.wallNow.nanoseconds) / 1_000_000_000 }
    }
}
