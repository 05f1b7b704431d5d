import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues

// The rules that derive problems from facts, one for each code.

extension FleetFacts {
    /// All problems: the critical ones first, and otherwise in the order of their codes.
    package var problems: [FleetProblem] {
        if let (node, reason) = exclusion { return [FleetProblem(.nodeNotReady, .critical, subject: node, reason)] }
        let all = FleetProblem.Code.allCases.flatMap(problems)
        return FleetProblem.Severity.allCases.flatMap { severity in all.filter { $0.severity == severity } }
    }

    private func problems(_ code: FleetProblem.Code) -> [FleetProblem] {
        switch code {
        case .noQuorum: lostQuorums
        case .clusterStuck: stuckClusters
        case .nodeUnreachable: unreachableNodes
        case .nodeNotReady: unreadyNodes
        case .fleetHeld: hold
        case .clockSkew: machines.compactMap(Self.skewedClock)
        case .timeAhead: timeAhead
        case .diskLow: machines.compactMap(lowDisk)
        case .certificateExpiring: machines.compactMap(Self.expiringCertificate)
        case .timeZoneMissing: missingTimeZones
        case .queueWithoutWorkers: queuesWithoutWorkers
        case .queueBlocked: blockedQueues
        case .scheduleFailing: failingSchedules
        case .serviceDegraded: view.state.isHeld ? [] : degradedServices
        case .runsParked where !view.state.nodes.isEmpty && view.state.nodes.values.allSatisfy(\.isDraining):
            heldRuns(code, \.parked, "parked, because all nodes are drained")
        case .runsParked: heldRuns(code, \.parked, "parked, because no live node has this version")
        case .runsPaused: heldRuns(code, \.paused, "paused")
        case .runsFailed: failedRuns
        case .cleanupUnfinished: unfinishedCleanups
        case .cancellationStuck: view.state.isHeld ? [] : stuckCancellations
        case .runsRetrying: view.state.isHeld ? [] : retryingRuns
        case .idWindowShortened: shortenedIDWindow
        case .nodeWarning: nodeWarnings
        }
    }

    // MARK: Groups

    private static let management = "management"

    private var clusters: [ExecutionCluster] { view.state.clusters.sorted().map(\.value) }

    private var lostQuorums: [FleetProblem] {
        let management = view.lostManagementQuorum.map {
            FleetProblem(.noQuorum, .critical, subject: Self.management, "the management group has no quorum: \($0)")
        }
        return [management].compactMap(\.self)
            + clusters.compactMap { cluster in
                view.lostQuorum(of: cluster).map {
                    FleetProblem(
                        .noQuorum, .critical, subject: cluster.id.text,
                        "\(cluster.name) has no quorum, so its runs have stopped: \($0)")
                }
            }
    }

    private var stuckClusters: [FleetProblem] {
        var found: [FleetProblem] = []
        if let management = view.management, management.leader == nil, view.lostManagementQuorum == nil {
            found.append(
                FleetProblem(.clusterStuck, .critical, subject: Self.management, "the management group has no leader"))
        }
        for cluster in clusters where view.lostQuorum(of: cluster) == nil {
            guard let cause = view.status(of: cluster).problem else { continue }
            var problem = FleetProblem(.clusterStuck, .critical, subject: cluster.id.text, "\(cluster.name): \(cause)")
            if cause.hasPrefix(FleetView.unwritablePrefix) || cause.contains("free space on their disks") {
                problem.cause = .diskLow
            }
            found.append(problem)
        }
        return found
    }

    // MARK: Nodes

    /// A disk is low when less than this share of it is free.
    private static let diskShareMin = 0.1
    /// A certificate that expires sooner is critical.
    private static let certificateSecondsMin: Int64 = 7 * 86_400

    private var unreachableNodes: [FleetProblem] {
        view.state.nodes.values.sorted { $0.node < $1.node }.filter { !view.answering.contains($0.node) }.map {
            FleetProblem(
                .nodeUnreachable, .warning, subject: "\($0.node.rawValue)",
                "\(view.whyAbsent($0.node)) (\($0.address))")
        }
    }

    private var unreadyNodes: [FleetProblem] {
        // A lost quorum makes its nodes unready, and is the cause to report.
        guard lostQuorums.isEmpty else { return [] }
        return machines.filter { $0.isReady == false }.map {
            FleetProblem(.nodeNotReady, .warning, subject: "\($0.node)", "node \($0.node) is not ready")
        }
    }

