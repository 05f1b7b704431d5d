import Flotilla
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// What random programs talk to.
enum ProgramNames {
    static let signal = "word"
    static let update = "change"
    static let query = WorkflowQuery<Int, Int>("ended")
    static let take = ObjectMethod<String, Ticket>("take")

    /// A child that sleeps, and fails if its input is negative.
    static func child<Payload: ProgramPayload>(_ type: Payload.Type) -> Workflow<Int, Payload> {
        Workflow("random_child", version: 1) { (milliseconds: Int, context: WorkflowContext) async throws -> Payload in
            try await context.sleep(for: .milliseconds(abs(milliseconds)))
            if milliseconds < 0 { try await context.step("fail") { _ in throw MadeToFail(step: "child") } }
            return Payload("\(milliseconds)")
        }
    }

    /// An object whose method is not deterministic.
    static func desk(version: Int, serials: Lock<Int> = Lock(0)) -> DurableObject<[Ticket]> {
        var desk = DurableObject("desk", version: version, initial: [Ticket]())
        desk.callsPerExecution = 5
        return desk.on(take) { (tickets: inout [Ticket], caller: String) in
            let serial = serials.withLock { exchange(&$0, with: $0 + 1) }
            tickets.append(Ticket(caller: caller, position: tickets.count, serial: serial))
            return tickets[tickets.count - 1]
        }
    }
}

extension ProgramExecution {
    /// Makes a call that contains no others.
    func call(_ program: RandomProgram) async throws -> String {
        do {
            switch program.kind {
            case .step, .failingStep, .retriedStep, .atMostOnceStep, .keyedSteps, .poll: return try await step(program)
            case .receive, .signals, .update, .awakeable, .condition: return try await wait(program)
            case .child, .signal, .objectCall, .task, .graph, .continuation: return try await reachOut(program)
            default: return try await record(program)
            }
        } catch let error as WorkflowError where [.duplicateStep, .timedOut, .notFound].contains(error.code) {
            return "\(error.code)"
        } catch let error as WorkflowError where error.code == .wrongState && isInStep {
            return "refused"
        }
    }

    // MARK: Steps

    /// Takes a step with an effect, and registers its undo.
    /// - Parameter fails: whether an attempt throws instead.
    func effect(
        _ name: String, _ program: RandomProgram, key: Int = 0, retry: RetryPolicy? = nil,
        runs: StepRuns = .atLeastOnce, fails: (_ attempt: Int) -> Bool = { _ in false }
    ) async throws -> String {
        let (label, subject, ledger, scopeName) = ("\(name)[\(key)]", subject, ledger, scope?.name)
        let mayStart = !Task.isCancelled && (isCleanup || !context.execution.isCancelled)
        func registerUndo() {
            scope?.undos.undo("undo \(name)", key: key) { step in
                try await step.clock.sleep(for: .milliseconds(20))
                ledger.noteUndo(of: label, key: step.idempotencyKey, in: scopeName, of: subject)
            }
        }
        // Its outcome may stay unknown.
        if runs == .atMostOnce { registerUndo() }
        let result = try await context.step(name, key: key, retry: retry, runs: runs) { step -> Payload in
            if !isInStep {
                ledger.begin(label, of: subject)
                if !mayStart { ledger.beginInCancelledBranch(label, of: subject) }
                if runs == .atMostOnce { ledger.beginAtMostOnce(label, attempt: step.attempt, of: subject) }
            }
            // Like a request that has been sent, the effect happens even if the step is cancelled meanwhile.
            try? await step.clock.sleep(for: program.duration)
            if fails(step.attempt) { throw MadeToFail(step: label) }
            if !isInStep { ledger.noteEffect(of: label, key: step.idempotencyKey, in: scopeName, of: subject) }
            return Payload("\(step.fencingToken)")
        }
        if isObserving { ledger.forbid(label, of: subject, because: "its result was recorded") }
        if runs == .atLeastOnce { registerUndo() }
        return result.text
    }

    private func step(_ program: RandomProgram) async throws -> String {
        let name = program.name
        var policy = RetryPolicy(attempts: 3)
        policy.delay = program.duration * 2
        switch program.kind {
        case .failingStep:
            return try await effect(name, program) { _ in ledger.retryCount(of: context.workflowID) == 0 }
        case .retriedStep: return try await effect(name, program, retry: policy) { $0 <= program.number % 4 }
        case .atMostOnceStep:
            return try await effect(name, program, retry: policy, runs: .atMostOnce) { $0 <= program.number % 2 }
        case .keyedSteps:
            async let first = effect(name, program, key: 1)
            let second = try await effect(name, program, key: 2)
            return try await first + second
        case .poll:
            let found = try await context.poll(name, every: program.duration, attempts: 3) { step in
                step.fencingToken
            } until: {
                $0 > 1
            }
            return "\(found ?? 0)"
        default: return try await effect(name, program)
        }
    }

    // MARK: Values

