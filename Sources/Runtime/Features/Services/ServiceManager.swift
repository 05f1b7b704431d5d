import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

/// Keeps the fleet's services as they are wanted, on the management leader's node, and does nothing elsewhere. It looks when
/// something has changed, when a node is lost or back, and when something is due.
final class ServiceManager: Sendable {
    private struct Watch {
        var isLeading = false
        /// As of the last look.
        var lost: Set<NodeID> = []
        var timer: TimerToken?
        var seen: [ServiceObservation.Moment: Int64] = [:]
    }

    private let core: NodeCore
    private let directory: FleetDirectory
    private let failureTimeout: Duration
    private let settings: ServiceSettings
    private let logger: FlotillaLogger
    /// Rings when the management state says something else of services or nodes.
    let attention = Bell()
    let leases = ServiceLeases()
    private let watch = Lock(Watch())
    private let work = Lock(ServiceWork())

    /// Not below that of the node's ticks.
    private static let tickInterval: Duration = .milliseconds(100)
    /// How often instances are asked how they fare, where something depends on it.
    private static let watchInterval: Duration = .seconds(1)
    private static let retryInterval: Duration = .milliseconds(500)
    /// Of one command.
    /// Of the log, for one plan.
    private static let linesMax = 10
    private static let changesMax = 256

    init(_ context: FeatureContext) {
        (core, directory) = (context.router.core, context.router.directory)
        (failureTimeout, logger) = (context.failureTimeout, context.logger)
        settings = context.settings[ServiceSettings.self]
    }

    typealias Question = @Sendable (NodeID) async throws -> InspectServices.Reply

    /// Until the task is cancelled or the node ends.
    /// - Parameter ask: asks a node, which may be this one.
    func run(ask: @escaping Question) async {
        guard let group = try? await core.hosted.group(ManagementState.group),
            let changes = try? await group.leaderChanges()
        else { return }
        await withDiscardingTaskGroup { tasks in
            tasks.addTask {
                for await change in changes {
                    if !change.isLocal { self.rest() }
                    self.attention.ring()
                }
                self.rest()
            }
            for await _ in attention.rings {
                do {
                    try await look(group, ask)
                } catch let error where !Task.isCancelled {
                    logger.warning("could not reconcile the services; retrying", ["error": "\(error)"])
                    lookAgain(at: core.loop.now.advanced(by: Self.retryInterval))
                } catch {}
            }
            tasks.cancelAll()
        }
    }

    /// Another node leads.
    private func rest() {
        leases.end()
        watch.withLock { $0.isLeading = false }
    }

    /// What this node has done as the leader since it started.
    func addMetrics(to page: inout MetricsPage) { work.withLock { $0 }.add(to: &page) }

    // MARK: Looking

    private func look(_ group: RaftGroup, _ ask: @escaping Question) async throws {
        guard try await group.membership().isLeader else { return }
        let watched = watchedNodes(directory.state.services)
        let outcomes = await outcomes(on: watched, ask)
        // One that led before and after a barrier in one term has led all the time. Only after it does this node know all
        // that was decided before it led; and one that was cut off would take all others for lost.
        let membership = try await group.membership()
        guard membership.isLeader else { return }
        try await group.barrier()
        let after = try await group.membership()
        guard after.isLeader, after.lastTerm == membership.lastTerm else { return attention.ring() }
        leases.begin(term: membership.lastTerm, now: core.loop.now)
        let state = directory.state
        guard !state.services.isEmpty else { return }
        var (observation, leaseEnd) = await observe(state)
        (observation.outcomes, observation.allocation) = (outcomes, settings.allocation)
        let start = core.loop.now
        let planner = ServicePlanner(state, observation)
        work.withLock { $0.note(planner.changes, start.duration(to: core.loop.now)) }
        try await carryOut(planner.changes, state, term: membership.lastTerm)
        var next = core.loop.now.advanced(by: settings.reconciliationInterval)
        if let time = planner.nextLook {
            next = min(next, core.loop.now.advanced(by: .nanoseconds(max(0, time - observation.now))))
        }
        if !watched.isEmpty { next = min(next, core.loop.now.advanced(by: Self.watchInterval)) }
        lookAgain(at: leaseEnd.map { min($0, next) } ?? next)
    }

    /// Each command names the term, so that none of a former leader is carried out beside those of the next one.
    private func carryOut(_ changes: [ServiceChange], _ state: ManagementState, term: UInt64) async throws {
        for text in changes.lazy.compactMap({ $0.text(in: state.services) }).prefix(Self.linesMax) { logger.info(text) }
        let lead = ServiceChange.lead(term: term)
        // Also where nothing is to be done: single instances are renewed from then on.
        if changes.isEmpty, state.services.leaderTerm < term { try await core.manage([.changeServices(lead)]) }
        for start in stride(from: 0, to: changes.count, by: Self.changesMax) {
            let portion = [lead] + changes[start..<min(start + Self.changesMax, changes.count)]
            try await core.manage(portion.map(ManagementOperation.changeServices))
        }
    }

