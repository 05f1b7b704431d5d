import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// One execution of a workflow function that runs in the host. It stands in for that function: it makes the calls of
/// `WorkflowContext` that the host asks for, so every rule of the engine exists once.
///
/// The function runs in turns. A turn carries replies to the host, which runs until all its branches wait, and then sends
/// its new calls. They start one at a time, in their order. Meanwhile the scheduler delivers no other
/// outcome, so each replay has the same turns.
final class HostedExecution: Sendable {
    struct State {
        /// The host is running the function.
        var isInTurn = false
        /// The frames that the host sent in this turn or the last, and how many have been started.
        var items: [Frame] = []
        var startedItems = 0
        var allowsShortcut = false
        /// The frames of the next turn.
        var outbox: [Frame] = []
        /// A reply that gets a turn of its own before the remaining items start, and what that turn has put aside.
        var urgentReply: Frame?
        var interrupted: (items: [Frame], outbox: [Frame])?
        /// Queries that wait until the function has seen all that is recorded.
        var settling: [Promise<Void>] = []
        var tree = CallTree()
        var handles = Handles()
        /// The function has returned or the execution has stopped, so there are no more turns.
        var hasReturned = false
        var isOver = false
        /// The error of a signal's handler, which has cancelled the function.
        var handlerFailure: (any Error)?

        var isIdle: Bool { !isInTurn && startedItems == items.count && outbox.isEmpty && urgentReply == nil }

        mutating func post(_ frame: Frame) { if !hasReturned { outbox.append(frame) } }
    }

    /// The objects that later frames refer to by call number.
    struct Handles {
        var failures: [UInt32: any Error] = [:]
        /// The errors whose handlers make these steps, until the steps start.
        var handled: [UInt32: any Error] = [:]
        /// Steps that have run and failed, until their reply is made.
        var failedSteps: Set<UInt32> = []
        var awaitables: [UInt32: @Sendable (Duration?) async throws -> JSONText?] = [:]
        var children: [UInt32: ChildWorkflow<JSONText>] = [:]
        var updates: [UInt32: UpdateRequest<JSONText, JSONText>] = [:]
        var found: [UInt32: JSONText] = [:]
        var checks: [UInt32: UnsafeContinuation<[UInt8], any Error>] = [:]
    }

    let number: UInt64
    let link: HostLink
    let context: WorkflowContext
    let state = Lock(State())
    private let replaysAlways: Bool

    var execution: RunExecution { context.execution }
    var isInTurn: Bool { state.withLock { $0.isInTurn } }

    private init(_ number: UInt64, _ link: HostLink, _ context: WorkflowContext, replaysAlways: Bool) {
        (self.number, self.link, self.context, self.replaysAlways) = (number, link, context, replaysAlways)
    }

    /// - Parameters:
    ///   - usesHostThread: false in a simulation, which has a thread of its own.
    ///   - replaysAlways: stops the execution after each record, so that tests find nondeterminism.
    static func definition(
        _ type: WorkflowType, on link: HostLink, usesHostThread: Bool, replaysAlways: Bool
    ) -> WorkflowDefinition {
        WorkflowDefinition(type: type) { input, context in
            guard let hosted = link.add({ HostedExecution($0, link, context, replaysAlways: replaysAlways) }) else {
                throw context.execution.halt(.lost)
            }
            if usesHostThread { context.execution.executor.setScheduler { [pipe = link.pipe] in pipe.execute($0) } }
            return try await hosted.run(type, input)
        }
    }

    private func run(_ type: WorkflowType, _ input: [UInt8]) async throws -> [UInt8] {
        execution.attach(self)
        guard execution.onStop({ [self] in stop() }) != nil else { throw CancellationError() }
        let begin = Frame(kind: .begin, name: type.name, options: facts(of: type).canonicalBytes, payload: input)
        do {
            let exit = try await serve(scope: CallTree.root, of: CallTree.root, announcedBy: begin)
            await finishCalls()
            if let failure = state.withLock({ $0.handlerFailure }) { throw failure }
            if !execution.isContinuing { return execution.recordedForm(of: try exit.value).bytes }
        } catch {
            await finishCalls()
            let failure = state.withLock { $0.handlerFailure }.map {
                execution.failure(ofHandler: $0, andFunction: error)
            }
            if !execution.isContinuing { throw failure ?? error }
        }
        try await execution.completeContinuation()
    }

    private func facts(of type: WorkflowType) -> JSONValue {
        var facts: [String: JSONValue] = [
            "version": .integer(Int64(type.version)), "workflowId": .string(context.workflowID),
            "runId": .string(context.runID.description), "execution": .integer(Int64(context.executionNumber)),
            "hasFailed": .bool(execution.recorded.status == .failed), "isUpgraded": .bool(execution.isUpgraded),
            "patches": .object(execution.recordedPatches.mapValues(JSONValue.bool)),
        ]
        facts["startedAt"] = .integer(context.startedAt.nanoseconds)
        facts["scheduledAt"] = context.scheduledAt.map { .integer($0.nanoseconds) }
        facts["parentId"] = context.parentID.map(JSONValue.string)
        facts["startedBy"] = context.startedBy.map(JSONValue.string)
        facts["traceparent"] = execution.recorded.trace.map { .string($0.traceparent) }
        facts["headers"] = headers
        if execution.hasUndescribedSteps { facts["hasUndescribedSteps"] = true }
        if case let times = execution.retriedFailures, !times.isEmpty {
            facts["retriedFailures"] = .array(times.map { .integer(Self.turnTime($0)) })
        }
        if execution.isDryRun { facts["isDryRun"] = true }
        return .object(facts)
    }

