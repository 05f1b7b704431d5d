import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// One life of a body on a worker: it is told what a node's engine would tell it, and put to rest as it would be there.
struct BorrowedBody: Sendable {
    private let execution: RunExecution
    /// How many changes of the run the body has heard of; held while it hears of one, or is put to rest.
    private let changeCount = Lock(0)

    init(_ run: Run, _ key: RunKey, _ environment: EngineEnvironment, owner: any OwnerProxy) {
        let cancel = CancelRequest()
        if run.cancellation != nil { cancel.make() }
        execution = RunExecution(
            key: key, recorded: run, environment: environment, mode: .worker(owner), cancel: cancel)
    }

    private var loop: any Loop { execution.environment.loop }

    func hear(_ news: BodyNews) throws {
        switch news {
        case .recorded(let bytes):
            let known = try RecordedOutcome(decoding: bytes)
            change { execution.didRecord(RecordKey(known.place.kind, known.place.key), known) }
        case .childEnded(let child, let excerpt):
            let run = try excerpt.run.run
            change { execution.didChange(run, child: child) }
        case .endRequested:
            change {
                execution.cancel.make()
                execution.didRequestCancellation()
            }
        case .drain: execution.drain()
        case .terms, .answer, .terminated: break
        }
    }

    private func change(_ tell: @escaping @Sendable () -> Void) {
        loop.execute {
            changeCount.withLock { count in
                guard !execution.isOver else { return }
                count += 1
                execution.touch()
                tell()
            }
        }
    }

    func stop(_ reason: RunExecution.Stop) { _ = execution.halt(reason) }

    /// - Returns: what the owner has to hear; nil where the task was cancelled.
    func run(_ definition: WorkflowDefinition, restsAfter: Duration?, until release: Promise<Void>) async -> BodyEnd? {
        let hasEnded = Promise<Void>()
        // No child, as on a node: a body that ignores cancellation would keep its place for ever.
        let body = execution.start {
            await execution.runFunction(definition)
            execution.endFunction()
            execution.stop.fulfill(.ended)
            hasEnded.fulfill(())
        }
        let rest = await withTaskGroup(of: Int64??.self) { group in
            group.addTask { (try? await execution.stop.wait()).flatMap { _ in Int64??.none } }
            group.addTask {
                guard (try? await release.wait()) != nil else { return nil }
                execution.noteShutdown()
                execution.drain()
                // The first task ends the group when the steps have finished.
                try? await Promise<Void>().wait()
                return nil
            }
            if let restsAfter { group.addTask { await untilRest(after: restsAfter) } }
            var rest: Int64??
            for await found in group {
                group.cancelAll()
                if found != nil { rest = found }
            }
            return rest
        }
        execution.end(isTerminated: false)
        body.cancel()
        let grace = loop.now.advanced(by: execution.environment.limits.stepGracePeriod)
        let timer = loop.promise(hasEnded, fulfilledAt: grace, with: ())
        defer { timer.cancel() }
        try? await hasEnded.wait()
        guard !Task.isCancelled else { return nil }
        if let until = rest {
            return .rests(
                until: until, changes: changeCount.withLock { $0 }, isDisturbed: execution.wasEvictedPrematurely)
        }
        let unreadable = execution.unreadable.map {
            "its worker cannot read its record (\($0.message)); give workers the nodes' --payload-keys, then resume the run"
        }
        if let reason = execution.mismatch ?? unreadable { return .mismatch(reason: reason) }
        let level = execution.environment.context.featureLevel.agreed
        return execution.hasStoppedInOrder && level >= FeatureLevel.release4 ? .releasedInOrder : .released
    }

    private func untilRest(after pause: Duration) async -> Int64?? {
        while true {
            do { try await loop.sleep(for: pause / 2) } catch { return nil }
            if let until = changeCount.withLock({ _ in execution.evict(after: pause) }) { return .some(until) }
        }
    }
}