    private func record(_ program: RandomProgram) async throws -> String {
        let name = program.name
        switch program.kind {
        case .sleep: try await context.sleep(for: program.duration * (program.number % 5 == 0 ? 8 : 1), name: name)
        case .sleepUntil:
            let now = try await context.now(name)
            try await context.sleep(until: WallTime(nanoseconds: now.nanoseconds + 200_000_000), name: name)
        case .values:
            let values = "\(try await context.random()) \(try await context.uuid()) \(try await context.now())"
            // The oracle sees inside the function, so it must wait for the commit as any outside observer does.
            _ = try await context.attributes
            return values
        case .identity:
            context.logger.debug("a random program logs")
            let header = await context.withHeaders(["name": name]) { context.headers["name"] ?? "" }
            let origin =
                "\(context.parentID ?? "") \(context.startedBy ?? "") \(context.scheduledAt ?? context.startedAt)"
            return
                "\(context.runID) \(context.isTerminated) \(context.trace == nil) \(header) \(origin) \(context.shouldContinueAsNew)"
        case .look:
            guard try await context.isCancelled(name), !isCleanup else { return "goes on" }
            throw WorkflowError(.cancelled, "the program saw the cancellation")
        case .patch: return "\(try await context.patched(name))"
        case .checkpoint:
            try await context.checkpoint("shared", Payload(name))
            return try await context.checkpoint("shared", as: Payload.self)?.text ?? "none"
        case .emit:
            try await context.emit(name)
            if program.number.isMultiple(of: 3) { try await context.closeStream() }
            let transcript = context.transcript("emitted", of: String.self)
            try await transcript.append([name])
            return "\(try await transcript.read().count)"
        case .attributes:
            try await context.setAttributes(["last": name])
            return try await context.attributes["last"] ?? "none"
        default: context.answer(ProgramNames.query) { [ended] _ in ended.value }
        }
        return ""
    }

    // MARK: Waits

    private func wait(_ program: RandomProgram) async throws -> String {
        let (signal, limit) = (WorkflowSignal<Payload>(ProgramNames.signal), program.duration * 4)
        switch program.kind {
        case .receive: return try await context.receive(signal, within: limit)?.text ?? "none"
        case .signals:
            return try await context.withTimeout(limit) {
                for try await value in context.signals(signal) { return value.text }
                return ""
            }
        case .update where program.number % 2 == 1 && !isInStep: return try await handleUpdates(program)
        case .update:
            let request = try await context.withTimeout(limit) {
                try await context.receive(WorkflowUpdate<Payload, Int>(ProgramNames.update))
            }
            try await request.reply(1)
            return request.input.text
        case .awakeable:
            let awakeable = try await context.awakeable(program.name, as: Payload.self, within: limit)
            if !context.execution.isDryRun { ledger.note(token: awakeable.token) }
            do {
                return try await awakeable.value().text
            } catch let error as WorkflowError where error.code == .undecodableResult {
                return "rejected"
            }
        default:
            let before = ended.value
            return "\(try await context.condition(program.name, within: limit) { [ended] in ended.value > before })"
        }
    }

    private func handleUpdates(_ program: RandomProgram) async throws -> String {
        let seen = context.variable("")
        let update = WorkflowUpdate<Payload, Int>(ProgramNames.update)
        let validator: @Sendable (Payload) throws -> Void = { _ in
            if !seen.value.isEmpty { throw MadeToFail(step: "validator") }
        }
        let handler = MessageHandler.on(update, validator: validator) { [context] input in
            try await context.sleep(for: program.duration)
            seen.update { $0 += input.text }
            return 1
        }
        return try await context.withHandlers([handler]) {
            try await context.sleep(for: program.duration * 4, name: program.name)
            try await context.waitForHandlers()
            return seen.value
        }
    }

    // MARK: Other runs

    private func reachOut(_ program: RandomProgram) async throws -> String {
        switch program.kind {
        case .child:
            let input = (program.number % 400 + 1) * (program.number % 7 == 0 ? -1 : 1)
            let child = ProgramNames.child(Payload.self)
            if input.isMultiple(of: 2) {
                return try await context.runChild(child, name: program.name, input: input).text
            }
            return try await context.child(child, name: program.name, input: input).result().text
        case .signal:
            try await context.signal(context.workflowID, WorkflowSignal(ProgramNames.signal), Payload(program.name))
            return "sent"
        case .objectCall:
            let caller = "\(subject) \(program.name)"
            let ticket = try await context.call(
                ProgramNames.desk(version: 1), "a", ProgramNames.take, caller, name: program.name)
            ledger.note(ticket)
            return "\(ticket.position) \(ticket.serial)"
        // No worker takes tasks here, so they wait until they are cancelled.
        case .task:
            return try await context.withTimeout(program.duration) { try await context.task(program.name, input: 1) }
        case .graph:
            let graph = TaskGraph([program.name: GraphTask()])
            return try await context.withTimeout(program.duration) { "\(try await context.run(graph))" }
        default:
            guard context.executionNumber == 1 else { return "has continued" }
            try await context.continueAsNew(UInt64(program.number))
        }
    }
}
