import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues
import FlotillaWorkflows

/// A node's ends of the pipes to workflow workers, and the links that they carry.
final class WorkerPeers: Sendable {
    typealias Key = WorkerWatches.Key

    /// A message that is not about a link.
    struct Request: Sendable {
        var key: Key
        var message: WorkerMessage
        /// From the worker's last `hello`.
        var worker: TaskWorker?
    }

    private struct Peer {
        var pipe: StreamPipe
        var gateway: NodeID?
        var route: UInt64 = 0
        /// Counted in ticks, so that a pause of this process is no silence of the worker.
        var silentTicks = 0
        /// The ticks of this silence that do not count, because the node lacked a quorum.
        var excusedTicks = 0
        /// The gateway has been told that there is something to take.
        var isAnnounced = false
        /// The generation of a pipe that only the worker still has. An answer with this end's nonce makes it start over.
        var staleGeneration: UInt64?
        var worker: TaskWorker?
        var openRequests = 0
        var links: [UInt64: LentBody] = [:]
        var runsWithAbandonedSteps: [String] = []
    }

    private static let lostTicks = Int(OwnerTasks.silenceMax / StreamPipe.tickInterval)
    /// A worker that seems lost gets this long to answer for a new link.
    private static let returnTicks = 8
    private static let excusedTicksMax = Int(StreamWorker.outageMax / StreamPipe.tickInterval)
    private static let forgottenTicks = 6 * lostTicks

    /// For each worker. It repeats the requests that get no answer.
    private static let openRequestsMax = 256

    let requests = AsyncStream.makeStream(of: Request.self)
    /// Rings when there is a new peer, which needs ticks.
    let arrivals = Bell()
    private let peers = Lock<[Key: Peer]>([:])
    private let lastLink = Lock<UInt64>(0)
    private let node: NodeID
    private let relay: StreamRelay
    private let random: @Sendable () -> UInt64
    private let logger: FlotillaLogger

    init(node: NodeID, relay: StreamRelay, logger: FlotillaLogger, random: @escaping @Sendable () -> UInt64) {
        (self.node, self.relay, self.logger, self.random) = (node, relay, logger, random)
    }

    var runsWithAbandonedSteps: [String] { peers.withLock { $0.values.flatMap(\.runsWithAbandonedSteps) } }

    private func makePipe() -> StreamPipe { StreamPipe(nonce: random() | 1, messageBytesMax: 4 * Command.sizeLimit) }

    private func makePeer() -> Peer {
        arrivals.ring()
        return Peer(pipe: makePipe())
    }

    /// Changes a peer, and tells its gateway if that leaves something to send.
    private func update<Value>(_ key: Key, _ change: (inout Peer) -> Value) -> Value {
        var announcement: NodeID?
        func apply(_ peer: inout Peer) -> Value {
            let value = change(&peer)
            if !peer.isAnnounced, peer.staleGeneration != nil || peer.pipe.generation != 0 && peer.pipe.hasOutput {
                (peer.isAnnounced, announcement) = (true, peer.gateway)
            }
            return value
        }
        let value = peers.withLock { apply(&$0[key, default: makePeer()]) }
        if let announcement { relay.announce(key, to: announcement) }
        return value
    }

    /// Drops the pipe with all that is on its way.
    /// - Returns: its links, in order.
    private func reset(_ peer: inout Peer) -> [LentBody] {
        (peer.pipe, peer.worker, peer.runsWithAbandonedSteps) = (makePipe(), nil, [])
        return exchange(&peer.links, with: [:]).sorted { $0.key < $1.key }.map(\.value)
    }

    // MARK: Links

    /// - Returns: the link's number, and whether the worker has been heard lately.
    func open(_ body: LentBody, _ start: LinkStart, to key: Key) -> (link: UInt64, isAlive: Bool) {
        let link = lastLink.withLock { last in
            last += 1
            return last
        }
        return update(key) { peer in
            peer.links[link] = body
            peer.pipe.send(NodeMessage.start(link: link, start).encoded)
            // Only the first link extends the time, or new runs would keep a lost worker alive.
            if peer.links.count == 1 { peer.silentTicks = min(peer.silentTicks, Self.lostTicks - Self.returnTicks) }
            return (link, peer.silentTicks < Self.returnTicks)
        }
    }

    func send(_ news: BodyNews, on link: UInt64, to key: Key) {
        let bytes = NodeMessage.news(link: link, news).encoded
        update(key) { if $0.links[link] != nil { $0.pipe.send(bytes) } }
    }

    /// Closes a link with a last message, unless its pipe is gone.
    func close(_ link: UInt64, to key: Key, with message: NodeMessage) {
        _ = update(key) { peer in
            if peer.links[link] != nil { peer.pipe.send(message.encoded) }
            return peer.links.removeValue(forKey: link)
        }
    }

