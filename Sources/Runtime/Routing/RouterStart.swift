import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

// Starts, from any node. By default a run with an ID of the user's begins at the ID's home, and a generated ID names the
// cluster that was chosen for it. Both cost one command. If the policy places a run away from its home, the ID is reserved at
// the home first. A start that finds its ID reserved goes to that cluster, and begins the run if nobody has. So two starts
// of one ID make one run, wherever either of them stops.

extension WorkflowRouter {
    /// How long a cluster that nobody answers for is waited for before another one is chosen.
    private static let clusterPatience: Duration = .seconds(3)

    /// - Parameter id: nil makes one.
    package func start(_ start: WorkflowStart, id: String?) async throws -> StartedRun {
        try await begin(start, id: id, wantsInfo: false).started
    }

    /// As `start`, with the info of the run if this start has created it.
    package func startWithInfo(_ start: WorkflowStart, id: String?) async throws -> StartWithInfo.Reply {
        var reply = try await begin(start, id: id, wantsInfo: true)
        if reply.info == nil { reply.info = await localInfo(of: reply.started) }
        return reply
    }

    private typealias Started = StartWithInfo.Reply

    private func begin(_ start: WorkflowStart, id: String?, wantsInfo: Bool) async throws -> Started {
        if start.headers != nil { try core.featureLevel.requireRelease4(for: "headers") }
        let deadline = core.loop.now.advanced(by: Self.clusterPatience)
        while true {
            do {
                guard start.hasOptions else { return try await route(start, id: id, wantsInfo: wantsInfo) }
                return try await withOptions(of: start, id: id) { try await route($0, id: id, wantsInfo: wantsInfo) }
            } catch let error as WorkflowError where error.code == .unknownWorkflow {
                guard core.loop.now < deadline, await isRegistered(start) else { throw error }
                try await core.loop.sleep(for: .milliseconds(20))
            }
        }
    }

    /// Whether a worker has registered a workflow. This node and the groups learn that a moment after the worker.
    private func isRegistered(_ start: WorkflowStart) async -> Bool {
        try? await core.hosted.group(ManagementState.group).barrier()
        guard let route = engines.context.route(of: start.type) else { return false }
        return route.versions.contains(start.version ?? route.currentVersion)
    }

    package func newestVersion(of type: String) -> UInt32? {
        engines.context.route(of: type)?.currentVersion ?? directory.newestVersion(of: type)
    }

    private func route(_ start: WorkflowStart, id: String?, wantsInfo: Bool) async throws -> Started {
        // A cluster is not to be chosen, or made, for what none would take.
        _ = try RunAttributes(checking: start.attributes)
        try directory.checkMembership()
        try await directory.untilHeard(on: core.loop, patience: Self.patience)
        // All attempts name the same run, so a later one recognises an earlier one whose reply was lost.
        let runID = newRunID()
        var id = id
        if directory.read({ $0.mode }) == .single {
            let request = StartRunRequest(start, id: id ?? runID.description, runID: runID)
            if let started = try await startAtHome(request, wantsInfo: wantsInfo) { return started }
            id = request.id
            if let queue = start.options?.queue { _ = try await group(ofQueue: queue) }
        }
        guard let newest = start.version ?? newestVersion(of: start.type) else {
            throw WorkflowError(
                .unknownWorkflow,
                "no node ever registered a workflow '\(start.type)'; check the name, or start a node or a worker that has it"
            )
        }
        guard try await hasNode(having: start.type, version: newest) else {
            let unknown = WorkflowError(
                .unknownWorkflow,
                "no node has version \(newest) of workflow '\(start.type)'; check the number, or start a node or a worker that has it"
            )
            guard let id, try await exists(id) else { throw unknown }
            // It may be what an earlier request has begun.
            var request = StartRunRequest(start, id: id, runID: runID)
            (request.start.version, request.placement) = (newest, .atHome)
            return Started(started: try await perform(request, on: id))
        }
        var placed = PlacedStart(
            start: start, newest: newest, wantsInfo: wantsInfo,
            search: Search(deadline: core.loop.now.advanced(by: Self.patience)))
        guard let id else { return try await startGenerated(&placed) }
        try WorkflowLimits.checkID(id)
        if goesHome(start, version: newest, id: id) {
            // Naming the version spares the home a read, by which it would look for an earlier run of the ID.
            var request = StartRunRequest(start, id: id, runID: runID)
            (request.start.version, request.placement) = (newest, .atHome)
            do {
                if let started = try await startAtHome(request, wantsInfo: wantsInfo) { return started }
            } catch let error as WorkflowError where error.code == .conflict || error.code == .unknownWorkflow {
                // The ID's run may have an older version, or a new home may not know its members' workflows yet.
                if error.hasAlreadyRun { throw error }
            }
        }
        placed.search.deadline = core.loop.now.advanced(by: Self.patience)
        return try await startReserved(&placed, id: id, runID: runID)
    }

