import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// How the frames of a turn become tasks, cancellations and the ends of scopes.

extension HostedExecution {
    /// On the run's executor, between jobs.
    func start(_ item: Frame) {
        do {
            switch item.kind {
            case .cancel: cancel(state.withLock { $0.tree.cancel([item.call]) })
            case .exit: try exit(item.call, .returned(item))
            case .throw:
                let error = thrown(item)
                if item.call == CallTree.root, let list = try item.options("siblings").text("siblings") {
                    let calls = list.split(separator: ",").compactMap { UInt32($0) }
                    let siblings = state.withLock { state in calls.compactMap { state.handles.failures[$0] } }
                    execution.joinSiblings(siblings, to: error)
                }
                if item.call != CallTree.root, item.scope == 0, !(error is CancellationError) {
                    execution.noteFailedBranch("\(WorkflowFailure(error))")
                }
                if !holdingFunction({ pausesForBug(item, error) }) { try exit(item.call, .threw(error)) }
            case .mismatch:
                try holdingFunction { try mismatch(item) }
            case .found: try find(item)
            case .checked:
                state.withLock { $0.handles.checks.removeValue(forKey: item.call) }?.resume(returning: item.payload)
            case .undo: try registerUndo(item)
            case .answers:
                try execution.checkName(item.name)
                execution.setQuery(item.name) { [weak self, name = item.name] input in
                    guard let self else { throw WorkflowError(.unavailable, "the run has stopped on this node") }
                    return try await query(name, input)
                }
            default: try startCall(item)
            }
        } catch {
            // These frames have no reply that could carry the error. A pause loses nothing.
            pause("its \(item.kind) frame is invalid: \(error)")
        }
    }

    /// If `report` pauses the run, the function gets no further turn, and the rest of this one is dropped.
    private func holdingFunction<Value>(_ report: () throws -> Value) rethrows -> Value {
        defer {
            if execution.mismatch != nil {
                state.withLock { ($0.hasReturned, $0.outbox, $0.items, $0.startedItems) = (true, [], [], 0) }
            }
        }
        return try RunExecution.$holdsFunction.withValue(true, operation: report)
    }

    private func mismatch(_ item: Frame) throws {
        let options = try item.options("ifStrict", "compare", "inBranch", "handling", "acceptable", "ofPath")
        if try options.flag("handling") == true {
            let error = thrown(item)
            return state.withLock { $0.handles.handled[item.call] = error }
        }
        if let subject = try options.text("compare") {
            // The list nests one level deeper than its values, which may be too deep.
            guard let values = try? item.value.elements.map(\.bytes) else { return }
            let saved = RunExecution.SavedValue(rawValue: subject)
            guard values.count == 2, subject == "input" || subject == "step" || saved != nil else {
                throw ProtocolError(
                    "it must compare two values of an input, a step, an error, a condition or a checkpoint")
            }
            // An error means that the run is paused.
            if let saved {
                try? execution.check(saved, named: item.name.cut(300), recorded: values[0], decoded: values[1])
                return
            }
            try? subject == "input"
                ? execution.checkInput(recorded: values[0], decoded: values[1])
                : execution.checkResult(of: item.name.cut(300), recorded: values[0], decoded: values[1])
            return
        }
        let reason = String(decoding: item.payload, as: UTF8.self)
        guard try options.flag("acceptable") != true else {
            return execution.pauseUnlessAccepted(reason, isOfPath: try options.flag("ofPath") == true)
        }
        guard try options.flag("inBranch") != true else { return execution.noteFailedBranch(reason) }
        if try options.flag("ifStrict") == true { _ = execution.pausesIfStrict(reason) } else { pause(reason) }
    }

    private func pause(_ reason: String) {
        let error = execution.mismatch(reason.cut(1_000))
        // The run began under semantics that do not pause.
        if !execution.isOver, execution.mismatch == nil { try? exit(CallTree.root, .threw(error)) }
    }

