import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaTasks
import FlotillaValues
import FlotillaWorkflows

// Each call frame as a call of `WorkflowContext`. A reply without a payload stands for nothing, or for a timeout.

extension HostedExecution {
    func perform(_ call: Frame, _ reply: inout Frame) async throws {
        switch call.kind {
        case .step: try await step(call, &reply)
        case .sleep: try await sleep(call)
        case .timer:
            let expiry = try await execution.timer(try duration(of: call), name: call.name)
            state.withLock { $0.handles.failures[call.call] = expiry }
        case .now: reply.payload = JSONText.integer(try await context.now(call.name).nanoseconds).bytes
        case .random:
            let value = try await execution.inBranch(branch(of: call)) { try await context.random(call.name) }
            reply.payload = try JSONCoding.encode(value)
        case .uuid:
            let value = try await execution.inBranch(branch(of: call)) { try await context.uuid(call.name) }
            reply.payload = JSONText.string(value).bytes
        case .isCancelled: reply.payload = JSONText.bool(try await context.isCancelled(call.name)).bytes
        case .patched: reply.payload = JSONText.bool(try await context.patched(call.name)).bytes
        case .checkpoint, .latest, .emit, .setAttributes, .attributes: reply.payload = try await context.record(call)
        case .receive, .receiveUpdate, .reply, .reject, .awakeable, .await, .signal, .condition:
            try await message(call, &reply)
        case .closeStream: try await context.closeStream(call.name)
        case .transcript: reply.payload = try transcript(call)
        case .child: try await child(call, &reply)
        case .cancelChild: try await cancelChild(call)
        case .handle: try await handle(call)
        case .awaitHandlers: try await context.waitForHandlers(stopping: try call.options("stop").flag("stop") == true)
        case .callObject: reply.payload = try await callObject(call).bytes
        case .task: reply.payload = try await task(call).bytes
        case .graph:
            let options = try call.options("graph")
            let graph = try TaskGraph(try options.required("graph") { options[$0] })
            reply.payload = try await context.run(graph, input: try JSONValue(parsing: call.value.bytes)).canonicalBytes
        case .continueAsNew:
            try await continueAsNew(call)
        case .fixInput:
            let occurrence = UInt64(try call.options("occurrence").count("occurrence") ?? 0)
            let label = call.name.isEmpty ? nil : StepKey(call.name.cut(WorkflowLimits.nameBytesMax), occurrence)
            reply.payload = try await execution.fixDefaults(try call.value.bytes, of: label)
        case .branch: try await execution.inBranch([call.call]) { _ = try await serve(scope: call.call, of: call.call) }
        case .timeout:
            try await context.withTimeout(try duration(of: call), name: call.name) {
                _ = try await serve(scope: call.call, of: call.call)
            }
        case .shield: try await context.shielded { _ = try await serve(scope: call.call, of: call.call) }
        case .compensating:
            let enter = Frame(
                kind: .enter, flags: try execution.joinsSaga() ? .joins : [], call: call.call, scope: call.call)
            try await context.compensating {
                _ = try await serve(scope: call.call, of: call.call, compensation: $0, announcedBy: enter)
            }
        case .map: reply.payload = try await map(call).canonicalBytes
        default: throw FrameOptions.invalid("a workflow function cannot send a \(call.kind) frame")
        }
    }

    /// A host that runs branches itself numbers them. Released callers could send any options here.
    private func branch(of call: Frame) -> [UInt32] {
        call.options.isEmpty
            ? [] : (try? JSONCoding.decode([String: [UInt32]].self, from: call.options))?["branch"] ?? []
    }

    private func duration(of call: Frame) throws -> Duration {
        let options = try call.options("duration")
        return try options.required("duration", options.duration)
    }

    private func sleep(_ call: Frame) async throws {
        let options = try call.options("duration", "until")
        if let moment = try options.moment("until") { return try await context.sleep(until: moment, name: call.name) }
        try await context.sleep(for: try options.required("duration", options.duration), name: call.name)
    }

    /// A host that unwinds gets a reply, and runs its cleanup. The run continues when its function has ended.
    private func continueAsNew(_ call: Frame) async throws {
        let options = try call.options("version", "unwinds")
        let (input, version) = (try encodeValue(call.value, "the next input"), try options.version("version"))
        guard try options.flag("unwinds") == true else {
            try await execution.continueAsNew(input, version: version, keeping: [])
        }
        try await execution.announceContinuation(input, version: version)
    }