    /// The headers of the current branch, or nil if it has none.
    var headers: JSONValue? {
        let headers = context.headers
        return headers.isEmpty ? nil : .object(headers.mapValues(JSONValue.string))
    }

    /// The execution has stopped on this node. Any thread.
    private func stop() {
        execution.executor.setScheduler(nil)
        let (wasInTurn, settling) = state.withLock { state in
            state.isOver = true
            link.pipe.send(Frame(kind: .over, execution: number))
            return (exchange(&state.isInTurn, with: false), exchange(&state.settling, with: []))
        }
        if wasInTurn { execution.mark?.leave() }
        link.remove(number)
        abandonCalls()
        for query in settling { query.fulfill(()) }
    }

    /// Takes a frame of the host's turn.
    func receive(_ frame: Frame) throws(ProtocolError) {
        let isValid = state.withLock { state in
            guard state.isInTurn else { return state.isOver }
            guard frame.kind == .idle else {
                state.items.append(frame)
                return true
            }
            if let (items, outbox) = state.interrupted.take(), !state.hasReturned {
                (state.items, state.outbox) = (state.items + items, outbox + state.outbox)
            }
            // The only option is `held`: other branches have yet to make their calls.
            (state.isInTurn, state.allowsShortcut) = (false, state.items.count == 1 && frame.options.isEmpty)
            execution.mark?.leave()
            return true
        }
        guard isValid else { throw ProtocolError("a \(frame.kind) frame came outside a turn of its execution") }
        if frame.kind == .idle { execution.executor.wake() }
    }

    /// Has the host answer a query, once the function has seen everything that is recorded.
    func query(_ name: String, _ input: [UInt8], flags: Frame.Flags = [], options: [UInt8] = []) async throws -> [UInt8]
    {
        let settled = Promise<Void>()
        state.withLock { if $0.isOver { settled.fulfill(()) } else { $0.settling.append(settled) } }
        execution.executor.wake()
        try await settled.wait()
        guard !execution.isOver else { throw WorkflowError(.unavailable, "the run has stopped on this node") }
        // On a worker, a handler that blocks would keep its slot and hold up the exit.
        let limit: Duration = execution.remoteOwner == nil ? .seconds(60) : .seconds(10)
        let answer = try await withThrowingTaskGroup(of: Frame.self) {
            [link, number, loop = execution.environment.loop] group in
            defer { group.cancelAll() }
            group.addTask {
                try await link.perform(
                    Frame(kind: .query, flags: flags, execution: number, name: name, options: options, payload: input),
                    for: .query)
            }
            group.addTask {
                try await loop.sleep(for: limit)
                throw WorkflowError(
                    .rejected,
                    "the handler of query '\(name)' has not returned within \(limit); it must not block or take a lock")
            }
            guard let frame = try await group.next() else { throw CancellationError() }
            return frame
        }
        return try encodeMessage(try answer.value, "the answer to query '\(name)'")
    }
}

extension HostedExecution: ForeignFunction {
    var isIdle: Bool { state.withLock { $0.isIdle } }
    var allowsShortcut: Bool { state.withLock { $0.isIdle && $0.allowsShortcut } }

    func advance() -> ForeignTurn {
        let (turn, item) = state.withLock { state -> (ForeignTurn, Frame?) in
            guard !state.isInTurn else { return (.running, nil) }
            if let reply = state.urgentReply.take() {
                state.interrupted = (Array(state.items[state.startedItems...]), state.outbox)
                (state.items, state.startedItems, state.outbox) = ([], 0, [reply])
            }
            guard state.startedItems < state.items.count else { return (state.outbox.isEmpty ? .idle : .advanced, nil) }
            state.startedItems += 1
            let item = state.items[state.startedItems - 1]
            if state.startedItems == state.items.count { (state.items, state.startedItems) = ([], 0) }
            return (.advanced, item)
        }
        guard turn == .advanced else { return turn }
        guard let item else {
            openTurn()
            return .running
        }
        start(item)
        return .advanced
    }

    /// An exported history has the start of its run in microseconds.
    private static func turnTime(_ time: Int64) -> Int64 { time / 1_000 * 1_000 }

    private func openTurn() {
        var flags: Frame.Flags = execution.isReplaying ? .replaying : []
        if context.shouldContinueAsNew { flags.insert(.longHistory) }
        let time = withUnsafeBytes(of: Self.turnTime(execution.deliveredTime).littleEndian) { Array($0) }
        state.withLock { state in
            guard !state.hasReturned, !state.isOver else {
                state.outbox = []
                return
            }
            state.isInTurn = true
            execution.mark?.enter()
            for var frame in state.outbox {
                frame.execution = number
                link.pipe.send(frame)
            }
            state.outbox.removeAll(keepingCapacity: true)
            link.pipe.send(Frame(kind: .turn, flags: flags, execution: number, payload: time))
        }
    }

    func didSettle() {
        let isBlocked = state.withLock { state in
            // The call that owns a scope only waits for the host.
            !state.hasReturned && state.tree.calls.count < state.tree.scopes.count
                && state.tree.calls.keys.allSatisfy { state.tree.scopes[$0] != nil }
        }
        if isBlocked { execution.pauseIfBlocked() }
        for query in state.withLock({ exchange(&$0.settling, with: []) }) { query.fulfill(()) }
    }

    func didRecord() {
        // A drain would let a running step finish that the function is about to cancel, for example at a timeout.
        if replaysAlways, !state.withLock({ $0.hasReturned }), !execution.hasRunningSteps { execution.drain() }
    }

    func didCancelRun() {
        state.withLock { if !$0.isOver { link.pipe.send(Frame(kind: .cancelling, execution: number)) } }
    }

    func recallQueuedAttempts() { link.recallQueuedAttempts(of: number) }
}
