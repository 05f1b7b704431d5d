import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// A bulk operation is a workflow that every node has. It lists a batch of runs, changes them, and waits for its rate.
///
/// A list can miss a run that moves between clusters. So the operation ends only after a pass over all matches during
/// which no run has moved and every cluster has responded. A further pass changes no run twice (`BulkOrder.verdict`).
enum BulkWorkflow {
    static let typeName = "$bulk"
    static let failuresKey = "failures"
    private static let batchesPerExecution = 20

    static let workflow = Workflow<BulkState, BulkState.Counts>(typeName, version: 1) { state, context in
        var runner = BulkRunner(state: state, context: context)
        try await runner.begin()
        for _ in 0..<batchesPerExecution {
            guard try await runner.runBatch() else { return runner.state.counts }
        }
        try await context.continueAsNew(runner.state)
    }
}

/// The input of each execution of a bulk operation.
struct BulkState: Codable, Sendable {
    struct Counts: Codable, Sendable {
        var done = 0
        var skipped = 0
        var failed = 0
        var failures: [BulkOperation.Failure] = []
    }

    var order: BulkOrder
    /// What is left of a selection; nil if the filter alone selects.
    var ids: [String]?
    var rate: Int
    var principal: String
    var counts = Counts()
    var pass = 1
    /// Nil at the start of a pass.
    var cursor: String?
    /// `WorkflowRouter.departures` at the start of the pass.
    var departures: String?
    /// Whether the pass is still at the queued runs. Nil if they need not come first, and below `FeatureLevel.release4`.
    var takesQueued: Bool?
    /// The clusters whose queued runs the pass has missed. It ends no run that holds a slot of their queues.
    var missed: [String]?
    /// Whether `ids` must be changed one at a time.
    var isSerial: Bool?
    /// Whether a cancellation has yet to be announced to the children that it selects.
    var announces: Bool?
    /// Whether the pass has yet to delay the queued descendants of its runs. Nil if no run was queued.
    var delaysDescendants: Bool?
    /// How long a queued child waits for the end of its selected parent. Set from `FeatureLevel.release4` on.
    var childDelay: Duration?
    /// How many of the first `ids` are such children. They occur again after their parents.
    var delayedIDs: Int?
}

extension [WorkflowInfo] {
    /// Queued runs first, and then by priority and age.
    func inQueueOrder() -> [WorkflowInfo] {
        func rank(_ run: WorkflowInfo) -> (Int, Int, Int64) {
            (run.isQueued ? 0 : 1, -(run.queue?.priority ?? 0), run.startedAt)
        }
        return sorted { rank($0) < rank($1) }
    }
}

private struct BulkRunner {
    private struct Target: Codable, Sendable {
        var id: String
        var runID: RunID?
        /// Set for the retry of a child that has timed out.
        var parent: String?
        /// Set for the retry of any child, from `FeatureLevel.release4` on.
        var checksAncestors: Bool?
        /// Set for a child that is to be ended. That end would make its parent take a fallback, so the parent comes first.
        var follows: String?
        /// Whether it is only delayed for now, unless `follows` names a parent that is not selected.
        var isEarly: Bool?
        /// Set for a durable object that a filter would end without naming it.
        var isObject: Bool?
    }

    private struct Batch: Codable, Sendable {
        var targets: [Target]
        var next: String?
        var isPartial = false
        var unavailable: [String]?
        var listedAt: Int64
        /// The fencing token of the owner that listed it.
        var token: UInt64
        /// Whether its runs must be changed one at a time.
        var isSerial: Bool?
    }

    private enum Outcome: Sendable {
        case reply(ActOnRun.Reply)
        case refused(BulkOperation.Failure)
        case delayed
    }

    private static let batchMax = 200
    /// So many runs are changed at the same time.
    private static let breadth = 50
    private static let failuresMax = 20
    /// An outage delays an operation, and never fails it.
    private static let policy: RetryPolicy = {
        var policy = RetryPolicy(attempts: nil)
        policy.delayMax = .seconds(10)
        return policy
    }()

