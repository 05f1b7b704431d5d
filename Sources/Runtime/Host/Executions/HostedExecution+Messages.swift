import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// Signals, updates, awakeables and conditions.

extension HostedExecution {
    func message(_ call: Frame, _ reply: inout Frame) async throws {
        switch call.kind {
        case .receive:
            let options = try call.options("timeout", "type")
            let (signal, timeout) = (try signal(call.name), try options.duration("timeout"))
            let value = try await checking(call, options) { () -> JSONText? in
                guard let timeout else { return try await context.receive(signal) }
                return try await context.receive(signal, within: timeout)
            }
            reply.payload = value?.bytes ?? []
        case .receiveUpdate:
            try execution.checkName(call.name)
            let request = try await checking(call, try call.options("type")) {
                try await context.receive(WorkflowUpdate<JSONText, JSONText>(call.name))
            }
            state.withLock { $0.handles.updates[call.call] = request }
            (reply.name, reply.payload) = (request.id, request.input.bytes)
        case .reply, .reject: try await answerUpdate(call)
        case .awakeable:
            let options = try call.options("timeout", "heartbeatTimeout")
            let awakeable = try await context.awakeable(
                call.name, as: JSONText.self, within: try options.duration("timeout"),
                heartbeat: try options.duration("heartbeatTimeout"))
            state.withLock { state in
                state.handles.awaitables[call.call] = { timeout in
                    guard let timeout else { return try await awakeable.value() }
                    return try await awakeable.value(within: timeout)
                }
            }
            reply.payload = JSONText.string(awakeable.token).bytes
        case .await:
            let options = try call.options("of", "timeout", "type")
            let origin = UInt32(try options.required("of", options.count))
            guard let wait = state.withLock({ $0.handles.awaitables[origin] }) else {
                throw FrameOptions.invalid("call \(origin) has made neither a child nor an awakeable")
            }
            reply.payload =
                try await checking(call, options) { try await wait(options.duration("timeout")) }?.bytes ?? []
        case .signal:
            let options = try call.options("id", "headers")
            let id = try options.required("id", options.text)
            guard !InternalID.isInternal(id) else { throw FrameOptions.invalid("\(id) is an internal workflow") }
            try await context.withHeaders(try options.headers()) {
                try await context.signal(id, try signal(call.name), try call.value)
            }
        default: reply.payload = try await condition(call)?.bytes ?? []
        }
    }

    private func signal(_ name: String) throws -> WorkflowSignal<JSONText> {
        try execution.checkName(name)
        return WorkflowSignal(name)
    }

    private func answerUpdate(_ call: Frame) async throws {
        let options = try call.options("of")
        let origin = UInt32(try options.required("of", options.count))
        // The first answer is final.
        guard let request = state.withLock({ $0.handles.updates[origin] }) else { return }
        if call.kind == .reply {
            try await request.reply(try call.value)
        } else {
            try await request.reject(String(decoding: call.payload, as: UTF8.self))
        }
        state.withLock { $0.handles.updates[origin] = nil }
    }

    /// The host evaluates the predicate at the end of each turn, and sends `found`.
    private func condition(_ call: Frame) async throws -> JSONText? {
        defer { state.withLock { $0.handles.found[call.call] = nil } }
        let options = try call.options("timeout", "recheck")
        let recheck: () async throws -> Bool = { [self] in
            let isTrue = try await check(call.call, []) == nil
            if !isTrue { state.withLock { $0.handles.found[call.call] = nil } }
            return isTrue
        }
        var holds: (() async throws -> Bool)?
        if try options.flag("recheck") == true { holds = recheck }
        return try await execution.condition(call.name, within: try options.duration("timeout"), holds: holds) {
            [state] in state.withLock { $0.handles.found[call.call] }
        }
    }

    /// Asks the host about a call before it gets its reply.
    /// - Returns: the host's objection, or nil.
    private func check(_ call: UInt32, _ payload: [UInt8]) async throws -> String? {
        let problem = try await ask(Frame(kind: .check, call: call, payload: payload))
        return problem.isEmpty ? nil : String(decoding: problem, as: UTF8.self).cut(1_000)
    }

    /// Sends a `check` frame, and returns the payload of `checked`.
    func ask(_ check: Frame) async throws -> [UInt8] {
        try await withUnsafeThrowingContinuation { verdict in
            state.withLock { state in
                guard !state.hasReturned else { return verdict.resume(throwing: CancellationError()) }
                state.handles.checks[check.call] = verdict
                state.post(check)
            }
        }
    }

    /// If the call names a type, the host decodes each message before the function gets it. The engine then rejects a new
    /// message of another type, and pauses the run for one that earlier code has accepted.
    func checking<Value>(
        _ call: Frame, _ options: FrameOptions, _ receive: () async throws -> Value
    ) async throws -> Value {
        guard let type = try options.text("type") else { return try await receive() }
        let check = MessageCheck(type: type.cut(WorkflowLimits.nameBytesMax)) { try await self.check(call.call, $0) }
        return try await MessageCheck.$current.withValue(check) { try await receive() }
    }
}