    /// Whether the run is placed at the home of its ID.
    func goesHome(_ start: WorkflowStart, version: UInt32, id: String) -> Bool {
        start.options?.queue.map { directory.home(of: InternalID.queue($0)) == directory.home(of: id) }
            ?? directory.startsAtHome(start.type, version: version, id: id)
    }

    /// A run as this node's replica has it, which needs no word from the leader where its start has just made the run.
    /// - Returns: nil where the run is older than its start, or not known here.
    package func localInfo(of started: StartedRun) async -> WorkflowInfo? {
        let id = started.workflowID
        return try? await engines.runningEngine(of: directory.namedGroup(of: id) ?? directory.home(of: id))?.info(
            of: started)
    }

    private func attempt(_ request: StartRunRequest, in group: GroupID, wantsInfo: Bool) async throws -> RunAttempt<
        Started
    > {
        let outcome: RunAttempt<Started>
        if wantsInfo, core.featureLevel.agreed >= FeatureLevel.release3 {
            outcome = try await attempt(StartWithInfo(start: request), in: group)
        } else {
            outcome = try await attempt(request, in: group).map { Started(started: $0) }
        }
        // A placed start names a workflow that some node has. Only this cluster's members have not registered it yet.
        if request.newest != nil, case .failed(let error as WorkflowError) = outcome, error.code == .unknownWorkflow {
            return .refused(.unknownWorkflow, error.message)
        }
        return outcome
    }

    /// Whether a node of the fleet has a version. One that has just started may not have been heard of.
    private func hasNode(having type: String, version: UInt32) async throws -> Bool {
        let deadline = core.loop.now.advanced(by: Self.clusterPatience)
        while directory.nodes(having: type, version: version).isEmpty {
            try checkRunning()
            guard core.loop.now < deadline else { return false }
            try await core.loop.sleep(for: .milliseconds(50))
        }
        return true
    }

    private func exists(_ id: String) async throws -> Bool {
        do {
            _ = try await perform(LocateRun(id: id), on: id)
            return true
        } catch let error as WorkflowError where error.code == .notFound {
            return false
        }
    }

    /// What is to begin, and where it was tried.
    private struct PlacedStart {
        var start: WorkflowStart
        var newest: UInt32
        var wantsInfo: Bool
        var search: Search
        var refused: Set<ClusterID> = []
        /// The last choice was wrong.
        var isStale = false

        func request(
            _ id: String, _ runID: RunID, _ placement: StartRunRequest.Placement, admitBelow: Int
        ) -> StartRunRequest {
            var request = StartRunRequest(start, id: id, runID: runID)
            (request.newest, request.placement, request.admitBelow) = (newest, placement, UInt64(admitBelow))
            return request
        }
    }

    package func newRunID() -> RunID {
        RunID(milliseconds: core.loop.wallNow.nanoseconds / 1_000_000, random: (random(), random()))
    }

    // MARK: Ids of the fleet's own

