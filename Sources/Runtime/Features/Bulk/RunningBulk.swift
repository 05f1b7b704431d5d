import FlotillaAPI
import FlotillaActors
import FlotillaIO
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Feature {
    /// Actions on all runs that match a filter.
    package static let bulk = Feature(
        workflows: [BulkWorkflow.workflow], routes: BulkRoutes.all, commands: BulkCommands.all,
        start: { context in
            let bulk = RunningBulk(router: context.router)
            context.router.engines.tools.add(bulk)
            let now = context.router.core.loop.wallNow.nanoseconds
            context.router.engines.context.pendingStops.unknownBefore.withLock { $0 = now }
            return bulk
        })
}

extension WorkflowRouter {
    package var bulk: any BulkCalls { RunningBulk(router: self) }
}

/// Starts and inspects bulk operations. Their workflow finds the router here.
struct RunningBulk: RunningFeature, BulkCalls {
    let router: WorkflowRouter

    var answers: [NodeAnswer] { [] }

    /// Lets a restarted node dispatch work once the open operations have had time to repeat their announcements.
    func run() async {
        let stops = router.engines.context.pendingStops
        defer { stops.unknownBefore.withLock { $0 = nil } }
        do { try await stops.hasOlderRun.wait() } catch { return }
        let open = WorkflowFilter(statuses: [.running, .parked], type: BulkWorkflow.typeName)
        if let page = try? await router.list(open, after: nil, limit: 100), !page.isPartial, page.next == nil,
            !page.runs.contains(where: {
                ["cancel", "terminate", "pause"].contains($0.attributes["bulk.action"] ?? "")
            })
        {
            return
        }
        do { try await router.core.loop.sleep(for: PendingStops.lifetime) } catch { return }
    }

    private func order(for request: BulkRequest) async throws -> BulkOrder {
        let order = try request.order(at: router.core.loop.wallNow.nanoseconds)
        // The level is known once the node has heard of the fleet.
        _ = try await router.workflowGroups()
        let needsRelease4 =
            request.acceptsDifferences || request.target != nil || order.filter.needsRelease4
        let level = needsRelease4 ? FeatureLevel.release4 : FeatureLevel.release3
        guard router.core.featureLevel.agreed >= level else {
            throw WorkflowError(.unavailable, "this bulk operation works once all nodes are upgraded")
        }
        return order
    }

    func count(_ request: BulkRequest) async throws -> WorkflowCount {
        let order = try await order(for: request)
        let all = try await router.count(order.filter)
        guard let ids = request.workflowIDs else { return all }
        guard router.core.featureLevel.agreed >= FeatureLevel.release4 else {
            return try await countByListing(ids, order.filter, from: WorkflowCount(asOf: all.asOf))
        }
        var (count, timeouts) = (WorkflowCount(asOf: all.asOf), order)
        timeouts.filter.attributes[QueueAttribute.timedOut.text] = QueueAttribute.yes.text
        for id in ids {
            do {
                guard try await router.perform(CheckSelection(id: id, order: order), on: id) else { continue }
                let info = try await router.perform(DescribeRun(id: id, isBrief: true), on: id).info
                count.byStatus[info.status, default: 0] += 1
                if info.isQueued { count.queued += 1 }
                if all.timedOut > 0, try await router.perform(CheckSelection(id: id, order: timeouts), on: id) {
                    count.timedOut += 1
                }
            } catch let error as WorkflowError where error.code == .notFound {
                continue
            }
        }
        return count
    }

    /// Older nodes cannot check whether one run matches a filter.
    private func countByListing(_ ids: [String], _ filter: WorkflowFilter, from empty: WorkflowCount) async throws
        -> WorkflowCount
    {
        var (count, left, cursor) = (empty, Set(ids.map { Array($0.utf8) }), String?.none)
        repeat {
            let page = try await router.list(filter, after: cursor, limit: BulkRequest.idsMax)
            for run in page.runs where left.remove(Array(run.workflowID.utf8)) != nil {
                count.byStatus[run.status, default: 0] += 1
                if run.isQueued { count.queued += 1 }
            }
            count.unavailable = Set(count.unavailable + page.unavailable).sorted()
            cursor = page.next
        } while cursor != nil && !left.isEmpty
        return count
    }

