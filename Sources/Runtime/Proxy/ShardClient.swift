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
    package typealias Outcome = Result<OutgoingAnswer, ShardFailure>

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
        /// One for each open request. Fulfilling it ends the request.
        var alarms: [ObjectIdentifier: Promise<Void>] = [:]

        /// No node answers, and a request would wait for its timeout. A refused connection fails quickly by itself.
        var isHung: Bool { nodes.allSatisfy(\.isUnreachable) && nodes.contains(where: \.timesOut) }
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

    package func outcome(of request: ShardRequest) async -> Outcome {
        let alarm = Promise<Void>()
        let begun = state.withLock { state -> (nodes: [Int], isTrial: Bool)? in
            guard !state.isHung, state.breaker.lets(at: loop.now) else { return nil }
            state.alarms[alarm.id] = alarm
            state.turn = (state.turn + 1) % state.nodes.count
            let order = state.nodes.indices.map { ($0 + state.turn) % state.nodes.count }
            let nodes = order.filter { state.nodes[$0].isUp } + order.filter { !state.nodes[$0].isUp }
            return (nodes, state.breaker.begin())
        }
        var down = ShardFailure(
            message: "shard \(shard.name) is down, and will be retried shortly", mayHaveArrived: false)
        guard let (nodes, isTrial) = begun else { return .failure(down) }
        var outcome = await withTaskGroup(of: Outcome?.self) { group in
            group.addTask { [self] in await ask(nodes, request) }
            group.addTask {
                try? await alarm.wait()
                return nil
            }
            var outcome = Outcome.failure(down)
            for await result in group {
                group.cancelAll()
                outcome = result ?? outcome
            }
            return outcome
        }
        if alarm.value != nil, case .failure(let failure) = outcome {
            down.mayHaveArrived = failure.mayHaveArrived
            outcome = .failure(down)
        }
        state.withLock { state in
            state.alarms[alarm.id] = nil
            var isUp: Bool? = true
            if case .failure = outcome { isUp = Task.isCancelled ? nil : false }
            state.breaker.end(isUp: isUp, wasTrial: isTrial, at: loop.now)
            if isUp == true { state.answered += 1 }
            if isUp == false { state.failed += 1 }
        }
        return outcome
    }

    private func ask(_ nodes: [Int], _ request: ShardRequest) async -> Outcome {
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
                state.withLock { $0.nodes[node].noteAnswer() }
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
        await withDiscardingTaskGroup { group in
            for node in shard.nodes.indices { group.addTask { [self] in await probe(node) } }
        }
    }

    private func probe(_ node: Int) async {
        var request = OutgoingRequest(shard.nodes[node] + "/health/ready")
        (request.method, request.timeout) = ("GET", Self.probeTimeout)
        var (status, timedOut) = (Int?.none, false)
        do throws(OutgoingError) { status = try await sender.send(request).status } catch {
            timedOut = error.code == .timedOut
        }
        guard !Task.isCancelled else { return }
        let alarms = state.withLock { state -> [Promise<Void>] in
            if status == nil {
                state.nodes[node].noteSilence(timedOut: timedOut)
            } else {
                state.nodes[node].noteAnswer()
            }
            // The request that tries a shard again may be one that waits for a minute.
            if status == 200, state.breaker.isDown { state.breaker.end(isUp: true, wasTrial: false, at: loop.now) }
            return state.isHung ? Array(state.alarms.values) : []
        }
        note(node, isGood: status == 200)
        for alarm in alarms { alarm.fulfill(()) }
    }

    /// Whether a probe has timed out, and further ones must show whether the node hangs.
    package var isInDoubt: Bool { state.withLock { $0.nodes.contains { $0.timesOut && !$0.isUnreachable } } }

    /// Whether a request that any shard can take should come here.
    package var isHealthy: Bool {
        state.withLock { !$0.breaker.isDown && $0.nodes.contains { $0.isUp && $0.silences == 0 } }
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
