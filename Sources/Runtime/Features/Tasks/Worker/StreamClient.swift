import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// How a worker's requests reach the fleet.
protocol StreamTransport: Sendable {
    /// - Returns: nil if the request has failed, and may succeed later.
    /// - Throws: if the worker is refused.
    func exchange(_ request: StreamBatch) async throws -> StreamBatch?
    /// Sends the next requests to another address.
    func tryNextNode()
}

/// A worker's pipes to all nodes, carried by one series of requests to any node.
///
/// One request always waits for the nodes' segments. A second one brings new segments, and takes over the waiting.
final class StreamClient: Sendable {
    /// One pipe. Messages for a pipe that was replaced are dropped.
    struct Address: Hashable, Sendable {
        var node: NodeID
        var generation: UInt64
    }

    enum Event: Sendable {
        case message(NodeMessage, from: Address)
        /// All messages of a response were delivered.
        case response
    }

    private struct State {
        var pipes: [NodeID: (pipe: StreamPipe, silentTicks: Int)] = [:]
        var nodes: [NodeID] = []
        var (gateway, keeper) = (NodeID(0), NodeID(0))
        var (route, lastRequest, lastGeneration) = (UInt64(0), UInt64(0), UInt64(0))
        var (openRequests, failures, ticks, ticksOnRoute) = (0, 0, 0, 0)
        /// No request leaves before the first time, and none without segments before the second.
        var (sendsAt, pollsAt) = (MonotonicTime(nanoseconds: 0), MonotonicTime(nanoseconds: 0))
        var alarm: (time: MonotonicTime, token: TimerToken)?
        var isRung = false
        var budget = StreamBatch.budget
        var (cluster, hasRuns) = (UInt64(0), false)

        mutating func replacePipe(to node: NodeID) {
            lastGeneration += 1
            var pipe = StreamPipe(generation: lastGeneration)
            pipe.isPingDue = true
            pipes[node] = (pipe, 0)
        }

        /// A batch that is too large for the link would time out on every retry.
        mutating func adaptBudget(toBatchOf size: Int, thatTook time: Duration) {
            if time > StreamBatch.wait * 2 {
                budget = StreamPipe.segmentBytesMax
            } else if size >= budget, time < StreamBatch.wait / 2 {
                budget = min(2 * budget, StreamBatch.budget)
            }
        }

        mutating func reroute(through next: NodeID) {
            // The open requests no longer count, because they may hang.
            (gateway, route, ticksOnRoute, openRequests) = (next, route + 1, 0, 0)
            for index in pipes.values.indices {
                pipes.values[index].pipe.rewind()
                pipes.values[index].pipe.isPingDue = true
            }
        }
    }

    private static let failuresPerGateway = 3
    private static let pingTicks = 4
    private static let silentTicks = 3 * pingTicks
    /// Calls wait this long for the response to earlier ones, and a poll for the calls that follow a response.
    private static let batchTime: Duration = .milliseconds(1)

    private let key: WorkerWatches.Key
    private let transport: any StreamTransport
    private let loop: any Loop
    private let state = Lock(State())
    private let bell = Bell()

    init(_ key: WorkerWatches.Key, transport: any StreamTransport, loop: any Loop) {
        (self.key, self.transport, self.loop) = (key, transport, loop)
    }

    /// The pipe to the node that keeps the worker's queue.
    var keeper: Address? {
        state.withLock { state in
            state.pipes[state.keeper].map { Address(node: state.keeper, generation: $0.pipe.generation) }
        }
    }

    var addresses: [Address] {
        state.withLock { state in
            state.nodes.compactMap { node in
                state.pipes[node].map { Address(node: node, generation: $0.pipe.generation) }
            }
        }
    }

    /// The pipes whose nodes answer.
    var liveAddresses: Set<Address> {
        let live = state.withLock {
            $0.pipes.filter { $0.value.silentTicks < Self.silentTicks }.mapValues(\.pipe.generation)
        }
        return Set(live.map { Address(node: $0.key, generation: $0.value) })
    }

    /// Whether the nodes that answer have acknowledged everything.
    var isFlushed: Bool {
        state.withLock { $0.pipes.values.allSatisfy { $0.pipe.isFlushed || $0.silentTicks >= Self.silentTicks } }
    }

    /// Any thread.
    func send(_ message: WorkerMessage, to address: Address) {
        let bytes = message.encoded
        let isFirst = state.withLock { state in
            guard let index = state.pipes.index(forKey: address.node),
                state.pipes.values[index].pipe.generation == address.generation
            else { return false }
            state.pipes.values[index].pipe.send(bytes)
            return !exchange(&state.isRung, with: true)
        }
        if isFirst { bell.ring() }
    }

    /// While the worker has runs, nodes of another fleet refuse it.
    func setHasRuns(_ hasRuns: Bool) { state.withLock { $0.hasRuns = hasRuns } }

    func tick() {
        let isIsolated = state.withLock { state in
            state.ticks += 1
            state.ticksOnRoute += 1
            for index in state.pipes.values.indices {
                state.pipes.values[index].pipe.tick()
                state.pipes.values[index].silentTicks += 1
                if state.ticks.isMultiple(of: Self.pingTicks) { state.pipes.values[index].pipe.isPingDue = true }
            }
            // The gateway may be cut off from the fleet.
            let silent = state.pipes.values.count { $0.silentTicks >= Self.silentTicks }
            guard 2 * silent >= state.pipes.count, silent < state.pipes.count, state.ticksOnRoute >= Self.silentTicks
            else { return false }
            state.reroute(through: NodeID(0))
            return true
        }
        if isIsolated { transport.tryNextNode() }
        bell.ring()
    }