    private func lowDisk(_ machine: MachineStatus) -> FleetProblem? {
        guard let size = machine.diskSize, let left = machine.diskLeft, size > 0 else { return nil }
        // A node that has run out of space resumes at twice its reserve.
        let isFull = left < 2 * DiskRoom(size: size, left: left).kept || fullNodes.contains(machine.node)
        let share = Double(left) / Double(size)
        guard isFull || share < Self.diskShareMin else { return nil }
        let amount = left < 10 << 30 ? "\(left >> 20) MiB" : "\(left >> 30) GiB"
        return FleetProblem(
            .diskLow, isFull ? .critical : .warning, subject: "\(machine.node)",
            "node \(machine.node) has \(amount) of free disk space (\(Int(share * 100))%)")
    }

    private static func expiringCertificate(_ machine: MachineStatus) -> FleetProblem? {
        guard let seconds = machine.certificateSeconds, .seconds(seconds) <= CertificateSummary.warningTime else {
            return nil
        }
        let left = seconds < 2 * 86_400 ? counted(Int(seconds / 3_600), "hour") : "\(seconds / 86_400) days"
        return FleetProblem(
            .certificateExpiring, seconds < certificateSecondsMin ? .critical : .warning, subject: "\(machine.node)",
            "the certificate of node \(machine.node) " + (seconds > 0 ? "expires in \(left)" : "has expired"))
    }

    /// Nodes with the same warning share one problem.
    private var nodeWarnings: [FleetProblem] {
        var nodes: [String: Set<UInt64>] = [:]
        for machine in machines {
            for text in machine.warnings where !text.hasPrefix(MachineStatus.certificateWarningPrefix) {
                nodes[text, default: []].insert(machine.node)
            }
        }
        return nodes.sorted { $0.key < $1.key }.map { text, nodes in
            let ids = nodes.sorted().map { "\($0)" }
            return FleetProblem(
                .nodeWarning, .warning, subject: ids.joined(separator: ","),
                "\(ids.count == 1 ? "node" : "nodes") \(ids.joined(separator: ", ")): \(text)")
        }
    }

    // MARK: Time

    /// Clocks that are each within the tolerance can differ by twice as much.
    private static let aheadSecondsMax = 10.0

    private static func text(seconds: Double) -> String {
        let (unit, name) =
            [(86_400.0, "day"), (3_600, "hour"), (60, "minute")].first { abs(seconds) >= 2 * $0.0 } ?? (1, "second")
        return counted(Int((abs(seconds) / unit).rounded()), name)
    }

    private static func skewedClock(_ machine: MachineStatus) -> FleetProblem? {
        guard let skew = machine.clockSkewSeconds, abs(skew) * 1e9 > Double(AgreedClock.tolerance) else { return nil }
        return FleetProblem(
            .clockSkew, .warning, subject: "\(machine.node)",
            "the clock of node \(machine.node) is \(text(seconds: skew)) \(skew > 0 ? "ahead of" : "behind") the others"
        )
    }

    private var timeAhead: [FleetProblem] {
        guard let seconds = machines.compactMap(\.timeAheadSeconds).max(), seconds > Self.aheadSecondsMax else {
            return []
        }
        let message =
            "the fleet's time is \(Self.text(seconds: seconds)) ahead of the clocks, so new timers fire that late"
        return [FleetProblem(.timeAhead, .critical, subject: "fleet", message)]
    }

    // MARK: Work

    private var hold: [FleetProblem] {
        guard view.state.isHeld else { return [] }
        let message = "the fleet is on hold, and starts no steps, jobs, schedules or services"
        return [FleetProblem(.fleetHeld, .warning, subject: "fleet", message)]
    }

    private var missingTimeZones: [FleetProblem] {
        machines.compactMap { machine in
            guard let zones = machine.missingTimeZones, !zones.isEmpty else { return nil }
            return FleetProblem(
                .timeZoneMissing, .critical, subject: "\(machine.node)",
                "schedules on node \(machine.node) have stopped, because it lacks \(zones.joined(separator: ", "))")
        }
    }

