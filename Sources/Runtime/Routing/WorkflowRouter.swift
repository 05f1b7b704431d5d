package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues
package import FlotillaWorkflows

/// Finds the group that has a run, and somebody in it who answers: this node where it is a member, else another one.
///
/// What the management state says is where to ask first. Who answers knows better: the home of the id, and the group of
/// the run.
package struct WorkflowRouter: Sendable {
    package let core: NodeCore
    package let engines: EngineTable
    package let directory: FleetDirectory
    package let placements: PlacementView
    package let random: @Sendable () -> UInt64

    /// For how long a run is looked for, and members of its group are asked, before a request fails as `unavailable`.
    package static let patience: Duration = .seconds(20)
    /// So often a run may be where its address says and not be found there: an address may be left before the run.
    private static let lostLimit = 3
    /// A wait for a run's end is answered after this at most; then the run is looked for again.
    package static let waitMax: Duration = .seconds(20)

    // MARK: One run

    /// Asks the group that has the run `id`, wherever it is.
    package func perform<Request: RunRequest>(_ request: Request, on id: String) async throws -> Request.Reply {
        Request.typed(try await reply(to: request, on: id))
    }

    private func reply(to request: any RunRequest, on id: String) async throws -> AnyReply {
        do {
            return try await search(for: id, request)
        } catch let error as WorkflowError where error.code == .notFound {
            guard let run = ExecutionID.run(of: id) else { throw error }
            let place: LocateRun.Reply
            do {
                place = LocateRun.typed(try await search(for: run, LocateRun(id: run)))
            } catch let absence as WorkflowError where absence.code == .notFound {
                throw error
            }
            // The home of a former execution's own id hears of it only once that has moved.
            return try await search(for: id, request, from: place.group)
        }
    }

    /// - Parameter first: where it is likely to be; nil for the group that the id names, or its home.
    private func search(
        for id: String, _ request: any RunRequest, from first: GroupID? = nil
    ) async throws -> AnyReply {
        var search = Search(deadline: core.loop.now.advanced(by: Self.patience + request.patience))
        try await directory.untilHeard(on: core.loop, patience: Self.patience)
        // An id that names its group needs no home: until it is known to have left that group.
        var named = first ?? directory.namedGroup(of: id)
        while true {
            let home = directory.home(of: id)
            var group = named ?? home
            var cameByAddress = false
            var isMoving = false
            var hops = 0
            visit: while true {
                switch try await ask(request, in: group) {
                case .value(let reply): return reply
                case .failed(let error): throw error
                case .unknownOutcome(let reason):
                    guard type(of: request).isRepeatable else { throw WorkflowError(.unavailable, reason) }
                    try await pause(&search, because: reason)
                    break visit
                case .elsewhere(let other, let mayBeNowhere):
                    (group, cameByAddress) = (other, true)
                    isMoving = isMoving || mayBeNowhere
                    hops += 1
                    // Two that send to each other: it is on its way.
                    guard hops < 3 else {
                        try await pause(&search, because: "workflow '\(id)' is moving to \(other)")
                        break visit
                    }
                case .unknown(let reason):
                    if group == named {
                        named = nil
                        break visit
                    }
                    if cameByAddress, !isMoving {
                        search.losses += 1
                        guard search.losses < Self.lostLimit else {
                            throw WorkflowError(.notFound, "there is no workflow '\(id)'")
                        }
                    }
                    try await pause(&search, because: reason)
                    break visit
                case .refused(_, let reason), .notHere(let reason):
                    if group == named, directory.hasEnded(group) { named = nil }
                    try await pause(&search, because: reason)
                    break visit
                }
            }
        }
    }

    /// How far the search for a run has come.
    package struct Search {
        package var deadline: MonotonicTime
        package var backoff = Backoff()
        package var losses = 0
    }

    package func pause(_ search: inout Search, because reason: String) async throws {
        try checkRunning()
        if let removal = core.removal.value { throw WorkflowError(.unavailable, removal) }
        guard core.loop.now < search.deadline else { throw WorkflowError(.unavailable, reason) }
        var generator = ClosureGenerator(draw: random)
        try await core.loop.sleep(for: search.backoff.next(using: &generator))
    }

    package func checkRunning() throws(WorkflowError) {
        if let failure = engines.failure { throw WorkflowError(.stopped, failure.message) }
    }

    // MARK: One group

    /// Asks a group about its runs.
    package func perform<Request: RunRequest>(_ request: Request, in group: GroupID) async throws -> Request.Reply {
        Request.typed(try await reply(to: request, in: group))
    }

    private func reply(to request: any RunRequest, in group: GroupID) async throws -> AnyReply {
        var search = Search(deadline: core.loop.now.advanced(by: request.patience))
        while true {
            switch try await ask(request, in: group) {
            case .value(let reply): return reply
            case .failed(let error): throw error
            case .elsewhere, .unknown:
                throw WorkflowError(
                    .unexpectedAnswer, "\(group) sent a reply about one run to a request about all runs")
            case .refused(_, let reason): throw WorkflowError(.unavailable, reason)
            case .unknownOutcome(let reason):
                guard type(of: request).isRepeatable else { throw WorkflowError(.unavailable, reason) }
                try await pause(&search, because: reason)
            case .notHere(let reason): try await pause(&search, because: reason)
            }
        }
    }

    package func attempt<Request: RunRequest>(
        _ request: Request, in group: GroupID
    ) async throws -> RunAttempt<Request.Reply> {
        try await ask(request, in: group).typed(as: Request.self)
    }

    /// Asks this node's replica of a group, or its members one after the other until one answers.
    private func ask(_ request: any RunRequest, in group: GroupID) async throws -> RunAttempt<AnyReply> {
        // A bulk action checks its run again, so another member can take it.
        let triesOthers = type(of: request).isRepeatable || request is ActOnRun
        func isUnreadable(_ attempt: RunAttempt<AnyReply>) -> Bool {
            guard case .failed(let error) = attempt, triesOthers else { return false }
            return (error as? WorkflowError)?.isUnreadableRun == true
        }
        var unreadable: RunAttempt<AnyReply>?
        if core.hosted[group] != nil {
            try checkRunning()
            let attempt = try await engines.engine(of: group).attempt(request)
            switch attempt {
            case .notHere where core.hosted[group] == nil: break
            case _ where isUnreadable(attempt): unreadable = attempt
            default: return attempt
            }
        }
        try checkRunning()
        var reason = "\(group) has no member that this node knows"
        var mayBeDone = false
        for node in directory.members(of: group, draw: random) where node != core.node {
            switch try await ask(request, node, group: group) {
            case .notHere(let why): reason = why
            case .unknownOutcome(let why) where type(of: request).isRepeatable: (reason, mayBeDone) = (why, true)
            case let attempt where isUnreadable(attempt): unreadable = attempt
            case .failed(let error as WorkflowError) where error.code == .diskFull && triesOthers:
                unreadable = .failed(error)
            case let attempt: return attempt
            }
        }
        return mayBeDone ? .unknownOutcome(reason) : unreadable ?? .notHere(reason)
    }

    // MARK: One node

    /// Asks one node.
    package func perform<Request: RemoteRequest>(_ request: Request, on node: NodeID) async throws -> Request.Reply {
        switch try await ask(request, node, group: nil) {
        case .value(let reply): return Request.typed(reply)
        case .failed(let error): throw error
        case .elsewhere, .unknown, .refused:
            throw WorkflowError(.unexpectedAnswer, "\(node) sent a reply about a run to a request about the node")
        case .notHere(let reason), .unknownOutcome(let reason): throw WorkflowError(.unavailable, reason)
        }
    }

    func ask(
        _ request: any RemoteRequest, _ node: NodeID, group: GroupID?
    ) async throws -> RunAttempt<AnyReply> {
        let envelope = RequestEnvelope(
            name: type(of: request).name, group: group, body: try JSONCoding.encode(request),
            principal: CommandPrincipal.current)
        let bytes: [UInt8]
        do {
            bytes = try await core.ask(node, envelope.encoded, timeout: request.patience)
        } catch let error as NodeRequestError {
            switch error.code {
            case .notConnected, .refused, .overloaded: return .notHere(error.description)
            case .tooLarge: return .failed(WorkflowError(.inputTooLarge, error.description))
            case .unknownOutcome: return .unknownOutcome(error.description)
            }
        }
        do {
            switch try ReplyEnvelope(decoding: bytes) {
            case .value(let body): return .value(try type(of: request).reply(from: body))
            case .failed(let failure):
                let error = failure.error
                if let error = error as? WorkflowError, error.code == .stopped { return .notHere(error.message) }
                return .failed(error)
            case .elsewhere(let group, let isMoving): return .elsewhere(group, isMoving: isMoving)
            case .notHere(let reason): return .notHere(reason)
            case .unknown(let reason): return .unknown(reason)
            case .refused(let code, let reason): return .refused(code, reason)
            }
        } catch {
            return .failed(WorkflowError(.unexpectedAnswer, "cannot decode the response of \(node): \(error)"))
        }
    }

    package init(
        core: NodeCore, engines: EngineTable, directory: FleetDirectory, placements: PlacementView,
        random: @escaping @Sendable () -> UInt64
    ) {
        self.core = core
        self.engines = engines
        self.directory = directory
        self.placements = placements
        self.random = random
    }
}