    var state: BulkState
    let context: WorkflowContext

    private var router: WorkflowRouter {
        get throws {
            guard let bulk = context.execution.environment.context.tools.get(RunningBulk.self) else {
                throw WorkflowError(.unavailable, "this node cannot reach other workflows yet")
            }
            return bulk.router
        }
    }

    mutating func begin() async throws {
        guard context.executionNumber == 1 else {
            if !state.counts.failures.isEmpty {
                try await context.checkpoint(BulkWorkflow.failuresKey, state.counts.failures)
            }
            return
        }
        // By the group's clock, which also stamps the runs. Recorded starts never go back in it.
        let began = context.execution.recorded.startedAt
        state.order.filter.createdBefore = min(began, state.order.filter.createdBefore ?? .max)
        state.order.sender = RunMessages.Sender.singlePrefix + context.runID.description
        try await context.setAttributes(["bulk.began": "\(began)"])
        guard state.ids == nil else { return }
        state.departures = try await context.step("begin", retry: Self.policy) { [self] _ in
            try? await router.departures()
        }
    }

    /// - Returns: whether there is more to do.
    mutating func runBatch() async throws -> Bool {
        if state.delaysDescendants == true, let delay = state.childDelay {
            state.cursor = try await context.step("delay", retry: Self.policy) { [self] _ in
                try await delayDescendants(by: delay)
            }
            if state.cursor == nil { state.delaysDescendants = false }
            return true
        }
        if state.announces == true {
            state.cursor = try await context.step("announce", retry: Self.policy) { [self] _ in try await announce() }
            if state.cursor == nil { state.announces = nil }
            return true
        }
        let batch = try await context.step("list", retry: Self.policy) { [self] in try await list($0) }
        if !batch.targets.isEmpty {
            let known = state.counts.failures
            state.counts = try await context.step("act", retry: Self.policy) { [self] in try await act(on: batch, $0) }
            try await context.setAttributes([
                "bulk.done": "\(state.counts.done)", "bulk.skipped": "\(state.counts.skipped)",
                "bulk.failed": "\(state.counts.failed)",
            ])
            if state.counts.failures != known {
                try await context.checkpoint(BulkWorkflow.failuresKey, state.counts.failures)
            }
        }
        if state.ids != nil {
            state.ids?.removeFirst(batch.targets.count)
            state.delayedIDs? -= batch.targets.count
            if state.ids == [] { return false }
        } else {
            state.cursor = batch.next
            // The children of this batch were left for another pass.
            if batch.isPartial, state.childDelay != nil { state.departures = nil }
            if batch.next == nil, state.takesQueued == true {
                (state.takesQueued, state.missed) = (false, batch.unavailable)
            } else if batch.next == nil, try await endPass(isPartial: batch.isPartial || state.missed != nil) {
                return false
            }
        }
        let pause = Int64(batch.targets.count) * 1_000_000_000 / Int64(state.rate)
        try await context.sleep(until: WallTime(nanoseconds: batch.listedAt + pause), name: "rate")
        return true
    }

    /// - Returns: the cursor of the next page.
    private func delayDescendants(by delay: Duration) async throws -> String? {
        let router = try router
        await router.announceStop(state.order, ids: state.ids)
        var (ids, next) = (state.ids ?? [], String?.none)
        if state.ids == nil {
            let page = try await router.list(state.order.filter, after: state.cursor, limit: BulkRequest.idsMax)
            (ids, next) = (
                page.runs.filter { !$0.isQueued && !state.order.sparesObject(ofType: $0.type) }.map(\.workflowID),
                page.next
            )
        }
        let missed = try await router.delayDescendants(of: ids, state.order, by: delay)
        if missed > 0 { context.logger.warning("could not reach \(missed) runs, so queued children may start") }
        return next
    }