    func start(_ request: BulkRequest, id: String?) async throws -> (operation: BulkOperation, isNew: Bool) {
        if let problem = request.startProblem { throw WorkflowError(.invalidInput, problem) }
        let id = id ?? router.newRunID().description
        guard (1...200).contains(id.utf8.count), id.first != ".",
            id.allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "-_.".contains($0)) })
        else {
            throw WorkflowError(
                .invalidName,
                "an operation's ID must have 1 to 200 letters, digits, '-', '_' and '.', and not begin with '.'")
        }
        let (order, ids) = (try await order(for: request), request.workflowIDs)
        if let target = request.target { try await router.checkKnown(target, type: order.filter.type) }
        let total = if let ids { ids.count } else { try await router.count(order.filter).total }
        let principal = CommandPrincipal.current
        var attributes = [
            "bulk.action": request.action.rawValue, "bulk.subject": request.subject.rawValue,
            "bulk.selection": Self.shortened(request.selectionText), "bulk.total": "\(total)",
            "bulk.request": request.fingerprint,
        ]
        attributes["bulk.version"] = request.target?.version.map { "\($0)" }
        attributes["bulk.build"] = request.target?.build.map(Self.shortened)
        if !principal.isEmpty { attributes["bulk.principal"] = Self.shortened(principal) }
        var state = BulkState(order: order, ids: ids, rate: request.rate, principal: principal)
        if router.core.featureLevel.agreed >= FeatureLevel.release4 {
            if order.endsRuns {
                state.childDelay = .seconds(300 + min(3 * total / max(1, min(500, request.rate)), 86_400))
                let all = try await router.count(WorkflowFilter())
                if all.queued > 0 || !all.unavailable.isEmpty { state.delaysDescendants = true }
            }
            await arrangeForQueues(&state)
            if order.action == .cancel { state.announces = true }
        }
        var isNew = false
        do {
            isNew = try await !router.start(
                BulkWorkflow.workflow, id: InternalID.bulkPrefix + id, input: state, attributes: attributes
            ).started.existed
        } catch let error as WorkflowError where error.code == .conflict && !error.hasAlreadyRun {
            // The input has resolved times and progress, so it differs for the same request.
        }
        let run = try await naming(id) { try await router.perform(DescribeRun(id: $0), on: $0) }
        guard run.info.attributes["bulk.request"] == attributes["bulk.request"] else {
            throw WorkflowError(.conflict, "bulk operation '\(id)' already exists and does something else")
        }
        return (BulkOperation(run), isNew)
    }

    /// Orders the work so that it starts no run that it is about to end, and none ahead of its turn.
    private func arrangeForQueues(_ state: inout BulkState) async {
        let order = state.order
        guard order.endsRuns || order.requeuesRuns else { return }
        guard let ids = state.ids else {
            if order.endsRuns, order.filter.attributes[QueueAttribute.queued.text] == nil { state.takesQueued = true }
            return
        }
        let runs = await concurrently(ids) {
            try? await router.perform(DescribeRun(id: $0, isBrief: true), on: $0).info
        }
        let selected = Set(order.endsRuns ? ids : [])
        func followsParent(_ run: WorkflowInfo) -> Bool { run.parent.map(selected.contains) == true }
        let children = runs.compactMap(\.self).filter(followsParent).sorted { $0.startedAt < $1.startedAt }
        guard runs.contains(where: { $0?.queue != nil }) || !children.isEmpty else { return }
        let unknown = zip(ids, runs).filter { $1 == nil }.map(\.0)
        let known = runs.compactMap(\.self).filter { !followsParent($0) }.inQueueOrder().map(\.workflowID)
        let delayed = children.filter(\.isQueued).map(\.workflowID)
        // A run that could not be read may be queued.
        state.ids = order.endsRuns ? delayed + unknown + known + children.map(\.workflowID) : known + unknown
        if !delayed.isEmpty { state.delayedIDs = delayed.count }
        state.isSerial = true
    }

    func operation(_ id: String, wait: Duration?) async throws -> BulkOperation {
        try await naming(id) { id in
            if wait != .zero { _ = try await router.outcome(of: id, timeout: wait) }
            return BulkOperation(try await router.perform(DescribeRun(id: id), on: id))
        }
    }

    func operations(after: String?, limit: Int) async throws -> BulkPage {
        _ = try await router.workflowGroups()
        guard router.core.featureLevel.agreed >= FeatureLevel.release3 else {
            return BulkPage(operations: [], unavailable: [])
        }
        let filter = WorkflowFilter(
            statuses: WorkflowStatus.allCases.filter { $0 != .continued }, type: BulkWorkflow.typeName)
        let page = try await router.list(filter, order: .newest, after: after, limit: limit)
        return BulkPage(operations: page.runs.map(BulkOperation.init), next: page.next, unavailable: page.unavailable)
    }

    func control(_ id: String, _ action: WorkflowAction) async throws -> BulkOperation {
        try await naming(id) { id in
            let info = try await router.perform(ControlRun(id: id, action: action, reason: ""), on: id)
            // A paused run would hear of its cancellation only when somebody resumes it.
            guard action == .cancel, info.status == .paused else { return BulkOperation(info) }
            return BulkOperation(try await router.perform(ControlRun(id: id, action: .terminate, reason: ""), on: id))
        }
    }

    private func naming<Result>(_ id: String, _ body: (String) async throws -> Result) async throws -> Result {
        do {
            return try await body(InternalID.bulkPrefix + id)
        } catch let error as WorkflowError where error.code == .notFound {
            throw WorkflowError(.notFound, "there is no bulk operation '\(id)'; GET /v1/bulk-operations lists them")
        }
    }

    private static func shortened(_ text: String) -> String {
        guard text.utf8.count > WorkflowLimits.attributeValueBytesMax else { return text }
        // A cut scalar is replaced by three bytes.
        return String(decoding: text.utf8.prefix(WorkflowLimits.attributeValueBytesMax - 6), as: UTF8.self) + "..."
    }
}

extension BulkRequest {
    /// Tells a repeated start from a different request with the same ID.
    fileprivate var fingerprint: String {
        var hash = StableHash()
        let json = signal?.value ?? []
        let value = String(decoding: (try? JSONCoding.canonical(json)) ?? json, as: UTF8.self)
        for part in [action.rawValue, subject.rawValue, selectionText, signal?.name ?? "", value] + (ids ?? []) {
            hash.add(part)
            hash.add(UInt8(0))
        }
        if acceptsDifferences { hash.add("accept") }
        if let target { hash.add("move \(target.version ?? 0) \(target.build ?? "")") }
        return String(hash.value, radix: 16)
    }
}
