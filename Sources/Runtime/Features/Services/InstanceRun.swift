import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

/// An instance of a service on this node: starts its body until it is to end, or has failed too often.
final class InstanceRun: Sendable {
    private struct State {
        /// Timeouts can change without a rollout.
        var spec: ServiceSpec
        var start: ServiceStart?
        /// How long a body may go on after its cancellation, at most.
        var graceLimit: Duration?
        var isOver = false
        /// Others find it by an address.
        var isFound = false
        /// Nobody wants to hear of it any more.
        var isEnding = false
    }

    let instance: ServiceInstance
    let outcomes = ServiceOutcomes()
    private let node: ServiceKeeper.Parts
    private let state: Lock<State>

    /// So many starts in a row that came to nothing, and the fleet looks for another place.
    static let startsMax = 3
    /// A start that was ready for so long was a good one.
    static let provenAfter: Duration = .seconds(10)
    private static let reasonBytesMax = 1_000
    /// So long an instance goes on that is found no more, for those who have just read its address.
    private static let notice: Duration = .seconds(1)
    /// Between two starts; four times as long after each that came to nothing.
    static let pauseMin: Duration = .milliseconds(250)

    init(_ instance: ServiceInstance, _ spec: ServiceSpec, _ node: ServiceKeeper.Parts) {
        self.instance = instance
        state = Lock(State(spec: spec))
        self.node = node
    }

    var title: String { "\(instance.service) \(instance.number)" }
    var isOver: Bool { state.withLock { $0.isOver } }

    private var spec: ServiceSpec { state.withLock { $0.spec } }

    /// Takes over a changed spec. The stop timeout applies at once, and the rest from the next start.
    func update(_ spec: ServiceSpec) {
        state.withLock { state in
            state.spec = spec
            state.start?.setGrace(spec.timeouts.stop)
        }
    }

    /// Whether the instance belongs to a rollout that can still be rolled back.
    private var isOnTrial: Bool {
        node.directory.read { view in
            view.services.releases[instance.service].map { $0.isWatched && $0.revision == instance.revision } ?? false
        }
    }

    /// What it says of itself from now on interests nobody. Its task is to be cancelled.
    /// - Returns: after how long, since somebody may be on the way to it; nil where that was told before.
    func end() -> Duration? {
        state.withLock { state in
            defer { state.isEnding = true }
            return state.isEnding ? nil : state.isFound && instance.lease == nil ? Self.notice : .zero
        }
    }

    func limitGrace(to limit: Duration) {
        state.withLock { state in
            state.graceLimit = min(state.graceLimit ?? limit, limit)
            state.start?.limitGrace(to: limit)
        }
    }

    private func report(_ phase: ServiceInstance.Phase, at address: String? = nil, starts: Int, _ reason: String = "") {
        guard !state.withLock({ $0.isEnding }) else { return }
        // An error may say more than there is room for.
        let reason = String(decoding: reason.utf8.prefix(Self.reasonBytesMax), as: UTF8.self)
        node.reports.add(
            .report(instance: instance.number, phase: phase, address: address, starts: starts, reason: reason),
            of: instance.number)
    }

    /// Until the task is cancelled, or the instance has failed.
    func run() async {
        defer { state.withLock { $0.isOver = true } }
        guard body != nil else { return }
        var (starts, failures) = (instance.starts, 0)
        // Before this node ended it was there, and is no more.
        if instance.phase == .ready { report(.starting, starts: starts, CrashLoop.nodeRestarted) }
        while !Task.isCancelled, let body {
            if let lease = instance.lease {
                do { try await node.leases.untilHeld(instance.number, lease) } catch { break }
            }
            starts += 1
            let (trouble, isGood) = await start(body, starts)
            guard !Task.isCancelled else { break }
            // Without its lease it has to wait, and has done nothing wrong.
            guard let trouble else {
                report(.starting, starts: starts, CrashLoop.leaseLost)
                continue
            }
            // Otherwise a version that crashes slowly would neither finish its rollout nor be rolled back.
            failures = isGood && !isOnTrial ? 1 : failures + 1
            node.logs.add("flotilla: \(trouble)", of: instance)
            node.logger.warning("\(title): \(trouble)", ["starts": "\(starts)"])
            guard failures < Self.startsMax else {
                report(.failed, starts: starts, trouble)
                break
            }
            report(.starting, starts: starts, trouble)
            let pause = Backoff.delay(from: Self.pauseMin, factor: 4, after: failures - 1, upTo: .seconds(4))
            do { try await node.core.loop.sleep(for: pause) } catch { break }
        }
        if instance.lease != nil { node.leases.drop(instance.number) }
    }