    /// No order of cancellations is safe by itself: a parent's end terminates its children, and a child's end can make its
    /// parent fail or take a fallback.
    /// - Returns: the cursor of the next page.
    private func announce() async throws -> String? {
        let (router, order) = (try router, state.order)
        await router.announceStop(order, ids: state.ids)
        var (ids, next) = (state.ids ?? [], String?.none)
        func warn(of runs: String) {
            context.logger.warning(
                "could not announce the cancellation to \(runs); a parent's end may terminate them without cleanup")
        }
        if state.ids == nil {
            let page = try await router.list(order.filter, after: state.cursor, limit: BulkRequest.idsMax)
            ids = page.runs.filter { $0.parent.map { !InternalID.isInternal($0) } == true }.map(\.workflowID)
            next = page.next
            if page.isPartial { warn(of: "the children in clusters that do not respond") }
        }
        for start in stride(from: 0, to: ids.count, by: Self.batchMax) {
            // A cluster that is down must not keep the others' runs from being cancelled.
            let missed = await concurrently(ids[start...].prefix(Self.batchMax)) { id -> String? in
                do {
                    _ = try await router.perform(AnnounceCancellation(id: id, order: order), on: id)
                    return nil
                } catch {
                    return (error as? WorkflowError)?.code == .notFound ? nil : "'\(id)' (\(error))"
                }
            }.compactMap { $0 }
            try Task.checkCancellation()
            if let first = missed.first { warn(of: "\(missed.count) runs, such as \(first)") }
        }
        try Task.checkCancellation()
        return next
    }

    /// Waits until no run is moving and all clusters respond.
    /// - Returns: whether the pass has seen every match.
    private mutating func endPass(isPartial: Bool) async throws -> Bool {
        let departures = try await context.step("settle", retry: Self.policy) { [self] _ in
            try await router.departures()
        }
        if departures == state.departures, !isPartial { return true }
        state.departures = departures
        state.takesQueued? = true
        state.delaysDescendants? = true
        state.pass += 1
        // Runs that refused still match, so the next pass counts them again.
        (state.counts.failed, state.counts.failures) = (0, [])
        try await context.setAttributes(["bulk.failed": "0"])
        try await context.checkpoint(BulkWorkflow.failuresKey, state.counts.failures)
        try await context.sleep(for: .seconds(1), name: "pass")
        return false
    }

    private func list(_ step: StepContext) async throws -> Batch {
        let router = try router
        let size = min(Self.batchMax, state.rate)
        var batch = Batch(targets: [], listedAt: router.core.loop.wallNow.nanoseconds, token: step.fencingToken)
        await router.announceStop(state.order, ids: state.ids)
        if let ids = state.ids {
            batch.targets = ids.prefix(size).enumerated().map {
                Target(id: $1, isEarly: $0 < state.delayedIDs ?? 0 ? true : nil)
            }
        } else {
            var filter = state.order.filter
            filter.unlessChanged = state.order.change
            if state.takesQueued == true { filter.attributes[QueueAttribute.queued.text] = QueueAttribute.yes.text }
            var page = try await router.list(filter, after: state.cursor, limit: size)
            if state.order.requeuesRuns, page.runs.contains(where: { $0.queue != nil }) {
                (page.runs, batch.isSerial) = (page.runs.inQueueOrder(), true)
            }
            page.runs.removeAll { run in
                guard let missed = state.missed, let queue = run.queue?.name, !run.isQueued else { return false }
                let home = router.directory.home(of: InternalID.queue(queue))
                return missed.contains(router.directory.name(of: home))
            }
            if page.isPartial { batch.unavailable = page.unavailable }
            // Another pass follows in each of these cases.
            let mayMissParents = state.takesQueued == true || state.missed != nil || page.isPartial
            let checksAncestors = isRetry && router.core.featureLevel.agreed >= FeatureLevel.release4
            batch.targets = page.runs.filter { !isOwn($0.workflowID) }.map {
                let follows = state.childDelay != nil && $0.parent.map { !InternalID.isInternal($0) } == true
                return Target(
                    id: $0.workflowID, runID: $0.runID, parent: retriesTimeout(of: $0) ? $0.parent : nil,
                    checksAncestors: checksAncestors && $0.parent != nil ? true : nil,
                    follows: follows ? $0.parent : nil,
                    isEarly: follows && mayMissParents ? true : nil,
                    isObject: state.order.sparesObject(ofType: $0.type) ? true : nil)
            }
            (batch.next, batch.isPartial) = (page.next, page.isPartial)
        }
        return batch
    }

