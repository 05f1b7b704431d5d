package import FlotillaIO
package import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

extension JobOrder {
    /// In nanoseconds since 1970; the moment of the start where it is due at once.
    package func due(of run: Run) -> Int64 {
        if let at { return max(at, run.startedAt) }
        let (due, isTooFar) = run.startedAt.addingReportingOverflow(delay ?? 0)
        return isTooFar ? .max : due
    }

    /// One request, with what receivers know it by.
    /// - Parameters:
    ///   - body: what `sentBody` gives.
    ///   - key: the same for each attempt, whichever node makes it.
    ///   - attempt: counts all requests of the job, from 1.
    package func request(
        _ body: [UInt8], key: String, secrets: JobSecrets, attempt: Int, due: Int64, at time: WallTime,
        trace: TraceContext?
    ) -> OutgoingRequest {
        var request = OutgoingRequest(url)
        request.method = method ?? "POST"
        (request.body, request.needsBody) = (body, false)
        request.timeout = timeout.map { .milliseconds($0) } ?? .seconds(30)
        request.connectTimeout = min(request.connectTimeout, request.timeout)
        request.redirects = redirects ?? 0
        request.secretHeaders = secrets.headers.keys.map { $0.lowercased() }.sorted()
        let given = (headers ?? [:]).merging(secrets.headers) { $1 }.sorted { $0.key < $1.key }
        request.headers = given.map { (name: $0.key, value: $0.value) }
        func add(_ name: String, _ value: String) {
            guard !given.contains(where: { $0.key.lowercased() == name.lowercased() }) else { return }
            request.headers.append((name: name, value: value))
        }
        if !body.isEmpty {
            let isJSON = bytes == nil && RawJSON(body) != nil
            add(
                "Content-Type",
                isJSON ? "application/json" : bytes == nil ? "text/plain; charset=utf-8" : "application/octet-stream")
        }
        add("User-Agent", "Flotilla/\(FlotillaVersion.current)")
        add("Idempotency-Key", key)
        add("Flotilla-Attempt", "\(attempt)")
        add("Flotilla-Due", WallTime(nanoseconds: due).rfc3339)
        if let trace {
            add("traceparent", trace.traceparent)
            if !trace.tracestate.isEmpty { add("tracestate", trace.tracestate) }
        }
        let keys = secrets.secrets.compactMap(WebhookSecret.init)
        request.headers += WebhookSecret.headers(id: key, time: time, body: request.body, secrets: keys)
        return request
    }
}

/// What the step of a job does.
struct JobDelivery {
    let order: JobOrder
    let due: Int64
    let context: WorkflowContext
    let desk: DeliveryDesk