    private var body: FleetService.Body? {
        let spec = spec
        if let program = spec.program {
            guard node.runsPrograms else {
                report(.failed, starts: 0, "\(node.core.node) does not allow programs; start it with --programs")
                return nil
            }
            return ProgramBody(program, of: spec.name, memory: spec.placement.memory).run
        }
        guard let type = spec.type, let service = node.registered[type] else {
            report(.failed, starts: 0, "\(node.core.node) has no version \(spec.version) of \(spec.name)")
            return nil
        }
        return service.body
    }

    // MARK: One start

    private enum Event {
        case ended(String)
        case late
        case ready
        case leaseLost
    }

    /// Runs the body once.
    /// - Returns: why it has ended, nil where that was for its lease; and whether it had been ready for long enough.
    private func start(_ body: @escaping FleetService.Body, _ starts: Int) async -> (trouble: String?, isGood: Bool) {
        let (loop, spec) = (node.core.loop, spec)
        let deadline = loop.now.advanced(by: spec.timeouts.start)
        let (isReady, giveUp) = loop.promise(fulfilledAt: deadline, with: false)
        let readySince = Lock<MonotonicTime?>(nil)
        let failedAt = Lock<MonotonicTime?>(nil)
        let context = context { [self] address in
            isReady.fulfill(true)
            // The lock orders the reports of a program that exits at once.
            failedAt.withLock { failedAt in
                guard failedAt == nil else { return }
                readySince.withLock { $0 = $0 ?? loop.now }
                state.withLock { $0.isFound = address != nil }
                report(.ready, at: address, starts: starts)
            }
        } didFail: { [self] reason in
            failedAt.withLock { $0 = $0 ?? loop.now }
            report(.starting, starts: starts, reason)
        }
        defer {
            giveUp()
            state.withLock { $0.start = nil }
        }
        let watch = watchLease()
        defer { watch?.cancel() }
        let trouble = await withTaskGroup(of: Event.self) { group -> String? in
            group.addTask {
                do {
                    try await body(context)
                    return .ended("its function returned")
                } catch {
                    return .ended("\(error)")
                }
            }
            group.addTask { (try? await isReady.wait()) == false ? .late : .ready }
            if instance.lease != nil {
                group.addTask { [self] in
                    await node.leases.untilLost(instance.number)
                    return .leaseLost
                }
            }
            while let event = await group.next() {
                if case .ready = event { continue }
                let lateness = "it was not ready within \(DurationText.text(spec.timeouts.start))"
                // A function that ignores its cancellation would otherwise never be reported.
                if case .late = event { report(.starting, starts: starts, lateness) }
                group.cancelAll()
                await group.waitForAll()
                return switch event {
                case .ended(let trouble): trouble
                case .late: lateness
                case .ready, .leaseLost: nil
                }
            }
            return nil
        }
        let end = failedAt.withLock { $0 } ?? loop.now
        let lasted = readySince.withLock { $0 }.map { $0.duration(to: end) } ?? .zero
        return (trouble, lasted >= Self.provenAfter)
    }

    /// Another one may begin soon, also where this one is told to end already: no child, since those end with the body's
    /// cancellation.
    private func watchLease() -> Task<Void, Never>? {
        guard instance.lease != nil else { return nil }
        return Task { [self] in
            await node.leases.untilLost(instance.number)
            guard !Task.isCancelled else { return }
            state.withLock { $0.start }?.limitGrace(to: .zero)
            node.logger.warning(
                "\(title): its lease has expired; if it is still running, it may overlap with its successor")
        }
    }

    private func context(
        _ didBecomeReady: @escaping @Sendable (String?) -> Void, didFail: @escaping @Sendable (String) -> Void
    ) -> FleetServiceContext {
        let (node, title, instance) = (node, title, instance)
        let start = ServiceStart(
            grace: spec.timeouts.stop, lease: instance.lease.map { node.leases.programLease(instance.number, $0) },
            outcomes: outcomes,
            endpoints: { [directory = node.directory] in directory.read { $0.services }.addresses(of: $0) },
            didBecomeReady: didBecomeReady, didFail: didFail)
        state.withLock { state in
            start.setGrace(state.spec.timeouts.stop)
            if let limit = state.graceLimit { start.limitGrace(to: limit) }
            state.start = start
        }
        return FleetServiceContext(
            number: instance.number, node: instance.node, host: node.host,
            logger: FlotillaLogger(level: min(node.logger.level, .info)) { level, message, metadata in
                node.logs.add(metadata.reduce(message) { "\($0) \($1.key)=\($1.value)" }, of: instance)
                node.logger.log(level, "\(title): \(message)", metadata)
            }, clock: NodeClock(loop: node.core.loop), start: start)
    }
}
