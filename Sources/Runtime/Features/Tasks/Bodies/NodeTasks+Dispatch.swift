package import FlotillaAPI
import FlotillaFleet
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// The runs of one version and build that wait for a worker on one node.
struct WaitingRuns: Codable, Sendable {
    var offer: TaskOffer
    var count: Int

    var subject: String { "'\(offer.task)\(offer.needs.labels[TaskWorker.buildLabel].map(TaskWorker.suffix) ?? "")'" }
}

extension NodeTasks: WorkflowDispatcher {
    /// A function that only waits gives up its slot on a worker sooner than its memory on a node.
    private static let restsAfterMax: Duration = .seconds(1)
    private static let referralsMax = 10_000
    private static let queryAttemptsMax = 10

    package func dispatch(
        _ run: Run, _ key: RunKey, to queue: String, wakeCount: Int, in environment: EngineEnvironment
    ) -> any RemoteExecution {
        var terms = BodyTerms(run, key, environment)
        terms.isReferral = referrals.withLock { $0.remove(key) != nil } && run.lease == nil
        terms.restsAfter = environment.limits.restsAfter.map { pause in
            min(max(pause, RunExecution.evictionDelays.lowerBound), Self.restsAfterMax) * (1 << min(wakeCount, 14))
        }
        return LentBody(run, key, terms, queue: queue, environment, self)
    }

    package func answer(
        _ query: String, input: [UInt8], of run: Run, _ key: RunKey, on queue: String, in environment: EngineEnvironment
    ) async throws -> [UInt8] {
        var run = run
        run.upgrade(to: newerType(ofObject: run, key, in: environment) ?? run.type)
        run.lease = nil
        // A finished run outlives its build. The replay fails if another build does not match its history.
        if run.status.isFinished,
            registration(of: run.type.name)?.offers.contains(where: { $0.build == run.build }) != true
        {
            run.build = nil
        }
        var terms = BodyTerms(run, key, environment)
        (terms.query, terms.queryInput) = (query, LinkBytes(input))
        var refusal: (any Error)?
        for _ in 1...Self.queryAttemptsMax {
            let body = LentBody(run, key, terms, queue: queue, environment, self)
            do {
                if let answer = try await body.answer() { return answer }
            } catch  where body.hasAnswered && body.hasNewerBuild {
                (terms.isReferral, refusal) = (true, error)
            } catch let error as WorkflowError where !body.hasAnswered {
                throw refusal ?? error
            }
        }
        throw WorkflowError(.unavailable, "the workers of queue '\(queue)' have declined the query; try again")
    }

    func refer(_ key: RunKey) {
        referrals.withLock { keys in
            // The entry of a run that has gone to another owner stays. A run that loses its own is referred again.
            if keys.count >= Self.referralsMax { keys = [] }
            keys.insert(key)
        }
    }

    func newerType(ofObject run: Run, _ key: RunKey, in environment: EngineEnvironment) -> WorkflowType? {
        guard run.isObjectWithRecordedState(key), let route = environment.context.route(of: run.type.name),
            route.currentVersion > run.type.version
        else { return nil }
        return WorkflowType(run.type.name, version: route.currentVersion)
    }

    var waitingRuns: [WaitingRuns] {
        let offers = dispatched.withLock { $0 }.values.compactMap { $0.waiting?.offer }
        return offers.reduce(into: [:]) { $0[$1, default: 0] += 1 }.map { WaitingRuns(offer: $0, count: $1) }
    }

    package func addMetrics(to page: inout MetricsPage) async {
        var loads: [String: (waiting: UInt64, running: UInt64, age: Duration)] = [:]
        for queue in registrations.withLock({ $0.values.map(\.queue) }) { loads[queue] = (0, 0, .zero) }
        let now = loop.now
        for body in dispatched.withLock({ $0 }).values {
            var load = loads[body.queue] ?? (0, 0, .zero)
            if let since = body.waiting?.since {
                (load.waiting, load.age) = (load.waiting + 1, max(load.age, since.duration(to: now)))
            } else {
                load.running += 1
            }
            loads[body.queue] = load
        }
        let queues = loads.sorted { $0.key < $1.key }
        page.gauges(
            "flotilla_worker_queue_backlog", "Runs and queries of this node that wait for a workflow worker.",
            queues.map { (["queue": $0.key], $0.value.waiting) })
        page.gauges(
            "flotilla_worker_queue_running", "Runs and queries of this node that a workflow worker executes.",
            queues.map { (["queue": $0.key], $0.value.running) })
        page.gauges(
            "flotilla_worker_queue_oldest_age_seconds", "The longest time that one of them has waited for a worker.",
            queues.map { (["queue": $0.key], UInt64(clamping: $0.value.age.components.seconds)) })
    }
}
