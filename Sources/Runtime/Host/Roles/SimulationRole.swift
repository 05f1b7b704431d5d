import FlotillaCommands
import FlotillaIO
import FlotillaNode
import FlotillaSimulation
import FlotillaValues
import FlotillaWorkflows

/// The host's code runs on a simulated fleet, for tests.
///
/// The simulation has its own thread, which takes the host's frames one at a time when nothing else can run. Virtual time
/// stands still during a turn. It jumps ahead only while the host waits for a request and runs no step. Otherwise it
/// pauses briefly, so that a seed repeats a history whose steps are quick, and then follows real time.
final class SimulationRole: HostRole {
    private static let pause: Duration = .milliseconds(100)

    private let hello: Hello
    private let settings: NodeConfiguration
    private let seed: UInt64
    private let nodes: Int
    private let requests: SimulationRequests
    private let inbox = Lock<ArraySlice<Frame>>([])
    private let signal: WakeSignal

    var target: any RequestTarget { requests }

    init(_ hello: Hello) throws {
        self.hello = hello
        var settings = try EmbeddedCommands.node(hello.words + ["--memory"]).0
        if let pause = try hello.options.duration("evictAfter") { settings.limits.restsAfter = pause }
        self.settings = settings
        seed = UInt64(try hello.options.whole("seed", in: 0...Int.max) ?? 1)
        nodes = try hello.options.whole("nodes", in: 1...15) ?? 3
        requests = SimulationRequests(hello, skipsTime: try hello.options.flag("skipsTime") ?? true)
        signal = try WakeSignal()
    }

    func intercept(_ frame: Frame) -> Bool {
        inbox.withLock { $0.append(frame) }
        signal.send()
        return true
    }

    func run(_ session: HostSession) async throws {
        // Not a child of this task: only the simulation's own thread may cancel anything in it.
        let simulation = Task { [self] in
            try await withSimulation(
                seed: seed, nodes: nodes, workflows: hello.workflows, services: hello.services,
                limits: SimulationLimits(virtualTime: .days(3_650), steps: .max / 2),
                configure: { [self] in configure(&$0) }, { try await self.serve($0, session) })
        }
        do {
            _ = try await simulation.value
        } catch let error as SimulationError {
            // The host's steps may still be running when the test ends.
            guard error.code != .leftover else { return }
            throw WorkflowError(.stopped, "the simulation has failed: \(error)")
        }
    }

    /// The settings that do not concern addresses or files.
    private func configure(_ configuration: inout NodeConfiguration) {
        let interval = configuration.limits.wallClockCheckInterval
        (configuration.limits, configuration.admission) = (settings.limits, settings.admission)
        configuration.limits.wallClockCheckInterval = interval
        (configuration.codec, configuration.executorFailureTimeout) = (settings.codec, settings.executorFailureTimeout)
    }

    private func serve(_ cluster: SimulatedCluster, _ session: HostSession) async throws {
        let stop = Promise<Void>()
        var pace = Pace()
        requests.cluster.withLock { $0 = cluster }
        cluster.world.whenIdle = { [self] in attend(session, gap: $0, &pace, stop) }
        defer {
            cluster.world.whenIdle = nil
            session.link.close()
            session.requests.tasks.cancelAll()
            session.workCalls.cancelAll()
        }
        session.pipe.send(Frame(kind: .ready, options: JSONValue.object(["isNode": true]).canonicalBytes))
        try await stop.wait()
    }

    /// How virtual time keeps to real time.
    private struct Pace {
        var pausedUntil = ContinuousClock.now
        /// Virtual time that has passed without a wait, because waits come in whole milliseconds.
        var debt = Duration.zero
    }

    /// - Returns: whether a frame was handled; otherwise virtual time may pass.
    private func attend(_ session: HostSession, gap: Duration?, _ pace: inout Pace, _ stop: Promise<Void>) -> Bool {
        var hasWaited = false
        while true {
            if let frame = inbox.withLock({ $0.popFirst() }) {
                pace = Pace(pausedUntil: .now + Self.pause)
                guard frame.kind != .stop, frame.kind != .closed else { return stop.fulfill(()) }
                do { try session.handle(frame) } catch { session.fail(error) }
                return true
            }
            let activity = session.link.activity
            var wait: Int32 = -1
            if !activity.isInTurn, let gap {
                guard session.workCalls.isEmpty, activity.isWorking || session.requests.tasks.isEmpty else {
                    pace = Pace(pausedUntil: .now + Self.pause)
                    return false
                }
                guard !hasWaited else { return false }
                let left = max(ContinuousClock.now.duration(to: pace.pausedUntil), .zero) + pace.debt + gap
                wait = Int32(min(left, .seconds(3_600)) / .milliseconds(1))
                pace.debt = wait == 0 ? left : .zero
            }
            hasWaited = !signal.wait(milliseconds: wait)
            signal.take()
        }
    }
}
