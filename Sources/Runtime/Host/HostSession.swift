import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

/// The purpose of a handle. Each role has one type.
protocol HostRole: Sendable {
    /// Serves the host's requests.
    var target: any RequestTarget { get }
    /// Sends `ready`, and returns when the role has ended. Cancellation ends it promptly.
    func run(_ session: HostSession) async throws
    /// Lets a role with a thread of its own decide when a frame is handled.
    /// - Returns: whether it has taken the frame.
    func intercept(_ frame: Frame) -> Bool
}

extension HostRole {
    func intercept(_ frame: Frame) -> Bool { false }
}

/// One handle of the C ABI, from the host's `hello` to the library's `closed`.
final class HostSession: Sendable {
    private struct State {
        var reader = FrameReader()
        var role: (any HostRole)?
        var task: Task<Void, Never>?
        /// Why the session ends early. Nothing that the host sends counts any more.
        var failure: (any Error)?
    }

    let link: HostLink
    let requests: RequestDesk
    /// The calls of steps and of services' instances.
    let workCalls = NumberedTasks()
    private let state = Lock(State())
    /// Signalled when the role has released all that it had.
    private let ended: WakeSignal

    var pipe: HostPipe { link.pipe }

    init() throws(LoopError) {
        link = HostLink(try HostPipe())
        ended = try WakeSignal()
        requests = RequestDesk(link.pipe)
    }

    // MARK: The host's thread

    enum Exchange: Equatable {
        case wrote(Int)
        case busy
        case closed
    }

    func exchange(_ input: UnsafeRawBufferPointer, into output: UnsafeMutableRawBufferPointer) -> Exchange {
        guard pipe.beginExchange() else { return .busy }
        pipe.takeSignal()
        if !input.isEmpty {
            do {
                let (frames, role) = try state.withLock { state in
                    (state.failure == nil ? try state.reader.read(input) : [], state.role)
                }
                var known = role
                for frame in frames {
                    if let known { if !known.intercept(frame) { try handle(frame) } } else { known = try begin(frame) }
                }
            } catch {
                fail(error)
            }
        }
        return pipe.endExchange(into: output).map(Exchange.wrote) ?? .closed
    }

    /// Ends the session without the host's help, and blocks until its ports, files and threads are released.
    func close() {
        fail(WorkflowError(.stopped, "the handle was closed"))
        while !ended.wait(milliseconds: -1) {}
    }

    func fail(_ error: any Error) {
        let (isFirst, role, task) = state.withLock { state in
            defer { state.failure = state.failure ?? error }
            return (state.failure == nil, state.role, state.task)
        }
        guard isFirst else { return }
        guard let role else { return finish(error) }
        if !role.intercept(Frame(kind: .closed)) { link.close() }
        task?.cancel()
    }

    // MARK: Frames

    private func begin(_ frame: Frame) throws -> any HostRole {
        guard frame.kind == .hello else { throw ProtocolError("the first frame must be hello, not \(frame.kind)") }
        let hello = try Hello(frame, link)
        if let fault = SwiftRuntime.fault { throw NodeError(.invalidConfiguration, fault) }
        let role: any HostRole =
            switch hello.role {
            case .node: try NodeRole(hello)
            case .client, .worker: try RemoteRole(hello)
            case .simulation: try SimulationRole(hello)
            case .replay: ReplayRole(workflows: hello.workflows)
            }
        try state.withLock { state in
            if let failure = state.failure { throw failure }
            state.role = role
            state.task = Task { await self.run(role) }
        }
        return role
    }

    private func run(_ role: any HostRole) async {
        var failure: (any Error)?
        do { try await role.run(self) } catch is CancellationError {} catch { failure = error }
        link.close()
        requests.tasks.cancelAll()
        workCalls.cancelAll()
        finish(
            state.withLock { state in
                defer { (state.failure, state.task) = (state.failure ?? CancellationError(), nil) }
                return state.failure ?? failure
            })
    }

