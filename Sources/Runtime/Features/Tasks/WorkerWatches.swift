import FlotillaActors
import FlotillaFleet
package import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

/// The watches that workers hold open on this node. A watch is a request whose connection closes when its worker dies.
final class WorkerWatches: Sendable {
    struct Key: Codable, Hashable, Comparable, Sendable {
        var worker: String
        var queue: String

        static func < (a: Key, b: Key) -> Bool { (a.worker, a.queue) < (b.worker, b.queue) }
    }

    /// How long a worker has to open another watch. A live one needs a round trip.
    static let returnTime: Duration = .milliseconds(500)
    /// Shorter than the idle timeouts of load balancers.
    static let waitDefault: Duration = .seconds(3)

    private let watches = Lock<[Key: (open: Int, endedAt: MonotonicTime)]>([:])

    func begin(_ key: Key, at now: MonotonicTime) { watches.withLock { $0[key, default: (0, now)].open += 1 } }

    func end(_ key: Key, at now: MonotonicTime) { watches.withLock { $0[key] = (($0[key]?.open ?? 1) - 1, now) } }

    /// Another request of the worker has arrived.
    func touch(_ key: Key, at now: MonotonicTime) { watches.withLock { $0[key, default: (0, now)].endedAt = now } }

    /// Whether the worker has a watch here, or had one within `returnTime`.
    func has(_ key: Key, at now: MonotonicTime) -> Bool {
        watches.withLock { $0[key] }.map { Self.isCurrent($0, now) } ?? false
    }

    func sweep(at now: MonotonicTime) { watches.withLock { $0 = $0.filter { Self.isCurrent($0.value, now) } } }

    private static func isCurrent(_ watch: (open: Int, endedAt: MonotonicTime), _ now: MonotonicTime) -> Bool {
        watch.open > 0 || watch.endedAt.duration(to: now) < returnTime
    }
}

extension NodeTasks {
    /// No worker can have returned to a node that has been silent for so long.
    private static let downTime: Duration = .seconds(2)
    /// How long a load balancer may take to drop a node.
    private static let healthCheckTime: Duration = .seconds(45)
    private static let electionTime: Duration = .seconds(3)

    /// Holds a watch until `wait` is over or `interruption` is fulfilled. If the connection has closed and the worker
    /// does not return within `window`, its tasks go to other workers.
    package func watch(
        _ worker: String, of queue: String, wait: Duration, window: Duration = .zero,
        _ interruption: Promise<HTTPOrigin.Interruption?>
    ) async throws {
        let key = WorkerWatches.Key(worker: worker, queue: queue)
        try router.checkIsolation()
        watches.begin(key, at: loop.now)
        let cancelTimer = loop.promise(interruption, fulfilledAt: loop.now.advanced(by: wait), with: nil).cancel
        let end = try? await interruption.wait()
        cancelTimer()
        watches.end(key, at: loop.now)
        guard end == .clientLeft else { return }
        // The second look is for a request that the worker sent before it died, and that arrived late.
        for delay in [max(window, WorkerWatches.returnTime), WorkerWatches.returnTime / 2] {
            try await loop.sleep(for: delay)
            guard !watches.has(key, at: loop.now) else { continue }
            guard try await regainsQuorum() else { return }
            let nodes = await liveNodes()
            // The worker may be on a node that does not answer, or is too old to know. The heartbeat timeout then decides.
            let replies = await askAll(FindWorker(key: key), of: nodes).map(\.reply)
            if replies.contains(nil) { return }
            if replies.contains(true) { continue }
            logger.debug("a worker has closed its connection and not returned", ["worker": worker, "queue": queue])
            _ = await askAll(LoseWorker(key: key), of: nodes)
            return
        }
    }

    /// Whether a load balancer may keep healthy workers away, or still send their requests to a node that hangs or has left.
    func mayBeUnreachable() async -> Bool {
        if let time = router.directory.lastDeparture, time.duration(to: loop.now) < Self.healthCheckTime { return true }
        let (nodes, core) = (router.directory.read { Array($0.nodes.keys) }, router.core)
        let hasLostNode = await core.onLoop {
            nodes.contains { core.silence(of: $0).map((Self.downTime..<Self.healthCheckTime).contains) == true }
        }
        return hasLostNode ? true : await lacksQuorum()
    }

    /// Whether a lost quorum may keep workers away, because it fails the readiness check or the check of their tokens.
    private func lacksQuorum() async -> Bool {
        if router.directory.refusesTokens.withLock({ $0 }) { return true }
        for group in router.core.hosted.all where group.identity.kind == .workflow {
            if let membership = try? await group.membership(), membership.leader == nil { return true }
        }
        return false
    }

    /// Waits for as long as an election takes.
    private func regainsQuorum() async throws -> Bool {
        let end = loop.now.advanced(by: Self.electionTime)
        while await lacksQuorum() {
            guard loop.now < end else { return false }
            try await loop.sleep(for: StreamPipe.tickInterval)
        }
        return true
    }

    func liveNodes() async -> [NodeID] {
        let (nodes, core) = (router.directory.read { $0.nodes.keys.sorted() }, router.core)
        return await core.onLoop {
            nodes.filter { $0 == core.node || core.silence(of: $0).map { $0 < Self.downTime } ?? true }
        }
    }

    /// Has the keeper drop a worker's polls, because nobody would read their tasks. A live worker polls again.
    package func abandonPolls(of worker: TaskWorker) { abandonedPolls.continuation.yield(worker) }

    func withdrawAbandonedPolls() async {
        await withDiscardingTaskGroup { group in
            for await var worker in abandonedPolls.stream {
                worker.slots = 0
                group.addTask { [worker] in _ = try? await self.poll(for: worker, wait: .zero) }
            }
        }
    }
}
