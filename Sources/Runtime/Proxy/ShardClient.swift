package import FlotillaIO

/// Why a shard has not answered.
package struct ShardFailure: Error, Hashable, Sendable {
    /// What to say of it, with the shard's name.
    package var message: String
    /// Whether one of its nodes may have the request all the same.
    package var mayHaveArrived: Bool
}

/// Asks the nodes of one shard: any of them answers for all, so that the next one is asked where one does not.
package final class ShardClient: Sendable {
    /// So many nodes may say that they cannot answer now; more would only make a shard busier that has too much to do.
    private static let refusalsMax = 2
    private static let probeTimeout: Duration = .seconds(2)

    private struct State {
        var nodes: [NodeHealth]
        var breaker = CircuitBreaker()
        /// Which node is asked first.
        var turn = 0
        var answered: UInt64 = 0
        var failed: UInt64 = 0
    }

    package let shard: Shard
    private let loop: any Loop
    private let sender: any HTTPSender
    private let logger: FlotillaLogger
    private let state: Lock<State>

    package init(_ shard: Shard, loop: any Loop, sender: any HTTPSender, logger: FlotillaLogger) {
        (self.shard, self.loop, self.sender, self.logger) = (shard, loop, sender, logger)
        state = Lock(State(nodes: shard.nodes.map { _ in NodeHealth() }))
    }

    // MARK: Requests

    package func send(_ request: ShardRequest) async throws(ShardFailure) -> OutgoingAnswer {
        let begun = state.withLock { state -> (nodes: [Int], isTrial: Bool)? in
            guard state.breaker.lets(at: loop.now) else { return nil }
            state.turn = (state.turn + 1) % state.nodes.count
            let order = state.nodes.indices.map { ($0 + state.turn) % state.nodes.count }
            let nodes = order.filter { state.nodes[$0].isUp } + order.filter { !state.nodes[$0].isUp }
            return (nodes, state.breaker.begin())
        }
        guard let (nodes, isTrial) = begun else {
            throw ShardFailure(
                message: "shard \(shard.name) is down, and will be retried shortly",
                mayHaveArrived: false)
        }
        let outcome = await ask(nodes, request)
        state.withLock { state in
            var isUp: Bool? = true
            if case .failure = outcome { isUp = Task.isCancelled ? nil : false }
            state.breaker.end(isUp: isUp, wasTrial: isTrial, at: loop.now)
            if isUp == true { state.answered += 1 }
            if isUp == false { state.failed += 1 }
        }
        return try outcome.get()
    }

    private func ask(_ nodes: [Int], _ request: ShardRequest) async -> Result<OutgoingAnswer, ShardFailure> {
        let end = loop.now.advanced(by: request.timeout)
        var refusals: [OutgoingAnswer] = []
        var failure = ShardFailure(message: "", mayHaveArrived: false)
        for node in nodes {
            let left = min(loop.now.duration(to: end), node == nodes.last ? request.timeout : request.patience)
            guard left > .zero, refusals.count < Self.refusalsMax, !Task.isCancelled,
                request.isRepeatable || !failure.mayHaveArrived
            else { break }
            do throws(OutgoingError) {
                let answer = try await sender.send(request.outgoing(to: shard.nodes[node], within: left))
                guard answer.body.count <= ShardRequest.answerBytesMax else {
                    failure = ShardFailure(
                        message: "the response is longer than \(ShardRequest.answerBytesMax) bytes",
                        mayHaveArrived: true)
                    break
                }
                // Another node may have caught up, or reach a majority.
                guard [502, 503, 504].contains(answer.status), request.isRepeatable else { return .success(answer) }
                refusals.append(answer)
            } catch {
                failure.message = error.message
                failure.mayHaveArrived = failure.mayHaveArrived || error.mayHaveArrived
                // One that has the request may wait for a majority of one of its clusters, and do well with the others.
                let hasNotHeard = error.code == .timedOut && !error.mayHaveArrived
                if error.code == .connectFailed || hasNotHeard { note(node, isGood: false) }
            }
        }
        if let refusal = refusals.first { return .success(refusal) }
        failure.message = "shard \(shard.name) cannot be reached (\(failure.message))"
        return .failure(failure)
    }

    // MARK: Health

    /// Asks each node whether it can be given work.
    package func probe() async {
        await withTaskGroup { group in
            for (node, origin) in shard.nodes.enumerated() {
                group.addTask { [self] in
                    var request = OutgoingRequest(origin + "/health/ready")
                    (request.method, request.timeout) = ("GET", Self.probeTimeout)
                    let answer = try? await sender.send(request)
                    guard !Task.isCancelled else { return }
                    note(node, isGood: answer?.status == 200)
                    // The request that tries a shard again may be one that waits for a minute.
                    if answer?.status == 200 {
                        state.withLock { state in
                            guard state.breaker.isDown else { return }
                            state.breaker.end(isUp: true, wasTrial: false, at: loop.now)
                        }
                    }
                }
            }
        }
    }

    private func note(_ node: Int, isGood: Bool) {
        guard state.withLock({ $0.nodes[node].note(isGood: isGood) }) else { return }
        let metadata: FlotillaLogger.Metadata = ["shard": shard.name, "node": shard.nodes[node]]
        if isGood { logger.info("a node is up again", metadata) } else { logger.warning("a node is down", metadata) }
    }

    /// What is known of the shard now.
    package struct Figures: Hashable, Sendable {
        /// In the order of the shard's nodes.
        package var nodesUp: [Bool]
        /// Requests fail at once.
        package var isCutOff: Bool
        package var answered: UInt64
        package var failed: UInt64

        /// Somebody there can be given work.
        package var isUp: Bool { nodesUp.contains(true) && !isCutOff }
    }

    package var figures: Figures {
        state.withLock { state in
            Figures(
                nodesUp: state.nodes.map(\.isUp), isCutOff: state.breaker.isDown, answered: state.answered,
                failed: state.failed)
        }
    }
}
