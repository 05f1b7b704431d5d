import FlotillaActors
package import FlotillaIO
import FlotillaRaft
package import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Has the leader of a job's cluster send its requests, so that one node's limits hold for the whole cluster.
///
/// The job keeps its owner, which records what comes of each request.
package struct LeaderDelivery: Sendable {
    private let router: WorkflowRouter
    private let desk: DeliveryDesk
    private let logger: FlotillaLogger
    /// The requests that this node is sending for others.
    private let sending = Lock((count: 0, isClosed: false))

    /// A request waits at the leader for so long, and is then offered again.
    fileprivate static let turnWait: Duration = .seconds(2)
    private static let pause: Duration = .milliseconds(200)

    package init(_ router: WorkflowRouter, desk: DeliveryDesk, logger: FlotillaLogger) {
        (self.router, self.desk, self.logger) = (router, desk, logger)
    }

    /// Every node answers, whatever its own setting is, so that the setting can change one node at a time.
    package var answer: NodeAnswer {
        NodeAnswer(to: SendJob.self) { [self] job in
            let name = job.delivery.destination
            let wait = desk.isDown(name) ? .zero : Self.turnWait
            var reply = SendJob.Reply(try await send(job, within: wait))
            reply.isDown = desk.isDown(name)
            return reply
        }
    }

    private func send(_ job: SendJob, within wait: Duration) async throws -> DeliveryDesk.Exchange? {
        guard !sending.withLock({ $0.isClosed }), let ticket = try await desk.turn(job.delivery, within: wait) else {
            return nil
        }
        var exchange: DeliveryDesk.Exchange?
        sending.withLock { $0.count += 1 }
        defer {
            desk.end(ticket, isUp: exchange?.isUp)
            sending.withLock { $0.count -= 1 }
        }
        if try await isWanted(job), !sending.withLock({ $0.isClosed }) { exchange = try await sendUntilStopped(job) }
        return exchange
    }

    /// The owner cannot cancel a request on this node, so this node watches the job's run.
    private func sendUntilStopped(_ job: SendJob) async throws -> DeliveryDesk.Exchange {
        guard let owner = job.owner, let environment = try router.engines.runningEngine(of: owner.group)?.environment
        else { return try await desk.send(job.request) }
        return try await withThrowingTaskGroup(of: DeliveryDesk.Exchange.self) { group in
            defer { group.cancelAll() }
            group.addTask { try await desk.send(job.request) }
            group.addTask {
                // A replica that has left this node says nothing about the job, so its request continues.
                repeat {
                    try await desk.loop.sleep(for: Self.pause)
                } while (try? await environment.withMachine { Self.isCurrent(owner, in: $0) }) ?? true
                throw WorkflowError(.cancelled, "the job has stopped, so its request was interrupted")
            }
            guard let exchange = try await group.next() else { throw CancellationError() }
            return exchange
        }
    }

    private static func isCurrent(_ owner: SendJob.Owner, in machine: WorkflowStateMachine) -> Bool {
        let key = RunKey(defaultNamespace, owner.workflowID)
        return machine.state.runs.read(key) { $0.epoch == owner.epoch && $0.status == .running } == true
    }

    /// The job may have been stopped or changed while its request waited here.
    private func isWanted(_ job: SendJob) async throws -> Bool {
        guard !router.engines.context.isFleetHeld.withLock({ $0 }) else { return false }
        guard let owner = job.owner else { return true }
        guard let environment = try router.engines.runningEngine(of: owner.group)?.environment else { return false }
        let key = RunKey(defaultNamespace, owner.workflowID)
        try await environment.confirmReplica()
        guard try await !environment.hasPendingStop(key) else { return false }
        return try await environment.withMachine { machine in
            // The owner may have offered the request to a new leader.
            machine.isLeader && !machine.state.timeoutClock.isHeld && Self.isCurrent(owner, in: machine)
        }
    }

    /// Declines further requests of other nodes, and waits for those in flight.
    func drain(until deadline: MonotonicTime, unless isKilled: @Sendable () -> Bool) async {
        sending.withLock { $0.isClosed = true }
        while sending.withLock({ $0.count }) > 0, desk.loop.now < deadline, !isKilled() {
            do { try await desk.loop.sleep(for: .milliseconds(10)) } catch { return }
        }
    }

    /// As `DeliveryDesk.deliver`; `request` is made anew each time that it is offered.
    /// - Parameter declined: called when the leader has not sent an offered request.
    func deliver(
        _ delivery: DeliveryGate.Delivery, of execution: RunExecution, _ request: () async throws -> OutgoingRequest,
        declined: () -> Void
    ) async throws -> DeliveryDesk.Exchange? {
        let end = desk.loop.now.advanced(by: DeliveryDesk.waitMax)
        let group = execution.environment.group
        var mayLapse = true
        // The turn at this node's own gate bounds how many requests it offers to the leader at a time.
        while desk.loop.now < end, let ticket = try await desk.turn(delivery, within: desk.loop.now.duration(to: end)) {
            var isUp: Bool?
            defer { desk.end(ticket, isUp: isUp) }
            guard let outgoing = try await desk.prepare(request, mayLapse: &mayLapse) else {
                declined()
                continue
            }
            var job = SendJob(delivery, outgoing)
            job.owner = SendJob.Owner(group: group, workflowID: execution.key.workflowID.text, epoch: execution.epoch)
            let reply = try await offer(job, in: group)
            if let exchange = reply?.exchange {
                isUp = exchange.isUp
                return exchange
            }
            if reply != nil { declined() }
            // This node's breaker follows the leader's, so that jobs of a destination that is down take no places here.
            if reply?.isDown == true { isUp = false } else { try await desk.loop.sleep(for: Self.pause) }
        }
        return nil
    }

    /// - Returns: nil where no leader answers; the request may have been sent, and is sent again with the same key.
    private func offer(_ job: SendJob, in group: GroupID) async throws -> SendJob.Reply? {
        guard let leader = try? await router.core.hosted[group]?.membership().leader else { return nil }
        guard leader != router.core.node else { return SendJob.Reply(try await desk.send(job.request)) }
        do {
            return try await router.perform(job, on: leader)
        } catch let error as WorkflowError where error.code == .unexpectedAnswer || error.code == .inputTooLarge {
            // A leader of an earlier version sends no jobs, and nobody is handed one of this size: waiting would not help.
            return SendJob.Reply(try await desk.send(job.request))
        } catch {
            try Task.checkCancellation()
            logger.debug("a leader does not answer for a job's request", ["node": "\(leader)", "error": "\(error)"])
            return nil
        }
    }
}