    private var queuesWithoutWorkers: [FleetProblem] {
        queues.compactMap { queue in
            var runs = queue.unserved.sorted { $0.key < $1.key }.map {
                "\(counted($0.value, "waiting run")) of \($0.key)"
            }
            runs += queue.unservedTasks.sorted { $0.key < $1.key }.map {
                "\(counted($0.value, "waiting task")) \($0.key)"
            }
            guard !runs.isEmpty || queue.waiting > 0 && queue.workers == 0 else { return nil }
            let waiting = runs.isEmpty ? counted(queue.waiting, "waiting task") : runs.prefix(5).joined(separator: ", ")
            return FleetProblem(
                .queueWithoutWorkers, .warning, subject: queue.name,
                "queue '\(queue.name)' has \(waiting) and no workers\(queue.workers == 0 ? "" : " with that code")")
        }
    }

    private var blockedQueues: [FleetProblem] {
        workflowQueues.compactMap { queue in
            queue.blockage.map {
                FleetProblem(.queueBlocked, .warning, subject: queue.name, "workflow queue '\(queue.name)': \($0)")
            }
        }
    }

    private var failingSchedules: [FleetProblem] {
        holdings.flatMap { $0.failingSchedules ?? [:] }.sorted { $0.key < $1.key }.map {
            FleetProblem(.scheduleFailing, .warning, subject: $0.key, "schedule '\($0.key)' is failing: \($0.value)")
        }
    }

    private var degradedServices: [FleetProblem] {
        serviceProblems.sorted { $0.key < $1.key }.map {
            FleetProblem(.serviceDegraded, .warning, subject: $0.key, "service '\($0.key)': \($0.value)")
        }
    }

    private func heldRuns(
        _ code: FleetProblem.Code, _ count: KeyPath<GroupHoldings.Held, Int>, _ state: String
    ) -> [FleetProblem] {
        var counts: [WorkflowType: Int] = [:]
        for held in holdings.flatMap({ $0.held ?? [] }) { counts[held.type, default: 0] += held[keyPath: count] }
        return counts.filter { $0.value > 0 }.sorted { $0.key < $1.key }.map { type, count in
            FleetProblem(
                code, .warning, subject: type.name,
                "\(counted(count, "run")) of '\(type.name)' v\(type.version) \(count == 1 ? "is" : "are") \(state)")
        }
    }

    private var shortenedIDWindow: [FleetProblem] {
        guard let count = machines.compactMap(\.cappedIDs).max() else { return [] }
        let message =
            "a cluster has reached its cap of \(counted(count, "remembered ID")), so older IDs can run again before their window ends"
        return [FleetProblem(.idWindowShortened, .warning, subject: "fleet", message)]
    }

    /// One example for each workflow type, from all clusters.
    private func examples(_ part: (GroupHoldings) -> [String: String]?) -> [(key: String, value: String)] {
        holdings.reduce(into: [String: String]()) { $0.merge(part($1) ?? [:]) { first, _ in first } }.sorted {
            $0.key < $1.key
        }
    }

    private var stuckCancellations: [FleetProblem] {
        examples(\.stuckCancellations).map {
            FleetProblem(.cancellationStuck, .warning, subject: $0.key, "a cancellation still waits for \($0.value)")
        }
    }

    private var unfinishedCleanups: [FleetProblem] {
        examples(\.unfinishedCleanups).map {
            FleetProblem(
                .cleanupUnfinished, .warning, subject: $0.key,
                "runs of '\($0.key)' were terminated during their cleanup, such as '\($0.value)'")
        }
    }

    private var retryingRuns: [FleetProblem] {
        let examples = machines.reduce(into: [String: String]()) {
            $0.merge($1.retryingRuns ?? [:]) { first, _ in first }
        }
        return examples.sorted { $0.key < $1.key }.map {
            FleetProblem(.runsRetrying, .warning, subject: $0.key, "a run of '\($0.key)' keeps retrying: \($0.value)")
        }
    }

    private var failedRuns: [FleetProblem] {
        let byType = Dictionary(grouping: machines.flatMap { $0.recentFailures ?? [] }, by: \.type)
        return byType.sorted { $0.key < $1.key }.map { type, failures in
            let count = failures.reduce(0) { $0 + $1.count }
            let latest = failures.min { $0.secondsAgo < $1.secondsAgo }?.latest ?? ""
            return FleetProblem(
                .runsFailed, .warning, subject: type,
                "\(counted(count, "failure")) of '\(type)' in the last \(RecentFailures.minutes) minutes, "
                    + "most recently '\(latest)'")
        }
    }
}

private func counted(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }
