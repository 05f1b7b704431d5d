import FlotillaActors
import FlotillaIO
package import FlotillaRuns
public import FlotillaValues

// What clients ask. Any node of the group answers.

/// The only namespace until tenants come.
package let defaultNamespace = "default"

/// The outcome of a run, with its output still encoded.
public enum WorkflowOutcome: Hashable, Sendable {
    /// The workflow function returned this output, as JSON.
    case completed([UInt8])
    /// The workflow function threw an error.
    case failed(WorkflowFailure)
    /// The run was cancelled. The reason is empty if none was given.
    case cancelled(reason: String)
    /// The run was terminated.
    case terminated(reason: String)
    /// This execution ended with `continueAsNew`, and the run continues in a new execution.
    case continued

    /// The run's result as a value.
    package func value<Output: Decodable>(of id: String, as type: Output.Type) throws -> Output {
        switch self {
        case .completed(let bytes):
            do {
                return try JSONCoding.decode(type, from: bytes)
            } catch {
                throw WorkflowError(.undecodableResult, "the result of '\(id)' is not a \(type): \(error)")
            }
        case .failed(let failure):
            throw WorkflowError(.failed, "workflow '\(id)' failed: \(failure)", failure: failure)
        case .cancelled(let reason):
            throw WorkflowError(.cancelled, "workflow '\(id)' was cancelled" + (reason.isEmpty ? "" : ": \(reason)"))
        case .terminated(let reason):
            throw WorkflowError(.terminated, "workflow '\(id)' was terminated" + (reason.isEmpty ? "" : ": \(reason)"))
        case .continued:
            throw WorkflowError(.wrongState, "'\(id)' is an earlier execution of a workflow that continued as new")
        }
    }

    /// Nil unless the run has ended.
    package init?(_ run: Run) {
        switch run.status {
        case .running, .parked, .paused: return nil
        case .continued: self = .continued
        case .completed: self = .completed(run.output ?? [])
        case .failed: self = .failed(run.failure ?? WorkflowFailure(type: "", message: ""))
        case .cancelled: self = .cancelled(reason: run.cancellation?.reason ?? "")
        case .terminated: self = .terminated(reason: run.intervention?.reason ?? "")
        }
    }
}

/// The run that a start created, or the existing run that it matched.
public struct StartedRun: Hashable, Codable, Sendable {
    /// The run's workflow ID.
    public var workflowID: String
    /// The run's unique ID.
    public var runID: RunID
    /// The name and version of the run's workflow.
    public var type: WorkflowType
    /// Whether the run already existed with the same input.
    public var existed: Bool

    package init(workflowID: String, runID: RunID, type: WorkflowType, existed: Bool) {
        self.workflowID = workflowID
        self.runID = runID
        self.type = type
        self.existed = existed
    }
}

/// A handle to a started run, with a typed result.
public struct WorkflowRun<Output: Codable & Sendable>: Sendable {
    /// The details that the start returned.
    public let started: StartedRun
    private let wait: @Sendable (_ timeout: Duration?) async throws -> Output

    /// - Parameter wait: how whoever started it waits for the end.
    package init(_ started: StartedRun, wait: @escaping @Sendable (_ timeout: Duration?) async throws -> Output) {
        self.started = started
        self.wait = wait
    }

    /// The run's workflow ID.
    public var workflowID: String { started.workflowID }
    /// The run's unique ID.
    public var runID: RunID { started.runID }

    /// Waits for the run to finish, and returns its output. This also works if the run has already finished.
    /// - Parameter timeout: the maximum time to wait. Nil waits forever.
    /// - Throws: `WorkflowError` with `failed`, `cancelled` or `terminated` if the run ended with that status, or with
    ///   `timedOut`, `stopped`, `notFound`, `unavailable` or `undecodableResult`; `CancellationError`.
    public func result(timeout: Duration? = nil) async throws -> Output {
        try await wait(timeout)
    }
}

extension WorkflowEngine {
    // MARK: Start