    /// One attempt.
    /// - Returns: all attempts, of which the last one has delivered it.
    /// - Throws: `JobFailure`; `CancellationError`.
    func attempt(_ step: StepContext) async throws -> DeliveryLog {
        // A list that this version cannot read is no reason to leave a job undelivered.
        var log = (try? step.lastProgress(as: DeliveryLog.self)) ?? DeliveryLog()
        log.begin(attempt: step.attempt)
        // An update may have lowered the limit during the backoff.
        if case let limit = order.attempts ?? JobRetries.attemptsDefault, log.tried >= limit {
            throw dead("\(log.tried) attempts have failed, and the limit is now \(limit)", log, step)
        }
        let codec = context.execution.environment.codec
        let id = JobID.job(context.workflowID) ?? context.workflowID
        let secrets: JobSecrets
        do {
            secrets = try order.secrets(of: JobID.owner(id), codec: codec)
        } catch {
            // Another node may have the key, or this one later.
            log.tried += 1
            throw failure("\(error)", &log, asked: nil, step)
        }
        let delivery = DeliveryGate.Delivery(
            destination: (try? JobAddress(order.url))?.destination ?? order.url, priority: order.priority ?? 1,
            tenant: order.tenant ?? "", due: due, failures: log.tried)
        // The run's id: a job of this id that comes later is another one.
        let key = "job_\(context.runID)"
        let body = order.sentBody(id: JobID.owner(id), due: due)
        let number = log.left + log.attempts.count + 1
        try await context.execution.awaitPendingStop()
        let exchange: DeliveryDesk.Exchange?
        var sentAt: WallTime?
        do {
            exchange = try await deliver(delivery) {
                try await context.execution.confirmOwnership()
                if await context.execution.hasPendingStop { throw AttemptNotStarted() }
                if context.execution.shouldRecall(step.heart.step) { throw AttemptNotStarted() }
                let now = desk.loop.wallNow
                sentAt = now
                context.execution.noteDispatch(of: step.heart.step, hasGracePeriod: true)
                return order.request(
                    body, key: key, secrets: secrets, attempt: number, due: due, at: now, trace: step.trace)
            } declined: {
                sentAt = nil
                context.execution.withdrawDispatch(of: step.heart.step)
            }
        } catch {
            guard let sentAt else { throw error }
            log.addInterrupted(from: sentAt, to: desk.loop.wallNow, node: desk.node)
            // The step is ending, so nobody could act on an error.
            try? step.noteLastProgress(log)
            throw error
        }
        guard let exchange else { throw try putOff(log, delivery.destination, step) }
        // Neither a job that was retried by hand nor one that waited for others is late.
        if log.attempts.isEmpty, order.after == nil {
            desk.note { $0.lateness.add(.nanoseconds(max(0, exchange.time.nanoseconds - due))) }
        }
        log.add(exchange, hiding: secrets)
        desk.note { $0.duration.add(exchange.duration) }
        switch exchange.result {
        case .success(let answer) where (200...299).contains(answer.status):
            desk.note { $0.delivered += 1 }
            return log
        case .success(let answer) where JobRetries.isPassing(answer.status):
            let asked = answer.header("Retry-After").flatMap { RetryAfter.pause($0, now: desk.loop.wallNow) }
            throw failure("\(delivery.destination) answered \(answer.status)", &log, asked: asked, step)
        case .success(let answer):
            throw dead(
                "\(delivery.destination) responded with \(answer.status), which is not retryable", log, step)
        case .failure(let error):
            let reason = "\(secrets.hiding(error.message, isCut: false)) (\(error.code.rawValue))"
            guard error.code != .invalidRequest, error.code != .refusedAddress else { throw dead(reason, log, step) }
            throw failure(reason, &log, asked: nil, step)
        }
    }

    private func deliver(
        _ delivery: DeliveryGate.Delivery, _ request: () async throws -> OutgoingRequest, declined: () -> Void
    ) async throws -> DeliveryDesk.Exchange? {
        let environment = context.execution.environment
        guard let leader = environment.context.tools.get(LeaderDelivery.self) else {
            return try await desk.deliver(delivery, request, declined: declined)
        }
        return try await leader.deliver(delivery, of: context.execution, request, declined: declined)
    }

    /// Another attempt may help, if there is one left.
    /// - Parameter asked: what the server wants as a pause at least.
    private func failure(_ reason: String, _ log: inout DeliveryLog, asked: Duration?, _ step: StepContext)
        -> JobFailure
    {
        let attempts = order.attempts ?? JobRetries.attemptsDefault
        guard log.tried < attempts else {
            return dead("\(reason), at the last of \(attempts) attempts", log, step)
        }
        note(log, step)
        desk.note { $0.retried += 1 }
        let usual = JobRetries.policy.pause(after: log.tried, chance: desk.chance)
        return JobFailure(reason, pause: max(usual, asked ?? .zero))
    }

    private func dead(_ reason: String, _ log: DeliveryLog, _ step: StepContext) -> JobFailure {
        note(log, step)
        desk.note { $0.dead += 1 }
        return JobFailure(reason, pause: nil)
    }

    private func putOff(_ log: DeliveryLog, _ destination: String, _ step: StepContext) throws -> JobFailure {
        var log = log
        let now = desk.loop.wallNow.nanoseconds
        // A job asks again within an hour, so a longer gap was a hold, a pause or an outage.
        if log.since != 0, let last = log.putOffAt { log.since += max(0, now - last - 3_600_000_000_000) }
        log.putOffAt = now
        if log.since == 0 { log.since = now }
        let waited = Duration.nanoseconds(max(0, now - log.since))
        guard waited < JobRetries.patience else {
            return dead("no delivery slot was available for two days: \(destination) is down, or too slow", log, step)
        }
        note(log, step)
        desk.note { $0.putOff += 1 }
        return JobFailure(
            "waits for a delivery slot: \(destination) is down, or too many jobs are due",
            pause: JobRetries.putOff(waited: waited, chance: desk.chance))
    }

    private func note(_ log: DeliveryLog, _ step: StepContext) {
        do {
            try step.noteProgress(log)
        } catch {
            context.execution.environment.logger.warning("cannot record a job's attempts", ["error": "\(error)"])
        }
    }
}
