import FlotillaFleet
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

/// Searches a group for the runs that are to move, in the order of their starts. Each step runs on the group's loop, and
/// looks at a bounded number of runs.
struct ExportScan: Sendable {
    /// The most runs of a group that are frozen at a time. They make no progress until they arrive.
    static let frozenMax = 256
    /// A run with history on disk takes longer to send, and counts as this many.
    private static let historyWeight = 8
    /// A stored run counts once more for so many bytes, because every replica loads it.
    private static let bytesPerWeight = 128 << 10
    /// The most runs that one step looks at.
    static let window = 1_024

    /// The last run that was looked at, by its place in the start order.
    private var position: UInt64 = 0
    private var hasFound = false
    /// An order first takes only runs whose home is its target. This is set after a pass has found no more of them.
    private var takesAny = false

    /// - Returns: the exports to propose, and the scan for the next step. That is nil if nothing more can move now.
    func advanced(
        in state: WorkflowState, of cluster: ExecutionCluster, _ view: ManagementState
    ) -> (exports: [TransferOperation], next: ExportScan?) {
        // Such an order cannot be met. It would rescan the queues forever, and move every other run that starts here.
        let bound = state.queues.lines.values.reduce(0) { $0 + $1.bound.count - 1 }
        guard !cluster.isActive || bound * 2 <= state.unfinishedCount else { return ([], nil) }
        var targets = ExportTargets(of: cluster, state, view)
        var room = Self.frozenMax - state.transfers.outgoing.count
        guard room > 0, !targets.isEmpty else { return ([], nil) }
        let prefersHome = cluster.isActive && view.policy.placesRunsAtHome && !takesAny
        var (next, exports) = (self, [TransferOperation]())
        let window = state.startOrder.elements(after: position, limit: Self.window)
        for (position, key) in window {
            guard room > 0, !targets.isEmpty else { return (exports, next) }
            next.position = position
            guard let run = state.runs.outline(key), let target = targets.take(for: run, key, onlyHome: prefersHome)
            else {
                continue
            }
            exports.append(.exportRun(RunAddress(workflowID: key.workflowID.text, runID: run.runID), to: target))
            room -= Self.weight(of: run, key, in: state)
            next.hasFound = true
        }
        guard window.count < Self.window else { return (exports, next) }
        // The pass is over. Runs that it skipped may be able to move now.
        if next.hasFound { return (exports, ExportScan(takesAny: takesAny)) }
        return ([], prefersHome ? ExportScan(takesAny: true) : nil)
    }

    static func weight(of outline: Run, _ key: RunKey, in state: WorkflowState) -> Int {
        (outline.hasHistory ? historyWeight : 1) + state.storedBytes(of: key) / bytesPerWeight
    }

    init(takesAny: Bool = false) { self.takesAny = takesAny }
}

/// The clusters that a group's runs may move to now.
private struct ExportTargets {
    private let source: ExecutionCluster
    private let view: ManagementState
    /// In the order of preference.
    private var targets: [GroupID]
    /// How many more runs each target takes.
    private var quotas: [GroupID: Int] = [:]
    /// The groups that have a member with a type; nil if no node of the fleet has it.
    private var capable: [WorkflowType: Set<GroupID>?] = [:]

    var isEmpty: Bool { targets.isEmpty }

    init(of source: ExecutionCluster, _ state: WorkflowState, _ view: ManagementState) {
        (self.source, self.view) = (source, view)
        let clusters: [ExecutionCluster] =
            switch source.phase {
            case .active: source.outgoing.keys.sorted().compactMap { view.clusters[$0] }
            case .draining(let successor?): [view.clusters[successor]].compactMap(\.self)
            case .draining(nil):
                view.clusters.members.map(\.value).filter { $0.pinnedType == source.pinnedType }
                    .sorted { ($0.activeCount, $0.id) < ($1.activeCount, $1.id) }
            case .sealed: []
            }
        // A target that has not taken its last portion may be down, and gets no further one.
        let waiting = Set(state.transfers.outgoing.keys.map(\.target))
        targets = []
        for target in clusters where target.isActive && !waiting.contains(target.group) {
            let quota =
                source.outgoing[target.id].map { $0 - state.unreportedExports(of: source, to: target.group, view) }
                ?? .max
            guard quota > 0 else { continue }
            targets.append(target.group)
            quotas[target.group] = quota
        }
    }

    /// The target for a run, or nil if it stays for now. A cluster that is not drained keeps its finished runs.
    /// `RunMigrator.exportQueues` moves the runs of queues.
    mutating func take(for run: Run, _ key: RunKey, onlyHome: Bool) -> GroupID? {
        guard !source.isActive || !run.status.isFinished, !run.isBoundToQueue else { return nil }
        var candidates = targets
        if !run.status.isFinished, source.isActive || source.phase == .draining(into: nil),
            let capable = groups(running: run.type)
        {
            candidates = candidates.filter(capable.contains)
        }
        if view.policy.placesRunsAtHome, source.pinnedType == nil, let home = view.slots.home(of: key)?.home {
            // In a drain, a run waits for its slot to get a new home, and for that home to take its last portion.
            let waits =
                source.phase == .draining(into: nil) && quotas[home] == nil
                && (home == source.group || view.cluster(of: home)?.isActive == true)
            if onlyHome || waits || candidates.contains(home) { candidates = candidates.filter { $0 == home } }
        }
        guard let target = candidates.first else { return nil }
        quotas[target, default: 0] -= 1
        if quotas[target] == 0 { targets.removeAll { $0 == target } }
        return target
    }

    private mutating func groups(running type: WorkflowType) -> Set<GroupID>? {
        if let known = capable[type] { return known }
        let nodes = view.nodes.values.filter { $0.types.contains(type) }
        let groups = nodes.isEmpty ? nil : Set(nodes.flatMap { view.clusters(on: $0.node) }.map(\.group))
        capable[type] = .some(groups)
        return groups
    }
}

extension WorkflowState {
    /// The number of runs that have left for a target, and that management has not yet subtracted from its order.
    fileprivate func unreportedExports(of cluster: ExecutionCluster, to target: GroupID, _ view: ManagementState) -> Int
    {
        if view.countsRuns {
            let (sent, reported) = (transfers.outgoingCounts[target] ?? 0, cluster.exported[target] ?? 0)
            return Int(clamping: sent - min(sent, reported))
        }
        var count = 0
        cluster.runs.visit { key, run in
            if runs.outline(key)?.runID != run.runID { count += 1 }
        }
        return count
    }
}