    private var isRetry: Bool { state.order.target == nil && state.order.action == .retry }

    private func retriesTimeout(of run: WorkflowInfo) -> Bool {
        let order = state.order
        let selectsTimeouts = order.filter.attributes[QueueAttribute.timedOut.text] == QueueAttribute.yes.text
        return isRetry && (selectsTimeouts || run.status != .failed)
    }

    private func isOwn(_ id: String) -> Bool { ExecutionID.run(of: id) ?? id == context.workflowID }

    private func act(on batch: Batch, _ step: StepContext) async throws -> BulkState.Counts {
        // After a failure or a failover, what is found done is most likely this batch's own work.
        let isRepetition = step.attempt > 1 || step.fencingToken != batch.token
        var counts = state.counts
        let breadth = batch.isSerial ?? state.isSerial == true ? 1 : Self.breadth
        var left = batch.targets
        while !left.isEmpty {
            try await router.announceStop(state.order, ids: state.ids)
            let ids = Set(left.map(\.id))
            let ready = left.indices.filter { (left[$0].follows ?? left[$0].parent).map(ids.contains) != true }
            // IDs that were reused can form a cycle.
            let places = ready.isEmpty ? [0] : ready.prefix(breadth)
            let targets = places.map { left[$0] }[...]
            for place in places.reversed() { left.remove(at: place) }
            for (target, outcome) in zip(targets, try await outcomes(of: targets)) {
                switch outcome {
                case .reply(.changed): counts.done += 1
                // A selection was not listed, so its runs may never have needed the action.
                case .reply(.alreadyDone) where isRepetition && target.runID != nil && state.pass == 1: counts.done += 1
                case .reply: if state.pass == 1 { counts.skipped += 1 }
                case .delayed: break
                case .refused(let failure):
                    counts.failed += 1
                    if counts.failures.count < Self.failuresMax { counts.failures.append(failure) }
                }
            }
        }
        return counts
    }

    private func outcomes(of targets: ArraySlice<Target>) async throws -> [Outcome] {
        let router = try router
        return try await CommandPrincipal.$current.withValue(state.principal) {
            try await withThrowingTaskGroup(of: Keyed<Int, Outcome>.self) { group in
                for (index, target) in targets.enumerated() {
                    group.addTask { Keyed(index, try await outcome(of: target, router)) }
                }
                var outcomes: [Keyed<Int, Outcome>] = []
                for try await outcome in group { outcomes.append(outcome) }
                return outcomes.sorted { $0.key < $1.key }.map(\.value)
            }
        }
    }

    /// - Returns: whether the run is left for after its parent.
    private func delay(_ target: Target, _ router: WorkflowRouter) async throws -> Bool {
        do {
            if let parent = target.follows,
                try await !router.perform(CheckSelection(id: parent, order: state.order), on: parent)
            {
                return false
            }
        } catch let error as WorkflowError {
            // A parent that cannot be reached may be selected.
            if error.code == .notFound { return false }
        }
        _ = try await router.perform(
            CheckSelection(id: target.id, order: state.order, delay: state.childDelay), on: target.id)
        return true
    }

    /// - Returns: nil unless the run is, or may be, the cleanup of an ancestor.
    private func spareCleanup(_ target: Target, _ router: WorkflowRouter) async throws -> Outcome? {
        guard state.order.action == .cancel, target.follows != nil else { return nil }
        do {
            guard let ancestor = try await router.cleaningAncestor(of: target.id) else { return nil }
            // The pass over all runs counts it.
            if target.isEarly == true { return .delayed }
            let message = "'\(ancestor)' shields it, or cleans up with it; to cancel it all the same, give its ID"
            return .refused(BulkOperation.Failure(id: target.id, message: message))
        } catch is WorkflowError where target.isEarly == true {
            // A later pass decides, so a cluster that is down does not hold up the other runs.
            _ = try await router.perform(
                CheckSelection(id: target.id, order: state.order, delay: state.childDelay), on: target.id)
            return .delayed
        }
    }