/// Asks a node to send one request of a job; name and members stay for ever.
private struct SendJob: RemoteRequest {
    static let name = "sendJob"

    struct Header: Codable {
        var name: String
        var value: String
    }

    struct Owner: Codable {
        var group: GroupID
        var workflowID: String
        var epoch: UInt64
    }

    /// Nil from nodes of released versions.
    var owner: Owner?
    var delivery: DeliveryGate.Delivery
    var method: String
    var url: String
    var headers: [Header]
    var secretHeaders: [String]
    @Base64 var body: [UInt8]
    var connectTimeout: Duration
    var timeout: Duration
    var redirects: Int

    var patience: Duration { LeaderDelivery.turnWait + timeout + .seconds(5) }

    init(_ delivery: DeliveryGate.Delivery, _ request: OutgoingRequest) {
        (self.delivery, method, url) = (delivery, request.method, request.url)
        (headers, secretHeaders) = (request.headers.map(Header.init), request.secretHeaders)
        (connectTimeout, timeout, redirects) = (request.connectTimeout, request.timeout, request.redirects)
        body = request.body
    }

    var request: OutgoingRequest {
        var request = OutgoingRequest(url)
        (request.method, request.body, request.needsBody) = (method, body, false)
        (request.headers, request.secretHeaders) = (headers.map { ($0.name, $0.value) }, secretHeaders)
        (request.connectTimeout, request.timeout, request.redirects) = (connectTimeout, timeout, redirects)
        return request
    }

    struct Reply: Codable {
        /// Nil where the request had no turn.
        var node: UInt64?
        /// The destination is down for the node that was asked.
        var isDown = false
        var time: Int64 = 0
        var duration: Duration = .zero
        var error: OutgoingError?
        var status = 0
        var headers: [Header] = []
        @Base64 var body: [UInt8] = []
        var isCut: Bool?

        init(_ exchange: DeliveryDesk.Exchange?) {
            guard let exchange else { return }
            (node, time, duration) = (exchange.node, exchange.time.nanoseconds, exchange.duration)
            switch exchange.result {
            case .success(let answer):
                (status, headers, body) = (answer.status, answer.headers.map(Header.init), answer.body)
                isCut = answer.isCut
            case .failure(let failure): error = failure
            }
        }

        var exchange: DeliveryDesk.Exchange? {
            guard let node else { return nil }
            var answer = OutgoingAnswer(status: status, headers: headers.map { ($0.name, $0.value) }, body: body)
            answer.isCut = isCut ?? false
            return DeliveryDesk.Exchange(
                result: error.map { .failure($0) } ?? .success(answer), node: node, time: WallTime(nanoseconds: time),
                duration: duration)
        }
    }
}