    /// In strict mode, a bug neither fails the run nor starts an undo step. Nor does a `map` tolerate it.
    private func pausesForBug(_ item: Frame, _ error: any Error) -> Bool {
        guard ErrorJSON.isBug(item.payload) else { return false }
        return execution.pausesIfStrict("the function has thrown \(WorkflowFailure(error))")
    }

    private func cancel(_ tasks: [Task<Void, Never>]) {
        for task in tasks { task.cancel() }
    }

    private func find(_ item: Frame) throws {
        let value = try item.value
        state.withLock { state in
            guard state.tree.calls[item.call] != nil else { return }
            state.handles.found[item.call] = state.handles.found[item.call] ?? value
        }
        execution.watchers.tell()
    }

    // MARK: Calls

    private func startCall(_ item: Frame) throws {
        let cancelled = try state.withLock { state -> [Task<Void, Never>] in
            guard !state.hasReturned else { return [] }
            // Not the whole scope: a second reference to its set of calls would copy that on the insertion below.
            guard let (branch, isCancelled) = state.tree.scopes[item.scope].map({ ($0.branch, $0.isCancelled) }) else {
                throw ProtocolError("its scope is not open")
            }
            guard item.call != CallTree.root, state.tree.calls[item.call] == nil else {
                throw ProtocolError("its number is in use")
            }
            var scope = branch
            scope.handledError = state.handles.handled.removeValue(forKey: item.call)
            if item.flags.contains(.inHandler) { scope.isInErrorHandler = true }
            // It cannot run before this method has returned, because both need the executor.
            let task = Task(executorPreference: execution.executor) { [scope] in
                await BranchScope.$current.withValue(scope) { await self.call(item) }
            }
            state.tree.calls[item.call] = CallTree.Call(scope: item.scope, task: task)
            state.tree.scopes[item.scope]?.calls.insert(item.call)
            return isCancelled ? state.tree.cancel([item.call]) : []
        }
        cancel(cancelled)
    }

    private func call(_ item: Frame) async {
        // Each call has a new task, so the host keeps what its branch has heard.
        if item.flags.contains(.heard), execution.isCancelled { execution.noteObservation() }
        var (reply, failure) = (Frame(kind: .value, call: item.call), (any Error)?.none)
        do {
            guard !execution.isOver else { throw CancellationError() }
            try await perform(item, &reply)
        } catch {
            let hasRun = state.withLock { $0.handles.failedSteps.remove(item.call) != nil }
            let payload = ErrorJSON.bytes(error, ofStepThatHasRun: hasRun)
            (reply, failure) = (Frame(kind: .failure, call: item.call, payload: payload), error)
        }
        if let observation = execution.executor.observation, observation != .owed { reply.flags.insert(.heard) }
        let keepsTurn = item.kind == .patched && failure == nil && execution.keepsTurn(atPatch: item.name)
        let finishing = state.withLock { state -> UnsafeContinuation<Void, Never>? in
            let call = state.tree.remove(item.call)
            if let failure {
                if let thrown = call?.thrown, WorkflowFailure(thrown) == WorkflowFailure(failure) {
                    reply.kind = .rethrow
                }
                if !(failure is CancellationError) { state.handles.failures[item.call] = failure }
            }
            if keepsTurn, !state.hasReturned { state.urgentReply = reply } else { state.post(reply) }
            return state.tree.calls.isEmpty ? state.tree.finishing.take() : nil
        }
        finishing?.resume()
    }

    /// Cancels the calls that are open when the function returns, and waits for them, as a task group does.
    func finishCalls() async {
        abandonCalls()
        await withUnsafeContinuation { (waiter: UnsafeContinuation<Void, Never>) in
            state.withLock { if $0.tree.calls.isEmpty { waiter.resume() } else { $0.tree.finishing = waiter } }
        }
    }

