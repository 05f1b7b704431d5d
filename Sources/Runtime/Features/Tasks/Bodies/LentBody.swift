import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

extension NodeTasks: WorkflowDispatcher {
    /// A body that only waits gives up its place on a worker sooner than its memory on a node.
    private static let restsAfterMax: Duration = .seconds(1)

    package func dispatch(
        _ run: Run, _ key: RunKey, to queue: String, wakeCount: Int, in environment: EngineEnvironment
    ) -> any RemoteExecution {
        var terms = BodyTerms(run, key, environment)
        terms.restsAfter = environment.limits.restsAfter.map { pause in
            min(max(pause, RunExecution.evictionDelays.lowerBound), Self.restsAfterMax) * (1 << min(wakeCount, 14))
        }
        return LentBody(run, key, terms, queue: queue, environment, self)
    }

    package func answer(
        _ query: String, input: [UInt8], of run: Run, _ key: RunKey, on queue: String, in environment: EngineEnvironment
    ) async throws -> [UInt8] {
        var terms = BodyTerms(run, key, environment)
        (terms.query, terms.queryInput) = (query, LinkBytes(input))
        return try await LentBody(run, key, terms, queue: queue, environment, self).answer()
    }
}

/// One life of a body on a worker, on the node that owns its run: from the offer to what follows from its end.
final class LentBody: RemoteExecution {
    typealias Link = BodyLink<BodyCall, BodyNews>

    /// Each worker has one of this resource, so that two runs which may both have ended workers never share one.
    static let trial = "trial"
    /// The label of workers that can run `SemanticsVersion.v2`. Such runs wait for one, since older workers cannot read them.
    static let semanticsLabel = (name: "flotilla.semantics", value: "2")
    /// The same for workers that can read fingerprints.
    static let fingerprintsLabel = (name: "flotilla.fingerprints", value: "1")
    /// A query waits so long for a worker.
    private static let queryPatience: Duration = .seconds(5)

    private let run: Run
    private let key: RunKey
    private let queue: String
    private let environment: EngineEnvironment
    private let exchange: NodeTasks
    private let link: Link
    private let calls: BodyCalls
    private let end = Promise<BodyEnd>()
    private let changeCount = Lock(0)

    init(
        _ run: Run, _ key: RunKey, _ terms: BodyTerms, queue: String, _ environment: EngineEnvironment,
        _ exchange: NodeTasks
    ) {
        (self.run, self.key, self.queue, self.environment, self.exchange) = (run, key, queue, environment, exchange)
        link = Link(on: environment.loop, lineBytesMax: 4 * Command.sizeLimit)
        calls = BodyCalls(run: run, key: key, environment: environment, owned: exchange.owned, link: link, end: end)
        link.send(.terms(terms))
    }

    func send(_ change: RunChange) {
        changeCount.withLock { $0 += 1 }
        switch change {
        case .recorded(let record, let outcome):
            link.send(.recorded(outcome: outcome.encoded))
            if record.kind == .step { calls.didRecord(record.key) }
        case .childEnded(let child, let run):
            link.send(.childEnded(child: child, excerpt: LinkBytes(run.excerpt(about: child), key)))
        case .endRequested: link.send(.endRequested)
        case .drain where run.semantics == .v2 && link.hasHadContact: link.send(.drain)
        case .drain, .replaced: end.fulfill(.released)
        }
    }

    var hasMissedChanges: Bool {
        guard case .rests(_, let heard, _)? = end.value else { return true }
        return changeCount.withLock { $0 != heard }
    }

    func serve(_ execution: RunExecution) async -> Int64?? {
        do {
            switch try await lend(execution) {
            case .rests(let until, _, let isDisturbed):
                _ = try await execution.propose(.lendRun(execution.address, to: nil))
                if isDisturbed { execution.notePrematureEviction() }
                return .some(until)
            case .mismatch(let reason):
                execution.note(mismatch: reason.cut(WorkflowLimits.reasonBytesMax - 16))
                return nil
            case .lost: try await reportDeath(epoch: run.epoch)
            case .releasedInOrder:
                execution.noteStopInOrder()
                _ = try await execution.propose(.lendRun(execution.address, to: nil))
                _ = try await execution.propose(execution.release)
                return nil
            case .released, .answered: break
            }
            _ = try await execution.propose(.lendRun(execution.address, to: nil, reassigns: true))
        } catch {
            environment.logger.log(.debug, "this node no longer owns run \(key), so it cannot dispatch it: \(error)")
        }
        return nil
    }

