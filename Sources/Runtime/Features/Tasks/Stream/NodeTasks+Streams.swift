import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

// A node's part in the streams of workflow workers. docs/internals/workers.md has the design.

extension NodeTasks {
    /// A poll is also the worker's sign of life to the keeper of its queue.
    static let pollWait: Duration = .seconds(2)
    /// A worker with a suspect can take the next one at any moment, and only a new poll says so.
    private static let trialPollWait: Duration = .milliseconds(100)
    /// Other workers get their share of a backlog between two polls.
    private static let slotsPerPoll = 250
    /// Carries the segments of any number of workers between a gateway and another node.
    static let relayRequest = "relaySegments"

    /// Answers a request of a worker's stream, on any node.
    package func exchange(stream request: StreamBatch) async throws -> StreamBatch {
        guard router.core.featureLevel.agreed >= FeatureLevel.release4 else {
            throw WorkflowError(.unavailable, "some nodes are older than this worker; upgrade all nodes first")
        }
        try router.directory.checkMembership()
        let cluster = router.directory.cluster.withLock { $0 }
        guard request.cluster == 0 || request.cluster == cluster else {
            throw WorkflowError(
                .unavailable,
                "this node belongs to another fleet than the worker's runs; the worker gives them up after 60 s")
        }
        watches.touch(request.key, at: loop.now)
        let nodes = router.directory.read { $0.nodes.keys.sorted() }
        var response = StreamBatch(gateway: node, nodes: nodes, keeper: keeper(of: request.key.queue))
        if !router.directory.read({ $0.nodes.values.allSatisfy(\.isDiskless) }) { response.cluster = cluster }
        guard request.gateway == node else {
            // If the gateway is gone, the worker continues with this node.
            guard await liveNodes().contains(request.gateway),
                let reply = try? await ask(ExchangeStream(batch: request.encoded), of: request.gateway)
            else { return response }
            return try StreamBatch(decoding: reply.wrappedValue)
        }
        let answer = relay.beginWait(request)
        for other in nodes {
            var part = request
            (part.segments, part.isForWorker) = (request.segments.filter { $0.node == other }, false)
            if other == node { peers.receive(part) } else if !part.segments.isEmpty { relay.forward(part, to: other) }
        }
        try await answer.wait()
        var (budget, ownBudget) = (request.budget, request.budget)
        response.segments = relay.takeMail(for: request.key, budget: &budget)
        response.segments += peers.take(for: request.key, through: node, budget: &ownBudget)
        return response
    }

    /// Until the task is cancelled.
    func serveStreams() async {
        await withDiscardingTaskGroup { group in
            group.addTask { [self] in
                for await _ in peers.arrivals.rings {
                    while (try? await loop.sleep(for: StreamPipe.tickInterval)) != nil {
                        let isUnready = peers.hasSilentWorker ? await mayBeUnreachable() : false
                        guard peers.tick(isUnready: isUnready) else { break }
                        relay.tick()
                    }
                }
            }
            group.addTask { [self] in
                await withDiscardingTaskGroup { group in
                    for await request in peers.requests.stream {
                        group.addTask { [self] in
                            peers.answer(request, with: try? await reply(to: request))
                        }
                    }
                }
            }
            for await lane in relay.newLanes.stream {
                group.addTask(executorPreference: loopExecutor) {
                    for await _ in lane.bell.rings { await self.flush(to: lane.node) }
                }
            }
        }
    }

    /// Sends a node everything that waits for it. What arrives meanwhile forms the next request.
    private func flush(to other: NodeID) async {
        var (batches, announced) = relay.takeLane(to: other)
        var budget = 4 * StreamBatch.budget
        for key in announced {
            let segments = peers.take(for: key, through: other, budget: &budget)
            if !segments.isEmpty { batches.append(StreamBatch(key: key, isForWorker: true, segments: segments)) }
        }
        guard !batches.isEmpty else { return }
        var writer = ProtobufWriter()
        for batch in batches { writer.message(1) { batch.write(to: &$0) } }
        let askedAt = loop.now
        do {
            let request = RequestEnvelope(name: Self.relayRequest, group: nil, body: writer.bytes)
            let reply = try await router.core.ask(other, request.encoded, timeout: .seconds(3))
            if case .failed(let failure) = try ReplyEnvelope(decoding: reply) { throw failure.error }
        } catch {
            avoid(other, because: error, askedAt: askedAt)
        }
    }

    func receive(relayed batches: [UInt8]) throws {
        var reader = ProtobufReader(batches)
        while try reader.next() != nil {
            let batch = try StreamBatch(reader.message())
            if batch.isForWorker { relay.post(batch) } else { peers.receive(batch) }
        }
    }

    private func ask<Request: TaskRequest>(_ request: Request, keeperOf queue: String) async throws -> Request.Reply {
        while true {
            let (keeper, askedAt) = (keeper(of: queue), loop.now)
            do {
                return try await ask(request, of: keeper)
            } catch let error as WorkflowError where keeper != node {
                avoid(keeper, because: error, askedAt: askedAt)
                if self.keeper(of: queue) == keeper { throw error }
            }
        }
    }

    private func reply(to request: WorkerPeers.Request) async throws -> NodeMessage? {
        let queue = request.key.queue
        switch (request.message, request.worker) {
        case (.hello, let worker?): return try await ask(RegisterWorker(worker: worker), keeperOf: queue)
        case (.poll(let number, let slots, let running, let takesTrial, let isFullOfCallers), var worker?):
            (worker.slots, worker.running, worker.resources[LentBody.trial]) = (slots, running, takesTrial ? 1 : 0)
            guard slots > 0 else {
                _ = try await ask(HearWorker(worker: worker), keeperOf: queue)
                return nil
            }
            if isFullOfCallers { worker.priorityMin = LentBody.objectPriority }
            worker.slots = min(slots, Self.slotsPerPoll)
            let work = try await poll(for: worker, wait: takesTrial ? Self.pollWait : Self.trialPollWait)
            return .polled(number: number, leases: work.compactMap { TaskToken($0.token)?.lease })
        case (.leave, _):
            _ = try await ask(ForgetWorker(key: request.key, hasClosed: true), keeperOf: queue)
            return nil
        case (.check(let lease, let id), _):
            do {
                return try await router.perform(CheckLease(id: id, lease: lease), on: id) ? nil : .expired(lease: lease)
            } catch let error as WorkflowError where error.code == .notFound {
                return .expired(lease: lease)
            }
        case (.hello, nil), (.poll, nil), (.call, _), (.abandoned, _): return nil
        }
    }
}

/// Passes a worker's request on to its gateway.
struct ExchangeStream: TaskRequest {
    typealias Reply = LinkBytes
    static let name = "exchangeStream"
    @Base64 var batch: [UInt8]
    var patience: Duration { StreamBatch.wait + .milliseconds(1_500) }

    func perform(on tasks: NodeTasks) async throws -> LinkBytes {
        LinkBytes(try await tasks.exchange(stream: StreamBatch(decoding: batch)).encoded)
    }
}