    /// Until the task is cancelled or the worker is refused. The task must run on the loop, which orders the events.
    func run(_ handle: @escaping @Sendable (Event) throws -> Void) async throws {
        defer { if let alarm = state.withLock({ $0.alarm }) { loop.cancel(alarm.token) } }
        try await withThrowingDiscardingTaskGroup { group in
            bell.ring()
            for await _ in bell.rings {
                guard let request = state.withLock({ nextRequest(&$0) }) else { continue }
                group.addTask { [self] in
                    do { try await perform(request, handle) } catch {
                        bell.finish()
                        throw error
                    }
                }
            }
        }
    }

    private func perform(_ request: StreamBatch, _ handle: (Event) throws -> Void) async throws {
        let sentAt = loop.now
        var response = try await transport.exchange(request)
        let (time, size) = (sentAt.duration(to: loop.now), response.map { max($0.size, request.size) } ?? 0)
        state.withLock { $0.adaptBudget(toBatchOf: size, thatTook: time) }
        // Its runs may have moved while this process was frozen. The nodes repeat the segments that still hold.
        if time > StreamWorker.freezeTime { response = nil }
        for (address, bytes) in try state.withLock({ try take(response, to: request, &$0) }) {
            try handle(.message(NodeMessage(decoding: bytes), from: address))
        }
        if response != nil { try handle(.response) }
        bell.ring()
    }

    private func nextRequest(_ state: inout State) -> StreamBatch? {
        let hasOutput = state.gateway != NodeID(0) && state.pipes.values.contains { $0.pipe.hasOutput }
        // While there is output, a timer or a response rings.
        state.isRung = hasOutput
        guard state.openRequests < (hasOutput ? 2 : 1) else { return nil }
        let (now, due) = (loop.now, hasOutput ? state.sendsAt : state.pollsAt)
        guard now >= due else {
            if state.alarm?.time != due {
                if let old = state.alarm { loop.cancel(old.token) }
                state.alarm = (due, loop.schedule(at: due) { [bell] in bell.ring() })
            }
            return nil
        }
        if let old = state.alarm.take() { loop.cancel(old.token) }
        state.lastRequest += 1
        state.openRequests += 1
        state.isRung = false
        var request = StreamBatch(key: key, gateway: state.gateway, route: state.route, number: state.lastRequest)
        if state.hasRuns { request.cluster = state.cluster }
        request.budget = state.budget
        guard hasOutput else { return request }
        var budget = state.budget
        // The first node changes, so that none takes the whole budget for long.
        for offset in state.nodes.indices {
            let node = state.nodes[(Int(state.lastRequest) + offset) % state.nodes.count]
            for var segment in state.pipes[node]?.pipe.take(budget: &budget) ?? [] {
                segment.node = node
                request.segments.append(segment)
            }
        }
        state.sendsAt = now.advanced(by: Self.batchTime)
        if budget <= 0 { bell.ring() }
        return request
    }

    private func take(_ response: StreamBatch?, to request: StreamBatch, _ state: inout State) throws -> [(
        Address, [UInt8]
    )] {
        let now = loop.now
        guard request.route == state.route || response != nil else { return [] }
        if request.route == state.route {
            state.openRequests -= 1
            // Behind a load balancer, a failure says little about the gateway. Finding another takes a request without segments.
            let next = response?.gateway ?? (state.failures < Self.failuresPerGateway ? state.gateway : NodeID(0))
            if response?.gateway != state.gateway { state.reroute(through: next) }
        }
        guard let response else {
            let delay = Backoff.delay(from: .milliseconds(10), after: state.failures, upTo: .milliseconds(500))
            (state.failures, state.pollsAt) = (state.failures + 1, now.advanced(by: delay))
            return []
        }
        if request.gateway == response.gateway { state.failures = 0 }
        if state.openRequests == 0 { (state.sendsAt, state.pollsAt) = (now, now.advanced(by: Self.batchTime)) }
        (state.keeper, state.cluster) = (response.keeper, response.cluster)
        if response.nodes != state.nodes {
            state.nodes = response.nodes
            state.pipes = state.pipes.filter { response.nodes.contains($0.key) }
            for node in response.nodes where state.pipes[node] == nil { state.replacePipe(to: node) }
        }
        var messages: [(Address, [UInt8])] = []
        for segment in response.segments {
            guard let index = state.pipes.index(forKey: segment.node),
                state.pipes.values[index].pipe.generation == segment.generation
            else { continue }
            guard case let nonce = state.pipes.values[index].pipe.nonce, nonce == 0 || nonce == segment.nonce else {
                // The node has restarted, or has given this worker up.
                state.replacePipe(to: segment.node)
                continue
            }
            (state.pipes.values[index].pipe.nonce, state.pipes.values[index].silentTicks) = (segment.nonce, 0)
            let address = Address(node: segment.node, generation: segment.generation)
            messages += try state.pipes.values[index].pipe.receive(segment).map { (address, $0) }
        }
        return messages
    }
}