    /// Ends all that waits for another turn.
    func abandonCalls() {
        let (tasks, scopes, checks) = state.withLock { state in
            (state.hasReturned, state.outbox, state.items, state.startedItems) = (true, [], [], 0)
            return (
                state.tree.cancel(state.tree.calls.keys), exchange(&state.tree.scopes, with: [:]),
                exchange(&state.handles, with: Handles()).checks
            )
        }
        cancel(tasks)
        for (_, scope) in scopes.sorted(by: { $0.key < $1.key }) {
            scope.exit.resume(returning: .threw(CancellationError()))
        }
        for (_, check) in checks.sorted(by: { $0.key < $1.key }) { check.resume(throwing: CancellationError()) }
    }

    // MARK: Scopes

    /// Has the host run a part of the function in the current task's scope.
    /// - Returns: the host's `exit` frame.
    /// - Throws: what the host has thrown.
    @discardableResult
    func serve(
        scope number: UInt32, of owner: UInt32, compensation: CompensationScope? = nil, announcedBy begin: Frame? = nil
    ) async throws -> Frame {
        let exit = await withTaskCancellationHandler {
            await withUnsafeContinuation { (exit: UnsafeContinuation<CallTree.Exit, Never>) in
                let scope = CallTree.Scope(owner: owner, branch: .current, compensation: compensation, exit: exit)
                let isEntered = state.withLock { state in
                    guard !state.hasReturned, state.tree.scopes[number] == nil else { return false }
                    state.tree.scopes[number] = scope
                    state.post(begin ?? Frame(kind: .enter, call: number, scope: owner))
                    return true
                }
                guard isEntered else { return exit.resume(returning: .threw(CancellationError())) }
                if Task.isCancelled { cancel(scope: number) }
            }
        } onCancel: {
            cancel(scope: number)
        }
        switch exit {
        case .returned(let frame): return frame
        case .threw(let error): throw error
        }
    }

    func cancel(scope number: UInt32) {
        let tasks = state.withLock { state -> [Task<Void, Never>] in
            guard let scope = state.tree.scopes[number], !scope.isCancelled else { return [] }
            state.tree.scopes[number]?.isCancelled = true
            state.post(Frame(kind: .abandon, call: number))
            return state.tree.cancel(scope.calls)
        }
        cancel(tasks)
    }

    private func exit(_ number: UInt32, _ result: CallTree.Exit) throws {
        let closed = state.withLock { state in
            let closed = state.tree.close(number)
            if case .threw(let error) = result { state.tree.calls[number]?.thrown = error }
            return closed
        }
        guard let closed else { throw ProtocolError("its scope is not open") }
        cancel(closed.cancelled)
        closed.scope.exit.resume(returning: result)
    }

    /// An error keeps its identity where it can, because the engine tells from that what an operator's retry redoes.
    private func thrown(_ item: Frame) -> any Error {
        if let stack = ErrorJSON.stack(in: item.payload) { execution.note(stack: stack) }
        guard let origin = state.withLock({ $0.handles.failures[item.scope] }) else {
            return ErrorJSON.error(item.payload)
        }
        if item.flags.contains(.unchanged) { return origin }
        return execution.joinFailures([origin], as: ErrorJSON.error(item.payload))
    }

    private func registerUndo(_ item: Frame) throws {
        guard let scope = state.withLock({ $0.tree.scopes[item.scope]?.compensation }) else {
            throw ProtocolError("its scope is not an open compensating scope")
        }
        let options = try item.options("key", "retry", "from", "atMostOnce", "transactional")
        let caller = try options.count("from").map { UInt32(clamping: $0) }
        let branch = caller.flatMap { caller in state.withLock { $0.tree.scopes[caller]?.branch } }
        let isAtMostOnce = try options.flag("atMostOnce") == true
        let policy = try options.retry() ?? RetryPolicy(attempts: isAtMostOnce ? 1 : nil)
        let body: @Sendable (StepContext) async throws -> Void = { _ = try await self.attempt($0, of: item.call) }
        scope.undo(
            hosted: item.name, key: options["key"].map { key in Result { try Self.label(key) } }, retry: policy,
            runs: isAtMostOnce ? .atMostOnce : .atLeastOnce, isTransactional: try options.flag("transactional") == true,
            arguments: item.payload.isEmpty ? nil : item.payload, in: branch, body)
    }
}