    private func startGenerated(_ placed: inout PlacedStart) async throws -> Started {
        while true {
            let cluster = try await place(&placed)
            let runID = newRunID()
            let id = GeneratedID(group: cluster.group, runID: runID).text
            let request = placed.request(id, runID, .generated, admitBelow: cluster.limit)
            let givenUpAt = core.loop.now.advanced(by: Self.clusterPatience)
            var attempt = try await attempt(request, in: cluster.group, wantsInfo: placed.wantsInfo)
            while let reason = reasonToStay(attempt, cluster.group, until: givenUpAt) {
                try await pause(&placed.search, because: reason)
                attempt = try await self.attempt(request, in: cluster.group, wantsInfo: placed.wantsInfo)
            }
            switch attempt {
            case .value(let started): return started
            case .failed(let error): throw error
            case .elsewhere, .unknown, .refused, .notHere, .unknownOutcome:
                try await reject(cluster, &placed, because: Self.reason(attempt))
            }
        }
    }

    /// Why the same cluster is to be asked again.
    private func reasonToStay(
        _ attempt: RunAttempt<Started>, _ group: GroupID, until givenUpAt: MonotonicTime
    ) -> String? {
        switch attempt {
        // It may have begun there, so it is not begun elsewhere while that can be found out.
        case .unknownOutcome(let reason): directory.hasEnded(group) ? nil : reason
        // A new cluster is not there at once.
        case .notHere(let reason): core.loop.now < givenUpAt && !directory.hasEnded(group) ? reason : nil
        case .value, .failed, .elsewhere, .unknown, .refused: nil
        }
    }

    // MARK: Ids of the user's

    /// Takes the ID and begins the run in one command. Waits while the ID's slot is handed over.
    /// - Returns: nil if the start must go through a reservation, because the ID may belong to a run in another cluster,
    ///   or because the start's queue is not here.
    private func startAtHome(_ request: StartRunRequest, wantsInfo: Bool) async throws -> Started? {
        guard directory.namedGroup(of: request.id) == nil else { return nil }
        var search = Search(deadline: core.loop.now.advanced(by: Self.patience + request.patience))
        while true {
            let home = directory.home(of: request.id)
            // Another group would accept `alone` before it has received the slot's IDs, and begin a second run.
            guard request.placement == .atHome || home == GroupID.common else { return nil }
            switch try await attempt(request, in: home, wantsInfo: wantsInfo) {
            case .value(let started): return started
            case .failed(let error): throw error
            case .elsewhere, .refused(.moved, _), .refused(.full, _): return nil
            case .refused(_, let reason), .unknown(let reason), .notHere(let reason), .unknownOutcome(let reason):
                try await pause(&search, because: reason)
            }
        }
    }

    /// - Parameter first: the run to reserve the ID for, unless a cluster turns it down.
    private func startReserved(_ placed: inout PlacedStart, id: String, runID first: RunID) async throws -> Started {
        var replacing: TransferOperation.Reservation.Replaced?
        // As long as they are not turned down.
        var chosen: (cluster: Place, runID: RunID)?
        while true {
            let (cluster, runID): (Place, RunID)
            if let chosen {
                (cluster, runID) = chosen
            } else {
                (cluster, runID) = (try await place(&placed), replacing == nil ? first : newRunID())
                chosen = (cluster, runID)
            }
            let reserve = ReserveRun(
                id: id, runID: runID, group: cluster.group, replacing: replacing.map(ReserveRun.Replaced.init))
            let reserved = try await perform(reserve, on: id)
            let isMine = reserved.runID == reserve.runID
            var group = reserved.group
            let request = placed.request(
                id, reserved.runID, .reserved(epoch: reserved.slotEpoch), admitBelow: isMine ? cluster.limit : 0)
            var hops = 0
            attempts: while true {
                let attempt = try await attempt(request, in: group, wantsInfo: placed.wantsInfo)
                switch attempt {
                case .value(var reply):
                    // The run has the id of the reservation, whoever made that.
                    if !isMine { (reply.started.existed, reply.info) = (true, nil) }
                    return reply
                case .failed(let error): throw error
                case .elsewhere(let other, _):
                    hops += 1
                    group = other
                    guard hops < 3 else {
                        try await pause(&placed.search, because: "workflow '\(id)' is moving to \(other)")
                        break attempts
                    }
                case .refused(let code, let reason):
                    guard code == .full || code == .sealed || code == .notReserved || code == .unknownWorkflow else {
                        try await pause(&placed.search, because: reason)
                        break attempts
                    }
                    replacing = .init(runID: reserved.runID, group: group)
                    chosen = nil
                    try await reject(group, &placed, because: reason)
                    break attempts
                case .unknown, .notHere, .unknownOutcome:
                    let reason = Self.reason(attempt)
                    if directory.hasEnded(group) {
                        replacing = .init(runID: reserved.runID, group: group, isLost: true)
                        chosen = nil
                        break attempts
                    }
                    try await pause(&placed.search, because: reason)
                    break attempts
                }
            }
        }
    }