    private func finish(_ failure: (any Error)?) {
        pipe.send(Frame(kind: .closed, payload: failure.map { ErrorJSON.bytes($0) } ?? []))
        ended.send()
    }

    func handle(_ frame: Frame) throws(ProtocolError) {
        switch frame.kind {
        case .done, .failed: link.answer(frame)
        case .stop:
            link.noteShutdown()
            state.withLock { $0.task }?.cancel()
        case .request: if let role = state.withLock({ $0.role }) { try requests.serve(frame, by: role.target) }
        case .withdraw: requests.tasks.cancel(frame.call)
        case .hello: throw ProtocolError("hello came twice")
        case _ where frame.kind.rawValue >= Frame.Kind.ready.rawValue:
            throw ProtocolError("only the library sends \(frame.kind) frames")
        // The execution may have stopped while the frame was on its way.
        case _ where frame.execution != 0: try link[execution: frame.execution]?.receive(frame)
        default: try serveWork(frame)
        }
    }

    /// Serves a call that a step's attempt or a service's instance makes.
    private func serveWork(_ call: Frame) throws(ProtocolError) {
        let origin = link.origin(of: call.scope)
        guard call.call != 0 else {
            // The host expects no response, so an invalid report can only be dropped.
            if case .instance(let instance)? = origin { try? instance.note(call) }
            if case .step(_, let step, _)? = origin { try? step.heart.note(call) }
            if call.kind == .queued { link.noteQueued(call.scope) }
            return
        }
        try workCalls.start(call.call) { [pipe] in
            do {
                var response = Frame(
                    kind: .response, call: call.call, payload: try await Self.perform(call, for: origin))
                if call.kind == .latest, !pipe.isVerbatim.withLock({ $0 }) { response.canonicalize() }
                return response
            } catch {
                if case .step(_, let step, _)? = origin, let error = error as? WorkflowError, error.isPermanent {
                    step.heart.permanentProblem = error.message
                }
                return Frame(kind: .refusal, call: call.call, payload: ErrorJSON.bytes(error))
            }
        } then: { [pipe] in
            pipe.send($0)
        }
    }

    private static func perform(_ call: Frame, for origin: HostLink.Origin?) async throws -> [UInt8] {
        switch origin {
        case .instance(let instance)?: return try await instance.perform(call)
        case .handler?, .query?, nil:
            throw WorkflowError(.contextEnded, "\(call.kind) was used after its attempt had ended")
        case .step(let context, let step, let scope)?:
            switch call.kind {
            case .heartbeat:
                if call.payload.isEmpty { try await step.heartbeat() } else { try await step.heartbeat(call.value) }
                return []
            case .store: return try JSONCoding.encode(try await step.store(call.payload))
            case .load: return try await step.load(StoredPayload(json: call.payload))
            default: return try await BranchScope.$current.withValue(scope) { try await context.record(call) }
            }
        }
    }
}

extension StepHeart {
    fileprivate func note(_ report: Frame) throws {
        if report.kind == .queued || report.kind == .started { setQueued(report.kind == .queued) }
        guard report.kind == .mismatch else { return }
        guard let subject = try report.options("compare").text("compare") else {
            decodingProblem = String(decoding: report.payload, as: UTF8.self)
            return
        }
        let values = try report.value.elements.map(\.bytes)
        guard values.count == 2, let kind = RunExecution.SavedValue(rawValue: subject) else { return }
        let name = kind == .progress ? step.name.text : report.name.cut(300)
        try execution.check(kind, named: name, recorded: values[0], decoded: values[1], isInStep: true)
    }
}

extension StoredPayload {
    init(json: [UInt8]) throws {
        guard let stored = try? JSONCoding.decode(StoredPayload.self, from: json) else {
            throw FrameOptions.invalid("this is not a reference to a stored payload")
        }
        self = stored
    }
}