    /// Starts a workflow, or returns the existing run if the start is a duplicate.
    /// - Throws: `WorkflowError` with `conflict`, `unknownWorkflow`, `invalidName`, `inputTooLarge`, `unencodable`,
    ///   `overloaded`, `unavailable` or `stopped`; `CancellationError`.
    @discardableResult
    public func start<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input
    ) async throws -> WorkflowRun<Output> {
        let bytes = try encodeValue(input, "the input of \(workflow.type)")
        let started = try await start(
            type: workflow.type.name, version: workflow.type.version, id: id, input: bytes)
        return WorkflowRun(started) { timeout in
            try await self.result(of: id, as: Output.self, timeout: timeout)
        }
    }

    /// Starts a workflow by name with a JSON input, or returns the existing run if the start is a duplicate.
    /// - Parameter version: the workflow version. Nil uses the version of the existing run with this ID. If there is no
    ///   such run, it uses the highest version on a live node, or else the highest version that was ever registered.
    public func start(type: String, version: UInt32?, id: String, input: [UInt8]) async throws -> StartedRun {
        try await start(
            StartRunRequest(WorkflowStart(type, version: version, input: input), id: id, runID: newRunID()))
    }

    package func start(_ request: StartRunRequest) async throws -> StartedRun {
        let id = request.id
        try WorkflowLimits.checkID(id)
        let input = try payload(request.start.input, limit: environment.limits.inputBytesMax, "the input")
        let chosen = try await chosenType(of: request)
        if let chosen, request.newest != nil { try await untilKnown(chosen) }
        var start = WorkflowOperation.StartRun(
            workflowID: id, runID: request.runID, type: chosen ?? WorkflowType(request.start.type, version: 0),
            input: input, contentType: "application/json")
        start.isVersionOpen = chosen == nil
        start.placement = request.placement.operation
        start.admitBelow = request.admitBelow
        start.attributes = try RunAttributes(checking: request.start.attributes)
        start.parent = request.start.parent
        start.trace = request.start.trace
        start.headers = try request.start.headers?.encoded(by: environment.codec)
        try addOptions(of: request.start, to: &start)
        setLimits(of: &start)
        // A bulk operation is how an operator relieves an overloaded fleet.
        var bytes = InternalID.isBulkOperation(id) ? nil : input.count + (start.signal?.value.count ?? 0)
        // A schedule takes a refusal as proof that its firing has not started, although a reply may have been lost.
        if let parent = start.parent, InternalID.isInternal(parent.workflowID), try await repetition(of: start) != nil {
            bytes = nil
        }
        let result = try await admitting(bytes) { [environment, start] in
            if let turn = environment.context.turn(for: request.start) { try await environment.context.wait(for: turn) }
            do {
                let result = try environment.result(
                    of: try await environment.client.propose(
                        [WorkflowOperation.startRun(start).encoded], ownerEpoch: 0))
                try result.checkTaken(id)
                return result
            } catch let refused as Refused where refused.code == .conflict && start.signal == nil {
                guard let same = try await self.repetition(of: start) else { throw refused }
                return same
            }
        }
        let runID = result.runID ?? start.runID
        // A start whose first try was applied unseen finds its own run: that is not an earlier one.
        return StartedRun(
            workflowID: id, runID: runID, type: chosen ?? WorkflowType(request.start.type, version: result.version),
            existed: result.wasDone && runID != start.runID)
    }

    /// A cluster that has just been made hears of its members' types in a moment.
    private func untilKnown(_ type: WorkflowType) async throws {
        let deadline = environment.loop.now.advanced(by: Self.registrationPatience)
        while try await environment.withMachine({ !$0.state.knownTypes.contains(type) }) {
            // Then the group refuses the start, in its log: only so is it known that the run will never begin there.
            guard environment.loop.now < deadline else { return }
            try await environment.loop.sleep(for: .milliseconds(20))
        }
    }

    private static var registrationPatience: Duration { .seconds(3) }

    package func reserve(_ request: ReserveRun) async throws -> ReserveRun.Reply {
        var reservation = TransferOperation.Reservation(
            workflowID: request.id, runID: request.runID, group: request.group)
        reservation.replacing = request.replacing.map {
            TransferOperation.Reservation.Replaced(runID: $0.runID, group: $0.group, isLost: $0.isLost)
        }
        let result = try await namingErrors { [environment, reservation] in
            try environment.result(
                of: try await environment.client.propose(
                    [WorkflowOperation.transfer(.reserveRun(reservation)).encoded], ownerEpoch: 0))
        }
        try result.checkTaken(request.id)
        return ReserveRun.Reply(
            runID: result.runID ?? request.runID, group: result.group ?? request.group, slotEpoch: result.slotEpoch)
    }

    private func newRunID() -> RunID {
        RunID(
            milliseconds: environment.loop.wallNow.nanoseconds / 1_000_000,
            random: (environment.random(), environment.random()))
    }

    /// - Returns: nil where the group chooses the version as it applies the start, which spares a read from a majority.
    private func chosenType(of request: StartRunRequest) async throws -> WorkflowType? {
        let (name, key) = (request.start.type, RunKey(defaultNamespace, request.id))
        let route = environment.context.route(of: name)
        if request.newest == nil, request.start.version == nil, route?.versions == [1],
            !definitions.keys.contains(where: { $0.version > 1 && $0.name == name })
        {
            return nil
        }
        let newest = request.newest ?? route?.currentVersion
        if let version = request.start.version { return WorkflowType(name, version: version) }
        // Nobody can have begun a run with an id that was made for this one: there is nothing to look up.
        if let newest, request.placement == .generated { return WorkflowType(name, version: newest) }
        // A name that this node has is no mistake, which would only fill the log.
        if newest == nil, environment.context.featureLevel.agreed >= FeatureLevel.release2,
            definitions.keys.contains(where: { ByteText($0.name) == ByteText(name) })
        {
            return nil
        }
        return try await namingErrors { [environment] in
            try await environment.readMachine { machine in
                // Unicode may spell the name in another way, which only this node's tables can tell.
                let known = machine.state.knownTypes.filter { $0.name == name }.max()?.name ?? name
                let isReplaced = machine.state.runs.read(key) {
                    $0.isReusable(by: request.start.options?.reuseID, parent: request.start.parent)
                }
                return Result {
                    try machine.state.type(named: known, for: isReplaced == true ? nil : key, newest: newest)
                }
            }.get()
        }
    }

    // MARK: Result

    /// Waits on any node for a run to finish, and returns its output. See `WorkflowRun.result(timeout:)`.
    public func result<Output: Decodable & Sendable>(
        of id: String, as type: Output.Type, timeout: Duration? = nil
    ) async throws -> Output {
        guard let outcome = try await outcome(of: id, timeout: timeout) else {
            throw WorkflowError(.timedOut, "timed out waiting for workflow '\(id)'; it is still running")
        }
        return try outcome.value(of: id, as: type)
    }

    /// Waits for a run to finish, and returns its outcome.
    /// - Returns: nil if the timeout expires.
    /// - Throws: `WorkflowError` with `notFound`, `unavailable` or `stopped`; `CancellationError`.
    public func outcome(of id: String, timeout: Duration? = nil) async throws -> WorkflowOutcome? {
        let key = RunKey(defaultNamespace, id)
        let waiter = Promise<Ending>()
        let deadline = timeout.map { environment.loop.now.advanced(by: $0) }
        defer {
            // Marked first: where this task was cancelled early, the loop may yet come to enter it.
            waiter.fulfill(.stopped)
            state.withLock { $0.remove(waiter, for: key) }
        }
        try await namingErrors { [environment] in
            // On the loop, where ends are told too: none can come between the look and the entry.
            let absence = try await environment.readMachine { machine in
                self.enter(waiter, for: key, machine) ? nil : machine.state.absence(of: key)
            }
            if let absence { throw absence }
        }
        let cancelTimer = deadline.map {
            environment.loop.promise(waiter, fulfilledAt: $0, with: .timedOut).cancel
        }
        defer { cancelTimer?() }
        switch try await waiter.wait() {
        case .outcome(.completed(let output)): return .completed(try environment.codec.decode(output))
        case .outcome(.failed(let failure)): return .failed(failure.mappingCause(environment.codec.decode))
        case .outcome(let outcome): return outcome
        case .archived(let run):
            return .completed(try environment.codec.decode(try await withContent(run, key).output ?? []))
        case .stored: return try await outcome(of: id, timeout: deadline.map(environment.loop.now.duration(to:)))
        case .timedOut: return nil
        case .stopped: throw WorkflowError(.stopped, "\(node) is shutting down; use another node")
        case .removed: throw notFound(id)
        case .moved: throw Refused(.moved, "workflow '\(id)' is moving to another group; ask there")
        }
    }

    private func enter(_ waiter: Promise<Ending>, for key: RunKey, _ machine: WorkflowStateMachine)
        -> Bool
    {
        guard let run = machine.state.runs[key] else { return false }
        if let ending = Ending(run) {
            waiter.fulfill(ending)
            return true
        }
        let hasStopped = state.withLock { state in
            if !state.hasStopped, waiter.value == nil { state.add(waiter, for: key) }
            return state.hasStopped
        }
        if hasStopped { waiter.fulfill(.stopped) }
        return true
    }

    // MARK: Below

    /// Where the group says that a run is.
    package func location(of id: String) async throws -> RunLocation {
        let key = RunKey(defaultNamespace, id)
        return try await namingErrors { [environment] in
            try await environment.withMachine { $0.state.location(of: key, in: environment.group) }
        }
    }

    /// A run as of a moment after the call.
    /// - Throws: as `describe`.
    package func recordedRun(_ key: RunKey) async throws -> Run {
        try await namingErrors { [environment] in
            let found = try await environment.readMachine { machine -> Result<Run, Refused> in
                machine.state.visibleRun(key).map { .success($0) } ?? .failure(machine.state.absence(of: key))
            }
            return try found.get()
        }
    }

    package func notFound(_ id: String) -> WorkflowError {
        WorkflowError(.notFound, "there is no workflow '\(id)'")
    }

    /// The same for what a client brings, if there is room for it.
    package func admitting<Result>(_ bytes: Int?, _ body: () async throws -> Result) async throws -> Result {
        guard let bytes else { return try await namingErrors(body) }
        return try await environment.context.gate.admit(bytes) { try await namingErrors(body) }
    }

    /// Turns what the layers below throw into this module's error.
    package func namingErrors<Result>(_ body: () async throws -> Result) async throws -> Result {
        do {
            return try await body()
        } catch let refused as Refused {
            let message = StoredWording.refusals.display(refused.message)
            switch refused.code {
            case .conflict: throw WorkflowError(.conflict, message)
            case .unknownWorkflow: throw WorkflowError(.unknownWorkflow, message)
            case .noSuchRun: throw WorkflowError(.notFound, message)
            case .wrongState: throw WorkflowError(.wrongState, message)
            // Whoever sent the request knows where to go instead.
            case .sealed, .moved, .notHome, .notReserved, .full: throw refused
            case .messageOutOfOrder: throw WorkflowError(.messageOutOfOrder, message)
            case .mailboxFull: throw WorkflowError(.mailboxFull, message)
            case .noSuchStep: throw WorkflowError(.invalidInput, message)
            case .outdatedFork, .notYet: throw WorkflowError(.unavailable, message)
            case .overLimit:
                environment.context.gate.countRefusal()
                throw WorkflowError(.tooManyWorkflows, message)
            case .wrongToken: throw WorkflowError(.notFound, message)
            case .alreadyCompleted: throw WorkflowError(.alreadyCompleted, message)
            case .outboxFull: throw WorkflowError(.outboxFull, message)
            case .invalidAttribute: throw WorkflowError(.invalidAttribute, message)
            case .staleOwner, .runEnded, .noSuchTimer, .staleExecutor,
                .checkpointOutOfOrder, .notEmpty, .transferOutOfOrder, .noSuchMessage:
                throw WorkflowError(.unexpectedAnswer, message)
            }
        } catch let error as GroupError {
            switch error.code {
            case .overloaded: throw WorkflowError(.overloaded, error.message)
            case .diskFull: throw WorkflowError(.diskFull, error.message)
            case .tooLarge: throw WorkflowError(.inputTooLarge, error.message)
            case .timedOut: throw WorkflowError(.unavailable, error.message)
            case .stopped, .unknownGroup: throw WorkflowError(.stopped, error.message)
            }
        }
    }
}

extension OperationResult {
    /// - Throws: if the group has turned down the start or the reservation of a workflow ID.
    func checkTaken(_ id: String) throws {
        guard let refusal = turnedDown else { return }
        if refusal == .conflict { throw WorkflowError.alreadyRun(id) }
        throw Refused(refusal, "the group rejected workflow '\(id)': \(refusal)")
    }
}