    // MARK: Clusters

    private struct Place {
        var id: ClusterID
        var group: GroupID
        var limit: Int
    }

    /// The cluster that has a queue, whatever the policy says.
    private func place(_ placed: inout PlacedStart, in queue: String) async throws -> Place {
        while true {
            var group = directory.home(of: InternalID.queue(queue))
            if placed.isStale {
                try await pause(&placed.search, because: "the cluster of queue '\(queue)' does not take the start")
                group = try await self.group(ofQueue: queue)
            }
            if let id = directory.read({ $0.clustersByGroup[group] }) { return Place(id: id, group: group, limit: 0) }
            placed.isStale = true
        }
    }

    /// A cluster with room; one that is made for it where there is none.
    private func place(_ placed: inout PlacedStart) async throws -> Place {
        if let queue = placed.start.options?.queue { return try await place(&placed, in: queue) }
        while true {
            try checkRunning()
            var request = Placement.Request(type: ByteText(placed.start.type), origin: core.node)
            request.capable = directory.nodes(having: placed.start.type, version: placed.newest)
            request.refused = placed.refused
            switch placements.choose(request, isFresh: placed.isStale) {
            case .cluster(let id):
                let view = directory.state
                guard let cluster = view.clusters[id] else {
                    placed.isStale = true
                    placed.refused.insert(id)
                    continue
                }
                placed.isStale = false
                return Place(id: id, group: cluster.group, limit: view.policy.maximumWorkflowsPerCluster)
            case .create(let founders, let pinnedType):
                do {
                    try await placements.creating { try await create(founders, pinnedType) }
                } catch let error as NodeError where error.code == .refused {
                    // The fleet has changed since.
                    try await pause(&placed.search, because: error.message)
                } catch let error as GroupError {
                    // The management group has no leader for now, or more to do than it takes.
                    try await pause(&placed.search, because: "cannot create a cluster: \(error.message)")
                }
                placed.isStale = true
            case .nowhere(let reason):
                // Nodes come, runs end.
                placed.isStale = true
                placed.refused = []
                try await pause(&placed.search, because: reason)
            }
        }
    }

    /// Returns when this node has heard of the new cluster.
    private func create(_ founders: [NodeID], _ pinnedType: ByteText?) async throws {
        let id = ClusterID(milliseconds: core.loop.wallNow.nanoseconds / 1_000_000, random: (random(), random()))
        var creation = ClusterCreation(cluster: id, founders: founders)
        creation.pinnedType = pinnedType
        try await core.manage([.createCluster(creation)])
        let deadline = core.loop.now.advanced(by: .seconds(5))
        while directory.read({ $0.clusters[id] }) == nil, core.loop.now < deadline {
            try await core.loop.sleep(for: .milliseconds(5))
        }
    }

    private func reject(_ place: Place, _ placed: inout PlacedStart, because reason: String) async throws {
        placed.refused.insert(place.id)
        placed.isStale = true
        guard core.loop.now < placed.search.deadline else { throw WorkflowError(.unavailable, reason) }
    }

    private func reject(_ group: GroupID, _ placed: inout PlacedStart, because reason: String) async throws {
        if let id = directory.read({ $0.clustersByGroup[group] }) { placed.refused.insert(id) }
        placed.isStale = true
        guard core.loop.now < placed.search.deadline else { throw WorkflowError(.unavailable, reason) }
    }

    private static func reason(_ attempt: RunAttempt<Started>) -> String {
        switch attempt {
        case .value: "it has begun"
        case .failed(let error): "\(error)"
        case .elsewhere(let group, _): "the run is in \(group)"
        case .unknown(let reason), .refused(_, let reason), .notHere(let reason), .unknownOutcome(let reason): reason
        }
    }
}