    /// - Returns: also when the next lease of a lost node ends.
    private func observe(_ state: ManagementState) async -> (ServiceObservation, MonotonicTime?) {
        await core.onLoop { [self] in
            let lost = silentNodes(state.nodes.keys).lost
            watch.withLock { ($0.isLeading, $0.lost) = (true, lost) }
            let leased = state.services.instances.filter { instance in
                instance.lease != nil && (lost.contains(instance.node) || state.nodes[instance.node] == nil)
            }
            let (givenUp, next) = leases.giveUp(leased, now: core.loop.now) { state.services[$0] != nil }
            var observation = ServiceObservation(
                now: Int64(clamping: core.loop.now.nanoseconds), lost: lost, givenUp: givenUp,
                failureTimeout: failureTimeout)
            observation.seen = see(state.services, now: observation.now)
            return (observation, next)
        }
    }

    /// When this node saw first what the state says of times: by its own clock, whichever other nodes have.
    private func see(_ services: FleetServices, now: Int64) -> [ServiceObservation.Moment: Int64] {
        watch.withLock { watch in
            var seen: [ServiceObservation.Moment: Int64] = [:]
            for instance in services.instances {
                let moment = ServiceObservation.Moment(instance: instance.number, time: instance.since)
                seen[moment] = watch.seen[moment] ?? now
            }
            for release in services.releases.values where release.size != nil {
                let moment = ServiceObservation.Moment(time: release.sizedAt)
                seen[moment] = watch.seen[moment] ?? now
            }
            watch.seen = seen
            return seen
        }
    }

    /// Those whose instances are asked how they fare: of releases, and of services whose size depends on it.
    private func watchedNodes(_ services: FleetServices) -> [NodeID] {
        let watched = services.releases.filter { $0.value.isWatched || $0.value.described.instancesMost != nil }
        let instances = watched.keys.flatMap(services.instances(of:)).filter { $0.phase == .ready }
        return Set(instances.map(\.node)).subtracting(watch.withLock { $0.lost }).sorted()
    }

    /// One that does not answer says nothing.
    private func outcomes(
        on nodes: [NodeID], _ ask: @escaping Question
    ) async -> [UInt64: ServiceOutcome] {
        await withTaskGroup(of: InspectServices.Reply?.self) { group in
            for node in nodes { group.addTask { try? await ask(node) } }
            var outcomes: [UInt64: ServiceOutcome] = [:]
            for await reply in group {
                for outcome in reply ?? [] {
                    outcomes[outcome.number] = ServiceOutcome(
                        succeeded: outcome.succeeded, failed: outcome.failed, load: outcome.load)
                }
            }
            return outcomes
        }
    }

    /// On the loop.
    /// - Returns: the nodes that were silent for too long, and when the next one will have been.
    private func silentNodes(_ nodes: some Sequence<NodeID>) -> (lost: Set<NodeID>, next: Duration) {
        var lost: Set<NodeID> = []
        var next = failureTimeout
        for node in nodes where node != core.node {
            guard let silence = core.silence(of: node) else { continue }
            if silence > failureTimeout { lost.insert(node) } else { next = min(next, failureTimeout - silence) }
        }
        return (lost, next)
    }

    // MARK: Waking

    /// With every tick of the node, on its loop: a node that is lost is noticed when its time is over, not a tick later.
    func tick() {
        guard watch.withLock({ $0.isLeading }) else { return }
        let (lost, next) = silentNodes(directory.read { $0.nodes }.keys)
        if watch.withLock({ $0.lost != lost }) { return attention.ring() }
        if next < Self.tickInterval {
            _ = core.loop.schedule(at: core.loop.now.advanced(by: next + .milliseconds(1))) { [attention] in
                attention.ring()
            }
        }
    }

    private func lookAgain(at time: MonotonicTime) {
        core.loop.execute { [self] in
            let timer = core.loop.schedule(at: time) { [attention] in attention.ring() }
            let former = watch.withLock { watch in
                defer { watch.timer = timer }
                return watch.timer
            }
            if let former { core.loop.cancel(former) }
        }
    }
}

/// What a manager has planned.
private struct ServiceWork {
    private var plans: UInt64 = 0
    private var nanoseconds: Int64 = 0
    private var placed: UInt64 = 0
    private var stopped: UInt64 = 0
    private var lost: UInt64 = 0
    private var returns: UInt64 = 0

    mutating func note(_ changes: [ServiceChange], _ time: Duration) {
        plans += 1
        nanoseconds += time.clampedNanoseconds
        for change in changes {
            switch change {
            case .place: placed += 1
            case .stop: stopped += 1
            case .forget: lost += 1
            case .steer(_, .undo, _, _), .restore: returns += 1
            case .apply, .lead, .steer, .resize, .report, .ended, .offer: break
            }
        }
    }

    func add(to page: inout MetricsPage) {
        page.counter("flotilla_service_plans_total", "Service reconciliation plans computed as the leader.", plans)
        page.family(
            "flotilla_service_plan_seconds_total", .counter, "Time spent computing service reconciliation plans.",
            [.init(value: "\(Double(nanoseconds) / 1e9)")])
        page.counter("flotilla_service_instances_placed_total", "Service instances placed on nodes.", placed)
        page.counter("flotilla_service_instances_stopped_total", "Service instances that were told to stop.", stopped)
        page.counter(
            "flotilla_service_instances_forgotten_total",
            "Service instances dropped because they failed or their node was lost.", lost)
        page.counter(
            "flotilla_service_releases_returned_total", "Rollouts that were rolled back because of failures.", returns)
    }
}