    func send(_ message: NodeMessage, to key: Key) {
        let bytes = message.encoded
        update(key) { $0.pipe.send(bytes) }
    }

    func answer(_ request: Request, with reply: NodeMessage?) {
        let bytes = reply?.encoded
        update(request.key) { peer in
            peer.openRequests -= 1
            if let bytes { peer.pipe.send(bytes) }
        }
    }

    // MARK: Segments

    /// Returns the segments for a worker, unless it has another gateway by now.
    func take(for key: Key, through gateway: NodeID, budget: inout Int) -> [StreamSegment] {
        update(key) { peer in
            guard peer.gateway == gateway else { return [] }
            peer.isAnnounced = false
            var segments = peer.pipe.generation == 0 ? [] : peer.pipe.take(budget: &budget)
            if let stale = peer.staleGeneration.take() {
                segments.append(StreamSegment(generation: stale, nonce: peer.pipe.nonce))
            }
            for index in segments.indices { segments[index].node = node }
            return segments
        }
    }

    func receive(_ batch: StreamBatch) {
        var (broken, failure) = ([LentBody](), (any Error)?.none)
        update(batch.key) { peer in
            (peer.silentTicks, peer.excusedTicks) = (0, 0)
            if batch.route > peer.route || peer.gateway == nil {
                (peer.gateway, peer.route, peer.isAnnounced) = (batch.gateway, batch.route, false)
                peer.pipe.rewind()
            }
            for segment in batch.segments where segment.generation >= max(1, peer.pipe.generation) {
                guard segment.nonce == 0 || segment.nonce == peer.pipe.nonce else {
                    peer.staleGeneration = segment.generation
                    continue
                }
                if peer.pipe.generation != 0, segment.generation > peer.pipe.generation { broken += reset(&peer) }
                peer.pipe.generation = segment.generation
                do {
                    // Under the lock, so that concurrent requests keep the order of the calls.
                    for bytes in try peer.pipe.receive(segment) {
                        deliver(try WorkerMessage(decoding: bytes), batch.key, &peer)
                    }
                } catch {
                    failure = error
                    broken += reset(&peer)
                    return
                }
            }
        }
        if let failure {
            logger.warning(
                "a worker's stream is invalid", ["worker": batch.key.worker.printable, "error": "\(failure)"])
        }
        for body in broken { body.finish(failure == nil ? .disconnected : .lost) }
    }

    private func deliver(_ message: WorkerMessage, _ key: Key, _ peer: inout Peer) {
        switch message {
        case .call(let link, let call): return peer.links[link]?.deliver(call) ?? ()
        case .abandoned(let ids):
            peer.runsWithAbandonedSteps = Array(ids.prefix(InterruptedRuns.limit))
            return
        case .hello(var worker):
            (worker.id, worker.queue, worker.isStreaming) = (key.worker, key.queue, true)
            peer.worker = worker
        case .poll, .leave, .check: break
        }
        guard peer.openRequests < Self.openRequestsMax else { return }
        peer.openRequests += 1
        requests.continuation.yield(Request(key: key, message: message, worker: peer.worker))
    }

    // MARK: Liveness

    /// Whether a worker is on its way to being lost.
    var hasSilentWorker: Bool {
        peers.withLock { $0.values.contains { (Self.returnTicks..<Self.lostTicks).contains($0.silentTicks) } }
    }

    /// - Parameter isUnready: a load balancer may keep the workers away from this node.
    /// - Returns: whether there are any peers.
    func tick(isUnready: Bool) -> Bool {
        let keys = peers.withLock { peers in
            peers = peers.filter { $0.value.silentTicks < Self.forgottenTicks }
            return peers.keys.sorted()
        }
        for key in keys {
            let isLost = update(key) { peer in
                peer.pipe.tick()
                if isUnready, peer.silentTicks >= Self.returnTicks, peer.excusedTicks < Self.excusedTicksMax {
                    peer.excusedTicks += 1
                    return false
                }
                peer.silentTicks += 1
                return peer.silentTicks == Self.lostTicks
            }
            if isLost { lose(key) }
        }
        return !keys.isEmpty
    }

    /// Ends the leases of a worker that is gone.
    func lose(_ key: Key) {
        guard peers.withLock({ $0[key] != nil }) else { return }
        let bodies = update(key) { peer in
            peer.silentTicks = Self.lostTicks
            return reset(&peer)
        }
        guard let first = bodies.first else { return }
        logger.warning("worker \(first.workerName.printable) was lost", ["runs": "\(bodies.count)"])
        for body in bodies { body.finish(.lost) }
    }
}