    private func transcript(_ call: Frame) throws -> [UInt8] {
        let action = try call.options("action").text("action")
        switch action {
        case "read": return try execution.transcript(call.name).bytes
        case "clear": try execution.clearTranscript(call.name)
        case "append", "replace":
            let list = try call.value
            guard list.bytes.first == UInt8(ascii: "[") else { throw FrameOptions.invalid("the items must be a list") }
            try execution.append(list.elements, toTranscript: call.name, clearing: action == "replace")
        default: throw FrameOptions.invalid("action must be read, append, replace or clear")
        }
        return []
    }

    // MARK: Steps

    private func step(_ call: Frame, _ reply: inout Frame) async throws {
        var step = StepCall(hosted: call.name, key: nil, policy: nil, runs: .atLeastOnce)
        if !call.payload.isEmpty { step.arguments = call.payload }
        if !call.options.isEmpty {
            let options = try call.options("key", "retry", "atMostOnce", "transactional", "outlastsScope")
            (step.key, step.policy) = (try options["key"].map(Self.label), try options.retry())
            if try options.flag("atMostOnce") == true { step.runs = .atMostOnce }
            step.isTransactional = try options.flag("transactional") == true
            if try options.flag("outlastsScope") == true { state.withLock { $0.tree.detach(call.call) } }
        }
        step.didFail = { [self, number = call.call] in state.withLock { _ = $0.handles.failedSteps.insert(number) } }
        let isReplayed = Lock(false)
        step.didReplay = { isReplayed.withLock { $0 = true } }
        reply.payload = try await context.step(step) { step in
            let done = try await attempt(step, of: call.call)
            if done.flags.contains(.inexact) { execution.noteInexactResult(of: call.name) }
            return try done.value
        }.bytes
        if isReplayed.withLock({ $0 }), LostMembers.arePossible(in: reply.payload) { reply.flags = .compare }
    }

    /// The text of a key in a recorded name, as Swift makes it.
    static func label(_ key: JSONValue) throws -> String {
        try key.text.map { try BranchScope.text(ofKey: $0) } ?? BranchScope.text(ofKey: key)
    }