    fileprivate func answer() async throws -> [UInt8] {
        switch try await lend(nil) {
        case .answered(let answer):
            if let failure = answer.error { throw failure.error }
            return answer.value?.wrappedValue ?? []
        case .lost: try await reportDeath(epoch: 0)
        case .rests, .mismatch, .released, .releasedInOrder: break
        }
        throw WorkflowError(
            .unavailable,
            "no worker of queue '\(queue)' is available for \(run.type); start one with 'worker run --workflows'")
    }

    /// - Parameter execution: nil for a query, which records nothing.
    private func lend(_ execution: RunExecution?) async throws -> BodyEnd {
        while execution != nil, environment.context.featureLevel.agreed < FeatureLevel.release2 {
            try await environment.loop.sleep(for: .seconds(1))
        }
        return try await withThrowingDiscardingTaskGroup { group in
            defer { group.cancelAll() }
            group.addTask {
                try? await self.attend(execution)
                self.end.fulfill(.released)
            }
            if execution == nil {
                group.addTask {
                    try? await self.environment.loop.sleep(for: Self.queryPatience)
                    if !self.link.hasHadContact { self.end.fulfill(.released) }
                }
            }
            let end = try await end.wait()
            try Task.checkCancellation()
            return end
        }
    }

    /// Finds a worker, and serves it until it is silent.
    private func attend(_ execution: RunExecution?) async throws {
        var offer = TaskOffer(run.type.bodyTask, queue: queue)
        let deaths = execution == nil ? run.traps?.queries : run.traps?.deaths.filter { $0.place == run.lastPlace }
        if deaths?.count ?? 0 >= RunTraps.suspiciousDeaths { offer.needs.resources = [Self.trial: 1] }
        if run.semantics == .v2 { offer.needs.labels = [Self.semanticsLabel.name: Self.semanticsLabel.value] }
        if run.hasFingerprints { offer.needs.labels[Self.fingerprintsLabel.name] = Self.fingerprintsLabel.value }
        if execution == nil { offer.priority = TaskOffer.priorities.upperBound }
        let token = exchange.owned.makeToken(for: key.workflowID.text)
        exchange.links.withLock { $0[token.digest] = link }
        defer { close(token.digest, isTerminated: execution?.isTerminated == true) }
        let work = TaskWork(
            token: token.text, task: offer.task, input: Array("null".utf8), idempotencyKey: "", attempt: 1,
            needs: offer.needs, progress: nil)
        let waiter: OwnerTasks.Waiter? = execution == nil ? nil : (key.workflowID.text, nil)
        let given = try await exchange.owned.give(work, offer, for: waiter) { worker in
            guard let execution else { return }
            _ = try await execution.propose(.lendRun(execution.address, to: worker.name.cut(TaskOffer.nameBytesMax)))
        }
        defer { exchange.owned.leave(given.number) }
        async let _: Void = calls.answer(for: execution)
        try await link.untilSilent()
        environment.logger.log(.warning, "worker \(given.worker.name) was lost while it executed run \(key)")
        // Its last request for tasks may still wait, and would be given this body again.
        var lost = given.worker
        lost.slots = 0
        _ = try? await exchange.tasks(for: lost, wait: .zero)
        end.fulfill(link.hasHadContact ? .lost : .released)
    }

    private func close(_ digest: [UInt8], isTerminated: Bool) {
        let close: @Sendable () -> Void = { [links = exchange.links, link] in
            links.withLock { $0[digest] = nil }
            link.close()
        }
        guard isTerminated, link.hasHadContact else { return close() }
        // The link stays for a while, since a body may ask whether its run was terminated.
        link.send(.terminated)
        let loop = environment.loop
        loop.execute { _ = loop.schedule(at: loop.now.advanced(by: OwnerTasks.silenceMax), close) }
    }

    /// A run that meets with one lost worker after the other is paused, as it is where nodes are lost.
    private func reportDeath(epoch: UInt64) async throws {
        guard environment.context.featureLevel.agreed >= FeatureLevel.release2 else { return }
        let report = DeathReport(node: DeathReport.worker, suspects: [.init(sequence: run.sequence, epoch: epoch)])
        _ = try await environment.proposeUntilAnswered(.death(report), ownerEpoch: 0)
    }
}
