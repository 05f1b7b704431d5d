import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

/// Runs the instances of services that the fleet has placed on this node, and tells how they are. It goes by this node's
/// own replica of the management state.
final class ServiceKeeper: Sendable {
    /// What an instance needs of its node.
    struct Parts: Sendable {
        let registered: [WorkflowType: FleetService]
        let runsPrograms: Bool
        /// By which others reach this node.
        let host: String
        let core: NodeCore
        let directory: FleetDirectory
        let reports: ServiceReports
        let leases: InstanceLeases
        let logs: ServiceLogBuffer
        let logger: FlotillaLogger
    }

    /// An instance that this node has begun with.
    private struct Kept {
        var run: InstanceRun
        var task: Task<Void, Never>
    }

    private struct State {
        var kept: [UInt64: Kept] = [:]
        /// Of instances that were told to stop: the fleet was told that they have.
        var hasSaidEnd: Set<UInt64> = []
        /// The node is about to end.
        var isLeaving = false
    }

    private let parts: Parts
    /// Rings when the services that the fleet runs have changed, or which nodes there are.
    let changes = Bell()
    private let offer: ServiceOffer
    private let state = Lock(State())

    static let retryInterval: Duration = .milliseconds(500)

    init(_ context: FeatureContext) {
        let (settings, core, logger) = (context.settings[ServiceSettings.self], context.router.core, context.logger)
        let registered = Dictionary(uniqueKeysWithValues: settings.registered.map { ($0.type, $0) })
        parts = Parts(
            registered: registered, runsPrograms: settings.runsPrograms,
            host: (try? HostPort(context.address))?.host ?? context.address, core: core,
            directory: context.router.directory,
            reports: ServiceReports(core, logger: logger), leases: InstanceLeases(core, logger: logger),
            logs: ServiceLogBuffer { core.loop.wallNow.nanoseconds }, logger: logger)
        offer =
            registered.isEmpty && !settings.runsPrograms
            ? ServiceOffer()
            : ServiceOffer(
                services: Array(registered.keys), runsPrograms: settings.runsPrograms,
                processors: context.capacity.processors, memory: context.capacity.memory)
    }

    var logs: ServiceLogBuffer { parts.logs }
    private var core: NodeCore { parts.core }
    private var services: FleetServices { parts.directory.read { $0.services } }