    func attempt(_ step: StepContext, of call: UInt32) async throws -> Frame {
        var facts = Array(#"{"attempt":\#(step.attempt),"fencingToken":\#(step.fencingToken)"#.utf8)
        if let trace = step.trace { facts += #","traceparent":"\#(trace.traceparent)""#.utf8 }
        if let headers { facts += #","headers":"#.utf8 + headers.canonicalBytes }
        facts.append(UInt8(ascii: "}"))
        var flags: Frame.Flags = step.mayBeRepetition ? .mayBeDuplicate : []
        if step.isCancelled { flags.insert(.runCancelled) }
        let frame = Frame(
            kind: .attempt, flags: flags, scope: call, execution: number, name: step.idempotencyKey, options: facts,
            payload: step.heart.progressBefore ?? [])
        return try await link.perform(frame, for: .step(context, step, .current)) {
            let isCancelled = state.withLock { $0.isOver || $0.tree.calls[call]?.isCancelled == true }
            return isCancelled || step.isCancelled ? [] : .timedOut
        }
    }

    private func task(_ call: Frame) async throws -> JSONText {
        let options = try call.options(
            "queue", "retry", "timeouts", "labels", "resources", "priority", "tenant", "step")
        let timeouts = try FrameOptions(options["timeouts"], allowing: ["queue", "run", "heartbeat"])
        return try await context.task(
            call.name, input: try call.value, queue: try options.text("queue") ?? "default",
            retry: try options.retry(from: .standard) ?? .standard,
            timeouts: TaskTimeouts(
                queue: try timeouts.duration("queue"), run: try timeouts.duration("run"),
                heartbeat: try timeouts.duration("heartbeat")),
            needs: TaskNeeds(
                labels: try options.decoded("labels", "an object of strings") ?? [:],
                resources: try options.decoded("resources", "an object of integers") ?? [:]),
            priority: try options.count("priority") ?? 0, tenant: try options.text("tenant") ?? "",
            step: try options.text("step"))
    }

    private func callObject(_ call: Frame) async throws -> JSONText {
        let options = try call.options("object", "version", "key", "step")
        let object = try options.required("object", options.text)
        if let problem = ObjectID.problem(withName: object) { throw WorkflowError(.invalidName, problem) }
        try execution.checkName(call.name)
        return try await context.call(
            object: object, version: try options.version("version"), try options.required("key", options.text),
            ObjectMethod<JSONText, JSONText>(call.name), try call.value, name: try options.text("step"),
            isDefinedHere: link.objectMethods.withLock { $0[object]?.names.contains(call.name) == true })
    }

    // MARK: Children and maps

    private func child(_ call: Frame, _ reply: inout Frame) async throws {
        let options = try call.options(
            "version", "name", "id", "attributes", "whenParentEnds", "options", "headers", "cancelsWithCaller")
        try execution.checkName(call.name)
        let version = try options.required("version", options.version)
        let cancelsWithCaller = try options.flag("cancelsWithCaller") == true
        let policyName = try options.text("whenParentEnds") ?? (cancelsWithCaller ? "cancel" : "terminate")
        guard let policy = ParentClosePolicy.allCases.first(where: { "\($0)" == policyName }) else {
            throw FrameOptions.invalid("whenParentEnds must be terminate, cancel or abandon, got \(policyName)")
        }
        let start: StartOptions?
        do throws(Problem) {
            start = try StartOptionsJSON.options(
                in: HTTPRequest(method: "POST", path: "/", body: call.options).object(nil))
        } catch {
            throw FrameOptions.invalid(error.detail)
        }
        let id = try options.text("id")
        if let id { try InternalID.checkNew(id) }
        // Only its name and version are used.
        let workflow = Workflow<JSONText, JSONText>(call.name, version: Int(version)) { input, _ in input }
        let child = try await context.withHeaders(try options.headers()) {
            try await context.child(
                workflow, name: try options.text("name"), id: id, input: try call.value,
                options: start ?? StartOptions(),
                attributes: try options.decoded("attributes", "an object of strings") ?? [:], whenParentEnds: policy,
                cancelsWithCaller: cancelsWithCaller)
        }
        state.withLock { state in
            state.handles.awaitables[call.call] = { _ in try await child.result() }
            state.handles.children[call.call] = child
        }
        reply.payload =
            JSONValue.object(["id": .string(child.workflowID), "runId": .string(child.runID.description)])
            .canonicalBytes
    }

    private func cancelChild(_ call: Frame) async throws {
        let options = try call.options("of", "wait")
        let origin = UInt32(try options.required("of", options.count))
        guard let child = state.withLock({ $0.handles.children[origin] }) else {
            throw FrameOptions.invalid("call \(origin) has not made a child")
        }
        try await child.cancel(waits: try options.flag("wait") ?? true)
    }

    private static let branchesMax = 1_000_000

    private func map(_ call: Frame) async throws -> JSONValue {
        let options = try call.options("count", "keys", "concurrency", "tolerates", "until")
        let labels =
            try options.list("keys")?.map(Self.label)
            ?? (0..<options.required("count") { try options.whole($0, in: 0...Self.branchesMax) }).map { "\($0)" }
        guard Set(labels).count == labels.count else { throw FrameOptions.invalid("two keys of a map are equal") }
        guard labels.count < UInt32.max - call.call else { throw FrameOptions.invalid("the map has too many items") }
        let outcome = try await context.map(
            labels: labels, items: call.payload.isEmpty ? nil : try call.value, name: call.name,
            concurrency: try options.count("concurrency"), failures: try options.count("tolerates"),
            successes: try options.count("until")
        ) { try await self.serve(scope: call.call + 1 + UInt32($0), of: call.call) }
        let results = outcome.results.map { result -> JSONValue in
            guard let result else { return .null }
            if case .success = result { return true } else { return false }
        }
        return ["end": .string(outcome.end.rawValue), "results": .array(results)]
    }
}

extension WorkflowContext {
    /// The calls that work both in a workflow function and inside its steps.
    func record(_ call: Frame) async throws -> [UInt8] {
        // Released callers could send any options here.
        func keepLast() throws -> Int? {
            guard !call.options.isEmpty, let count = (try? JSONValue(parsing: call.options))?["keepLast"] else {
                return nil
            }
            return try FrameOptions(.object(["keepLast": count]), allowing: ["keepLast"]).whole(
                "keepLast", in: 1...Int.max)
        }
        switch call.kind {
        case .checkpoint: try await execution.setCheckpoint(call.name, try call.value, keepLast: try keepLast())
        case .latest: return try await checkpoint(call.name, as: JSONText.self)?.bytes ?? []
        case .emit: try await execution.emit(try call.value, to: call.name, keepLast: try keepLast())
        case .attributes: return try JSONCoding.encode(try await attributes)
        case .setAttributes:
            guard let changes = try? JSONCoding.decode([String: String?].self, from: call.payload) else {
                throw WorkflowError(.invalidAttribute, "attributes must be strings, or null to remove them")
            }
            try await setAttributes(changes, name: call.name)
        default: throw WorkflowError(.wrongState, "\(call.kind) cannot be used inside a step; move it out of the step")
        }
        return []
    }
}