    /// The retry of a parent reaches its children through its outbox.
    private func isReopened(_ target: Target, by parent: String, _ router: WorkflowRouter) async throws -> Bool {
        let check = CheckSelection(id: target.id, order: state.order)
        if try await !router.perform(check, on: target.id) { return true }
        _ = try await router.awaitDeliveries(from: parent)
        return try await !router.perform(check, on: target.id)
    }

    private func outcome(of target: Target, _ router: WorkflowRouter) async throws -> Outcome {
        guard !isOwn(target.id) else { return .reply(.notSelected) }
        if target.isObject == true {
            let message = "it is a durable object, and would lose its state; to end it, select it by type or ID"
            return .refused(BulkOperation.Failure(id: target.id, message: message))
        }
        func warn(of ancestor: String) throws {
            guard state.order.filter.type != nil || state.order.filter.parent != nil else {
                throw WorkflowError(
                    .rejected,
                    "'\(ancestor)' has continued without it; to retry it all the same, select it by type, parent or ID")
            }
            context.logger.warning("retrying '\(target.id)', although '\(ancestor)' has continued without it")
        }
        do {
            if let parent = target.parent, !InternalID.isInternal(parent) {
                if target.checksAncestors == true, try await isReopened(target, by: parent, router) {
                    return .reply(.alreadyDone)
                }
                let message =
                    "its parent '\(parent)' may have handled the timeout; retry the parent, or this run by its ID"
                return .refused(BulkOperation.Failure(id: target.id, message: message))
            }
            if target.checksAncestors == true,
                let ancestor = try await router.compensatedAncestor(of: target.id, ifHandled: warn)
            {
                let message = "'\(ancestor)' has compensated for it; fork that run, or retry this one by its ID"
                return .refused(BulkOperation.Failure(id: target.id, message: message))
            }
            if state.order.action == .retry, state.order.target == nil, state.ids == nil,
                let later = try await router.supersedingRun(of: target.id, state.order)
            {
                let message = "it is debounced, and '\(later)' has a later input; retry it by its ID if that is safe"
                return .refused(BulkOperation.Failure(id: target.id, message: message))
            }
            if let outcome = try await spareCleanup(target, router) { return outcome }
            if target.isEarly == true, try await delay(target, router) { return .delayed }
            let request = ActOnRun(id: target.id, runID: target.runID, order: state.order)
            return .reply(try await router.perform(request, on: target.id))
        } catch let error as WorkflowError {
            switch error.code {
            case .notFound: return .reply(state.order.action == .prune ? .alreadyDone : .notSelected)
            // It has ended since it was checked.
            case .wrongState where ![.retry, .prune].contains(state.order.action): return .reply(.notSelected)
            case .unavailable, .timedOut, .stopped, .overloaded, .diskFull: throw error
            default: return .refused(BulkOperation.Failure(id: target.id, message: error.message))
            }
        }
    }
}

extension WorkflowRouter {
    /// A text that changes whenever a run moves between clusters.
    /// - Throws: `WorkflowError` with `unavailable` while a run is moving, or a cluster does not respond.
    func departures() async throws -> String {
        let replies = await inPortions(try await workflowGroups()) {
            try? await self.perform(CountDepartures(), in: $0)
        }
        try Task.checkCancellation()
        return try replies.map { group, reply in
            guard let reply else { throw WorkflowError.incomplete(without: [directory.name(of: group)]) }
            guard !reply.isMoving else {
                throw WorkflowError(.unavailable, "runs are moving out of cluster \(directory.name(of: group))")
            }
            return "\(group.rawValue).\(reply.count)"
        }.joined(separator: "-")
    }
}
