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
    private let heardUntil: Lock<Int64>
    /// The function waits for these changes. Otherwise it would record a cancellation behind a message that came later.
    private let backlog: Lock<Int>

    init(_ run: Run, _ key: RunKey, _ environment: EngineEnvironment, owner: any OwnerProxy, backlog: Int) {
        heardUntil = Lock(run.lastPlace)
        let cancel = CancelRequest()
        if run.cancellation != nil { cancel.make() }
        execution = RunExecution(
            key: key, recorded: run, environment: environment, mode: .worker(owner), cancel: cancel)
        self.backlog = Lock(backlog)
        if backlog > 0 { execution.holdDeliveries() }
    }

    private var loop: any Loop { execution.environment.loop }

    /// On the loop.
    func hear(_ news: BodyNews) throws {
        switch news {
        case .recorded(let bytes):
            let known = try RecordedOutcome(decoding: bytes)
            heardUntil.withLock { $0 = max($0, known.place.time) }
            change { execution.didRecord(RecordKey(known.place.kind, known.place.key), known) }
        case .childEnded(let child, let excerpt):
            let run = try excerpt.run.run
            change { execution.didChange(run, child: child) }
        case .endRequested: cancel()
        // Only the owner knows the reason.
        case .drain: execution.drain(for: .pause)
        case .endDrain: execution.endDrain(for: .pause)
        case .ownerStops: execution.setOwnerIsStopping(true)
        case .terms(let terms): try resume(terms)
        case .answer, .terminated: break
        }
        let hasCaughtUp = backlog.withLock { count in
            guard count > 0 else { return false }
            if case .terms = news { count = 0 } else { count -= 1 }
            return count == 0
        }
        if hasCaughtUp { execution.releaseDeliveries() }
    }

    /// Continues under a new owner, whose terms have everything that was recorded meanwhile.
    private func resume(_ terms: BodyTerms) throws {
        let run = try terms.run.run.run
        // A rescued fleet may have lost records that the function has seen.
        guard heardUntil.withLock({ exchange(&$0, with: run.lastPlace) }) <= run.lastPlace,
            terms.tokenOffset ?? 0 == execution.environment.context.tokenOffset
        else {
            changeCount.withLock { $0 = -1 }
            return stop(.lost)
        }
        if run.type != execution.recorded.type { execution.drain() }
        if run.status == .paused { execution.drain(for: .pause) }
        if run.cancellation != nil { cancel() }
        changeCount.withLock { count in
            // The new owner counts from here. A function that was evicted before has missed its terms.
            count = execution.isOver ? -1 : 0
            guard count == 0 else { return }
            execution.touch()
            execution.didReplace(run)
            if terms.isDraining == false { execution.endDrain(for: .pause) }
            execution.setOwnerIsStopping(false)
        }
    }

    private func cancel() {
        change {
            execution.cancel.make()
            execution.didRequestCancellation()
        }
    }

    private func change(_ tell: () -> Void) {
        changeCount.withLock { count in
            guard !execution.isOver else { return }
            count += 1
            execution.touch()
            tell()
        }
    }

    /// Adds the number of changes that the function has got from the current owner. On the loop, where owners change.
    func counting(_ end: BodyEnd) -> BodyEnd {
        guard case .rests(let until, _, let isDisturbed) = end else { return end }
        return .rests(until: until, changes: changeCount.withLock { $0 }, isDisturbed: isDisturbed)
    }

    /// Keeps the function from starting anything for a time. On the loop.
    func hold(for time: Duration) {
        execution.holdDeliveries()
        _ = loop.schedule(at: loop.now.advanced(by: time)) { [execution] in execution.releaseDeliveries() }
    }

    func stop(_ reason: RunExecution.Stop) { _ = execution.halt(reason) }

    /// - Returns: what the owner has to hear; nil where the task was cancelled.
    func run(_ definition: WorkflowDefinition, restsAfter: Duration?, until release: Promise<Duration>) async
        -> BodyEnd?
    {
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
                guard let gracePeriod = try? await release.wait() else { return nil }
                execution.noteShutdown()
                execution.drain(within: gracePeriod)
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
        let grace = loop.now.advanced(
            by: release.value == nil ? execution.environment.limits.stepGracePeriod : .seconds(1))
        let timer = loop.promise(hasEnded, fulfilledAt: grace, with: ())
        defer { timer.cancel() }
        try? await hasEnded.wait()
        guard !Task.isCancelled else { return nil }
        if let until = rest {
            return .rests(
                until: until, changes: 0, isDisturbed: execution.wasEvictedPrematurely)
        }
        let unreadable = execution.unreadable.map {
            "its worker cannot read its record (\($0.message)); give workers the nodes' --payload-keys, then resume the run"
        }
        if let reason = execution.mismatch ?? unreadable {
            return .mismatch(reason: reason, isInOrder: execution.hasStoppedInOrder)
        }
        let level = execution.environment.context.featureLevel.agreed
        return execution.hasStoppedInOrder && level >= FeatureLevel.release4 ? .releasedInOrder : .released
    }

    private func untilRest(after pause: Duration) async -> Int64?? {
        while true {
            do { try await loop.sleep(for: pause / 2) } catch { return nil }
            // Runs that poll would keep their slots forever, also from the children that they wait for.
            let slice = max(.seconds(15), pause * 2)
            if let until = changeCount.withLock({ _ in execution.evict(after: pause, timeSlice: slice) }) {
                return .some(until)
            }
        }
    }
}
