package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

/// What a node looks after in the execution clusters that it leads: executors that are gone, runs that need an owner, and
/// runs that are kept no longer. A group is looked at when something in it has changed, when a node that it has a member on is lost, or when the
/// time of a run is over; one that stands still costs nothing. Where that is many groups at once they take turns.
package final class LeaderDuties: Sendable {
    private struct State {
        /// To be looked at with the next ticks.
        var noted = GroupQueue()
        /// The next wake-up or retention deadline of each group, by the wall clock.
        var due = DueTimes()
        /// When what was proposed is looked for, by the loop's clock: a leader may lose its place before it is applied.
        var awaited = DueTimes()
        /// As of the last tick.
        var members: Set<NodeID> = []
        var silent: Set<NodeID> = []
        /// The hold that the groups are to record. Nil while it is unknown, or older members could not record it.
        var isHeld: Bool?
        /// The earliest time at which retention continues after a hold.
        var retentionResumesAt: MonotonicTime?
        /// The groups whose hold differs from this node's view, and the answers that `confirmHolds` has got for them.
        var toConfirm: Set<GroupID> = []
        var confirmed: [GroupID: Bool] = [:]
        /// Since when the replicas of live executors have not answered.
        var muteSince: [GroupID: [NodeID: (match: LogIndex, time: MonotonicTime)]] = [:]
        /// The boot that each member has, and since when. The time is nil once the executor timeout has passed.
        var boots: [NodeID: (number: UInt64, since: MonotonicTime?)] = [:]
    }

    /// Runs need time after a hold to see the outcomes that they wait for, before retention removes those.
    private static let retentionDelay: Duration = .seconds(30)

    private let state = Lock(State())
    private let confirmations = Bell()
    private let executorTimeout: Duration
    private let retention: RetentionKeeper
    private let keptRuns: WorkflowRetention
    private let cacheBytes: Int
    private let loadBytes: Int

    /// - Parameters:
    ///   - executorTimeout: a node that was silent for longer loses its runs.
    ///   - limits: say how many runs one command removes, and how much stays in memory of those that have ended.
    package init(executorTimeout: Duration, retention: RetentionPolicy, limits: WorkflowLimits, memoryBytes: Int = .max)
    {
        // An active run takes several times its size.
        loadBytes = memoryBytes / 32
        self.executorTimeout = executorTimeout
        (keptRuns, cacheBytes) = (retention.finished, max(0, limits.runCacheBytes))
        self.retention = RetentionKeeper(
            retention, portion: limits.prunePortion, bytesInMemory: limits.endedBytesInMemory)
    }

    /// Something happened to a group, or in it. Any thread.
    package func note(_ group: GroupID) { state.withLock { $0.noted.add([group]) } }

    /// With every tick of the node, on its loop.
    /// - Parameter members: the nodes that belong to the fleet; none where that is not known yet.
    /// - Parameter retentionTime: what retention takes for the current time; nil during a hold.
    package func tick(_ core: NodeCore, members: Set<NodeID>, retentionTime: WallTime?) {
        let isHeld = members.isEmpty || core.featureLevel.agreed < FeatureLevel.release4 ? nil : retentionTime == nil
        if state.withLock({ exchange(&$0.isHeld, with: isHeld) }) != isHeld {
            let groups = core.hosted.all.map(\.identity.group).sorted()
            state.withLock { $0.noted.add(groups) }
        }
        if retentionTime == nil {
            state.withLock { $0.retentionResumesAt = core.loop.now.advanced(by: Self.retentionDelay) }
        }
        for node in losses(core, members) + restarts(core, members) {
            let groups = core.groups(on: node)
            state.withLock { $0.noted.add(groups) }
        }
        for group in takeTurn(core.loop.now, core.loop.wallNow) { look(at: group, core, members, retentionTime) }
    }

    /// - Returns: the groups to look at with this tick.
    func takeTurn(_ now: MonotonicTime, _ wallNow: WallTime) -> [GroupID] {
        state.withLock { state in
            state.noted.add(state.due.takeDue(by: wallNow.nanoseconds))
            state.noted.add(state.awaited.takeDue(by: Int64(clamping: now.nanoseconds)))
            state.noted.refill()
            return state.noted.take()
        }
    }

    /// - Returns: the nodes that have fallen silent since the last call, or have left.
    private func losses(_ core: NodeCore, _ members: Set<NodeID>) -> [NodeID] {
        let silent = members.filter { isSilent($0, core) }
        return state.withLock { state in
            defer { (state.members, state.silent) = (members, silent) }
            return silent.subtracting(state.silent).union(state.members.subtracting(members)).sorted()
        }
    }

    /// - Returns: the nodes whose new process has now had the executor timeout to register, once each.
    private func restarts(_ core: NodeCore, _ members: Set<NodeID>) -> [NodeID] {
        let now = core.loop.now
        return state.withLock { state in
            var restarted: [NodeID] = []
            for node in members where node != core.node {
                guard let boot = core.boot(of: node) else { continue }
                if state.boots[node]?.number != boot { state.boots[node] = (boot, now) }
                guard let since = state.boots[node]?.since, since.duration(to: now) > executorTimeout else { continue }
                state.boots[node]?.since = nil
                restarted.append(node)
            }
            return restarted.sorted()
        }
    }

    /// Whether the executor's process has ended, and its successor is still catching up. It answers heartbeats meanwhile.
    private func isReplaced(_ executor: WorkflowStateMachine.Executor) -> Bool {
        state.withLock { $0.boots[executor.node].map { $0.since == nil && $0.number > executor.boot } ?? false }
    }

    /// The executors whose replica has stopped at a damaged file or a full disk. Their nodes still answer heartbeats.
    private func stoppedReplicas(
        among lagging: [NodeID: RaftGroup.Lag], short: Set<NodeID>, of group: GroupID, at now: MonotonicTime
    ) -> [NodeID] {
        state.withLock { state in
            var since: [NodeID: (match: LogIndex, time: MonotonicTime)] = [:]
            for (node, lag) in lagging where !lag.isActive || short.contains(node) {
                let known = state.muteSince[group]?[node]
                since[node] = known?.match == lag.match ? known : (lag.match, now)
            }
            state.muteSince[group] = since.isEmpty ? nil : since
            return since.filter { $0.value.time.duration(to: now) > max(executorTimeout, .seconds(5)) }.map(\.key)
        }
    }

    private func isSilent(_ node: NodeID, _ core: NodeCore) -> Bool {
        node != core.node && core.silence(of: node).map { $0 > executorTimeout } ?? false
    }

    /// - Returns: a duty whose time is that of the wall clock.
    private func retentionDuty(
        in machine: WorkflowStateMachine, of group: GroupID, _ core: NodeCore, at time: WallTime?
    ) -> LeaderDuty {
        let wallNow = core.loop.wallNow.nanoseconds
        // A hold, and a lag behind the wall clock, end without any change in the group.
        let soon = wallNow &+ 5_000_000_000
        guard let time else { return .later(soon) }
        let duty = retention.duty(
            in: machine, of: group, level: core.featureLevel.agreed, now: core.loop.now, wallNow: time)
        guard case .later(let due) = duty, due <= wallNow else { return duty }
        return .later(min(soon, wallNow &+ (due &- time.nanoseconds)))
    }

    /// Keeps a node with a stale view from changing the hold of the groups that it leads. Until the task is cancelled.
    /// - Parameter isHeld: reads the management group's latest state.
    func confirmHolds(by isHeld: () async throws -> Bool) async {
        for await _ in confirmations.rings {
            let groups = state.withLock { exchange(&$0.toConfirm, with: []) }
            guard !groups.isEmpty, let answer = try? await isHeld() else { continue }
            state.withLock { state in
                for group in groups { state.confirmed[group] = answer }
                state.noted.add(groups.sorted())
            }
        }
    }

    /// No run can clean up during a hold, so none may time out.
    private func queueDuty(
        in machine: WorkflowStateMachine, of group: GroupID, _ core: NodeCore, isHeld: Bool, isFull: Bool,
        confirmed: Bool?
    ) -> LeaderDuty {
        let wallNow = core.loop.wallNow
        if isHeld, state.withLock({ $0.isHeld == nil }) {
            // An unrecorded hold ends without any change in the group.
            return machine.state.queuesDueAt.map { .later(max($0, wallNow.nanoseconds &+ 1_000_000_000)) } ?? .nothing
        }
        guard isHeld == machine.state.timeoutClock.isHeld || isHeld == confirmed else {
            state.withLock { _ = $0.toConfirm.insert(group) }
            confirmations.ring()
            return .asked
        }
        return machine.queueDuty(
            now: core.loop.now, wallNow: wallNow, isHeld: isHeld,
            loadBytes: loadShare(core, isHeld: isHeld, isFull: isFull))
    }

    /// A run that is loaded during a hold, or while its group's disks are full, would stay in memory until that ends.
    private func loadShare(_ core: NodeCore, isHeld: Bool, isFull: Bool) -> Int {
        isHeld || isFull ? 0 : max(1, loadBytes / max(1, core.hosted.count - 1))
    }

    private func evictionDuty(in machine: WorkflowStateMachine, _ core: NodeCore) -> LeaderDuty {
        guard core.featureLevel.agreed >= FeatureLevel.release4 else { return .nothing }
        // A smaller share would make segments of very few runs. One of the groups is the management group.
        let share = max(cacheBytes / max(1, core.hosted.count - 1), min(cacheBytes, 256 << 10))
        return machine.evictionDuty(
            cacheBytes: share, retention: keptRuns, now: core.loop.now, wallNow: core.loop.wallNow)
    }

    private func look(at id: GroupID, _ core: NodeCore, _ members: Set<NodeID>, _ retentionTime: WallTime?) {
        // Members of the first version know nothing of archives.
        let mayArchive = core.featureLevel.agreed >= FeatureLevel.release2
        let mayAssign = core.featureLevel.agreed >= FeatureLevel.release3
        let group = core.hosted[id]
        let confirmed = state.withLock { $0.confirmed.removeValue(forKey: id) }
        let behind = group?.laggingMembers ?? [:]
        let wasJustHeld = state.withLock { $0.retentionResumesAt }.map { core.loop.now < $0 } == true
        let found = group?.assumeIsolatedOnLeader { machine, configuration in
            guard let machine = machine as? WorkflowStateMachine else { return ([], [LeaderDuty]()) }
            let lagging = behind.filter { machine.state.executors[$0.key]?.isAlive == true }
            let isFull = configuration.votersDenyingMajority(among: core.nodesShortOfSpace) != nil
            let stopped = stoppedReplicas(
                among: lagging, short: isFull ? [] : core.nodesShortOfSpace, of: id, at: core.loop.now)
            var operations = machine.executors.filter { executor in
                guard executor.isAlive, executor.node != core.node else { return false }
                return configuration.replica(on: executor.node) == nil
                    || !members.isEmpty && !members.contains(executor.node) || isSilent(executor.node, core)
                    || executor.ownedRuns > 0 && isReplaced(executor) || stopped.contains(executor.node)
            }.map { WorkflowOperations.loseExecutor($0.node, registration: $0.registration) }
            let duty = retentionDuty(in: machine, of: id, core, at: wasJustHeld ? nil : retentionTime)
            let archiving = mayArchive ? retention.archiving(in: machine, of: id, now: core.loop.now) : .nothing
            let share = loadShare(core, isHeld: retentionTime == nil, isFull: isFull)
            let assigning =
                mayAssign
                ? machine.assignmentDuty(now: core.loop.now, wallNow: core.loop.wallNow, loadBytes: share) : .nothing
            let queues = queueDuty(
                in: machine, of: id, core, isHeld: retentionTime == nil || members.isEmpty, isFull: isFull,
                confirmed: confirmed)
            let watching = lagging.isEmpty ? LeaderDuty.nothing : .asked
            let duties = [duty, archiving, assigning, queues, evictionDuty(in: machine, core), watching]
            for case .ask(let operation) in duties { operations.append(operation) }
            return (operations, duties)
        }
        var (due, isAwaited) = (Int64?.none, found?.hasProposed ?? false)
        for duty in found?.result ?? [] {
            if case .later(let time) = duty { due = min(due ?? time, time) }
            if case .asked = duty { isAwaited = true }
        }
        state.withLock { state in
            if found == nil { state.muteSince[id] = nil }
            if let due { state.due.set(due, of: id) } else { state.due.remove(id) }
            guard isAwaited else { return state.awaited.remove(id) }
            // What is applied is noted as well, and mostly sooner.
            state.awaited.set(Int64(clamping: core.loop.now.advanced(by: LeaderDuty.retryInterval).nanoseconds), of: id)
        }
        if found == nil { retention.forget(id) }
    }
}

/// When groups are to be looked at again, by any clock.
struct DueTimes {
    private struct Position: Hashable, Comparable, Sendable {
        var time: Int64
        var group: GroupID
        static func < (a: Position, b: Position) -> Bool { (a.time, a.group) < (b.time, b.group) }
    }

    private var times: [GroupID: Int64] = [:]
    private var order = OrderedMap<Position, Void>()

    /// - Parameter time: in nanoseconds.
    mutating func set(_ time: Int64, of group: GroupID) {
        guard times[group] != time else { return }
        remove(group)
        times[group] = time
        order.insert((), for: Position(time: time, group: group))
    }

    mutating func remove(_ group: GroupID) {
        guard let time = times.removeValue(forKey: group) else { return }
        order.remove(Position(time: time, group: group))
    }

    /// Those whose time has come, once.
    mutating func takeDue(by now: Int64) -> [GroupID] {
        var due: [GroupID] = []
        while let first = order.first?.key, first.time <= now {
            remove(first.group)
            due.append(first.group)
        }
        return due
    }
}