    /// Until the task is cancelled; `close` ends the instances.
    /// - Parameter ask: asks the leader's node, which may be this one.
    func run(ask: @escaping InstanceLeases.Question) async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.parts.reports.run() }
            group.addTask { await self.parts.leases.run(ask: ask) }
            var isCurrent = false
            changes.ring()
            for await _ in changes.rings {
                // What was placed here before this node ended may be elsewhere by now.
                if !isCurrent, !services.instances(on: core.node).isEmpty {
                    guard await isCaughtUp() else { continue }
                    isCurrent = true
                }
                follow()
                await makeOffer()
            }
            group.cancelAll()
        }
    }

    private func isCaughtUp() async -> Bool {
        do {
            try await core.hosted.group(ManagementState.group).barrier()
            return true
        } catch {
            parts.logger.debug("not known yet which services are to run here; asking again", ["error": "\(error)"])
            ringLater()
            return false
        }
    }

    private func ringLater() {
        let bell = changes
        core.loop.execute { [loop = core.loop] in
            _ = loop.schedule(at: loop.now.advanced(by: Self.retryInterval)) { bell.ring() }
        }
    }

    private func makeOffer() async {
        let isKnown = parts.directory.read { view in
            view.featureLevel < FeatureLevel.release2 || view.nodes[core.node] == nil
                || view.services.offers[core.node] ?? ServiceOffer() == offer
        }
        guard !isKnown, !state.withLock({ $0.isLeaving }) else { return }
        do {
            try await core.manage([.changeServices(.offer(on: core.node, offer))])
        } catch {
            parts.logger.debug("could not say what this node can run; trying again", ["error": "\(error)"])
            ringLater()
        }
    }

    // MARK: Instances

    /// Begins with what is new here, and ends what is to.
    private func follow() {
        let services = services
        // The replica of a node that was removed during a partition never shows that.
        let wanted = core.removal.value == nil ? services.instances(on: core.node) : []
        let ending = state.withLock { state in
            var ending: [Kept] = []
            for instance in wanted {
                let known = state.kept[instance.number]
                if let spec = services.spec(of: instance) { known?.run.update(spec) }
                switch instance.phase {
                case .failed: break
                case .starting, .ready:
                    guard known == nil, !state.isLeaving, let spec = services.spec(of: instance) else { break }
                    state.kept[instance.number] = begin(instance, spec)
                case .stopping:
                    if let known, !known.run.isOver {
                        ending.append(known)
                    } else if state.hasSaidEnd.insert(instance.number).inserted {
                        parts.reports.add(.ended(instance: instance.number), of: instance.number)
                    }
                }
            }
            // They are somebody else's now, or nobody's.
            let numbers = Set(wanted.map(\.number))
            state.hasSaidEnd.formIntersection(numbers)
            for (number, kept) in state.kept.sorted(by: { $0.key < $1.key }) where !numbers.contains(number) {
                if kept.run.isOver { state.kept[number] = nil } else { ending.append(kept) }
            }
            return ending
        }
        parts.logs.keep { services.releases[$0] != nil }
        // It runs what bodies do on cancellation.
        for instance in ending {
            // Somewhere else its place may be taken already.
            if instance.run.instance.lease != nil, services[instance.run.instance.number] == nil {
                instance.run.limitGrace(to: .zero)
            }
            guard let notice = instance.run.end() else { continue }
            if notice == .zero { instance.task.cancel() }
            core.loop.execute { [loop = core.loop] in
                _ = loop.schedule(at: loop.now.advanced(by: notice)) { instance.task.cancel() }
            }
        }
    }

    private func begin(_ instance: ServiceInstance, _ spec: ServiceSpec) -> Kept {
        let run = InstanceRun(instance, spec, parts)
        let bell = changes
        let task = Task {
            await run.run()
            bell.ring()
        }
        return Kept(run: run, task: task)
    }

    /// How many instances this node runs.
    var runningCount: Int { running.count }

    /// What the instances here have done for others.
    var outcomes: InspectServices.Reply {
        running.map { kept in
            let said = kept.run.outcomes.value
            return InspectServices.Outcomes(
                number: kept.run.instance.number, succeeded: said.succeeded, failed: said.failed, load: said.load)
        }
    }

    // MARK: The end

    /// Gives the instances to other nodes, ends those that are left, and tells the fleet. Works while the task is cancelled. A
    /// body that does not return by then is left behind.
    /// - Parameter ask: as for `run`: what runs on a lease keeps it until it has ended.
    func close(until deadline: MonotonicTime, ask: @escaping InstanceLeases.Question) async {
        state.withLock { $0.isLeaving = true }
        guard !running.isEmpty || hasOffered else { return }
        let renewal = Task { await parts.leases.run(ask: ask) }
        defer { renewal.cancel() }
        await work(until: deadline) { await self.leave(until: deadline) }
        for instance in running {
            instance.task.cancel()
            parts.logger.error("\(instance.run.title) did not stop; the node shuts down without waiting for it")
        }
    }

    /// Works while this task is cancelled. What is not done in time, as without a majority that answers, is cancelled and left
    /// behind.
    private func work(until deadline: MonotonicTime, _ body: @escaping @Sendable () async -> Void) async {
        let isDone = Promise<Bool>()
        let work = Task {
            await body()
            isDone.fulfill(true)
        }
        let giveUp = core.loop.promise(isDone, fulfilledAt: deadline, with: false).cancel
        _ = await Task { try? await isDone.wait() }.value
        giveUp()
        work.cancel()
    }

    private func leave(until deadline: MonotonicTime) async {
        let rest = core.loop.now.duration(to: deadline)
        await work(until: core.loop.now.advanced(by: rest * Self.handoverShare)) { await self.handOver() }
        let left = running
        for instance in left {
            // What is left of a program then is killed in time.
            instance.run.limitGrace(to: max(.zero, core.loop.now.duration(to: deadline) * 0.8))
            _ = instance.run.end()
            instance.task.cancel()
        }
        await withDiscardingTaskGroup { [core] group in
            for instance in left {
                group.addTask {
                    await instance.task.value
                    try? await core.manage([.changeServices(.ended(instance: instance.run.instance.number))])
                }
            }
        }
        follow()
        await parts.reports.tell()
    }

    private func handOver() async {
        // Nothing new comes here from now on, and the leader looks for other places.
        if hasOffered { try? await core.manage([.changeServices(.offer(on: core.node, ServiceOffer()))]) }
        // The leader's manager does not work here any more.
        core.loop.execute { [core] in core.handOverNow() }
        while !running.isEmpty, hasSuccessors, !Task.isCancelled {
            follow()
            await parts.reports.tell()
            try? await core.loop.sleep(for: Self.handoverInterval)
        }
    }

    /// Of the time that a stopping node has, so much is for instances elsewhere to become ready; the rest is for the end of
    /// those here.
    private static let handoverShare = 0.6
    private static let handoverInterval: Duration = .milliseconds(10)

    private var running: [Kept] {
        state.withLock { state in state.kept.sorted { $0.key < $1.key }.map(\.value).filter { !$0.run.isOver } }
    }

    private var hasOffered: Bool { services.offers[core.node] ?? ServiceOffer() != ServiceOffer() }

    /// Whether another node could run what this one runs.
    private var hasSuccessors: Bool {
        let (services, running) = (services, running)
        return services.offers.contains { node, offer in
            node != core.node && running.contains { services.spec(of: $0.run.instance).map(offer.canRun) ?? false }
        }
    }
}
