import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The owner of a run, as a function on a worker calls it.
final class BodyOwner: OwnerProxy, SpanSink {
    typealias Sink = @Sendable (BodyCall) -> Void
    private typealias Handler = @Sendable (Result<BodyNews.Answer, any Error>) -> Void

    private struct State {
        /// Nil between two owners.
        var sink: Sink?
        var (lastID, sentCount) = (0, 0)
        /// The open calls by ID. `number` counts the calls to the current owner, which answers by it.
        var open: [Int: (call: BodyCall, number: Int, handler: Handler)] = [:]
        var ids: [Int: Int] = [:]
        var isClosed = false
        var remoteCalls = 0

        @discardableResult
        mutating func send(_ call: BodyCall, id: Int? = nil) -> Bool {
            guard let sink else { return false }
            sentCount += 1
            if let id {
                ids[sentCount] = id
                open[id]?.number = sentCount
            }
            sink(call)
            return true
        }
    }

    private let state = Lock(State())
    let refersObject: Bool

    init(refersObject: Bool = false) { self.refersObject = refersObject }

    /// Whether the function waits for an object or a task.
    var hasRemoteCall: Bool { state.withLock { $0.remoteCalls > 0 } }

    var hasOpenProposal: Bool {
        state.withLock { $0.open.values.contains { if case .propose = $0.call { true } else { false } } }
    }

    /// Changes the owner, and repeats the calls without an answer. Each of them may be carried out twice.
    func attach(_ sink: Sink?) {
        state.withLock { state in
            (state.sink, state.sentCount, state.ids) = (state.isClosed ? nil : sink, 0, [:])
            for (id, open) in state.open.sorted(by: { $0.key < $1.key }) { state.send(open.call, id: id) }
        }
    }

    /// Says something that has no answer.
    /// - Returns: false if there is no owner.
    @discardableResult
    func say(_ call: BodyCall) -> Bool { state.withLock { $0.send(call) } }

    /// On the loop.
    func hear(_ answer: BodyNews.Answer, to call: Int) {
        let open = state.withLock { state in
            state.ids.removeValue(forKey: call).flatMap { state.open.removeValue(forKey: $0) }
        }
        open?.handler(answer.error.map { .failure($0.error) } ?? .success(answer))
    }

    /// Ends all calls: the body has stopped here.
    func close() {
        let open = state.withLock { state in
            (state.isClosed, state.sink) = (true, nil)
            return exchange(&state.open, with: [:])
        }
        for id in open.keys.sorted() { open[id]?.handler(.failure(CancellationError())) }
    }

    @discardableResult
    private func send(_ call: BodyCall, _ handler: @escaping Handler) -> Int {
        let id: Int? = state.withLock { state in
            guard !state.isClosed else { return nil }
            state.lastID += 1
            state.open[state.lastID] = (call, 0, handler)
            state.send(call, id: state.lastID)
            return state.lastID
        }
        if id == nil { handler(.failure(CancellationError())) }
        return id ?? 0
    }

    private func ask(_ call: BodyCall) async throws -> BodyNews.Answer {
        let answer = Completion<BodyNews.Answer>()
        let id = send(call) { answer.finish($0) }
        state.withLock { $0.remoteCalls += 1 }
        defer {
            state.withLock { state in
                state.remoteCalls -= 1
                guard let open = state.open.removeValue(forKey: id) else { return }
                state.ids[open.number] = nil
                state.send(.cancel(call: open.number))
            }
        }
        return try await answer.wait()
    }

    // MARK: The record

    func propose(
        _ operation: Operation, completion: @escaping @Sendable (Result<Answer, any Error>) -> Void
    ) {
        send(.propose(type: operation.type, version: operation.version, body: LinkBytes(operation.body))) { result in
            completion(result.map { Answer(code: $0.code ?? 0, body: $0.value?.wrappedValue ?? []) })
        }
    }

    func inspect(about key: StepKey?, _ body: @escaping @Sendable (Run) -> Void) {
        send(.inspect(about: key)) { [self] answer in
            // The call fails only where the body has stopped.
            guard case .success(let answer) = answer else { return }
            do {
                body(try (answer.value ?? LinkBytes([])).run.run)
            } catch {
                say(.end(.otherVersion("its worker cannot read its record (\(error))")))
            }
        }
    }

    /// Cancellation does not end it: a branch gets what is recorded, whatever happens beside it.
    func page(of series: ByteText, from number: UInt64) async throws -> [CheckpointRecord] {
        let answer = try await withCheckedThrowingContinuation { waiter in
            _ = send(.page(series: series, from: number)) { waiter.resume(with: $0) }
        }
        guard let page = answer.page, !page.isEmpty else {
            throw WorkflowError(.unexpectedAnswer, "the run's owner has no record \(number) of '\(series)'")
        }
        return page.map { CheckpointRecord(sequence: $0.number, value: $0.value, recordedAt: $0.recordedAt) }
    }

    // MARK: What steps ask of the fleet

    func update(_ object: SharedWorkflow, _ name: String, _ input: [UInt8], id: String) async throws -> UpdateOutcome {
        let answer = try await ask(.update(object: object, name: name, input: LinkBytes(input), id: id))
        return answer.rejection.map { .rejected($0) } ?? .replied(answer.value?.wrappedValue ?? [])
    }

    func perform(_ offer: TaskOffer, input: [UInt8], in step: StepContext) async throws -> [UInt8] {
        let answer = try await ask(
            .task(offer: offer, input: LinkBytes(input), step: step.heart.step, attempt: step.attempt))
        if let failure = answer.taskFailure { throw failure }
        return answer.value?.wrappedValue ?? []
    }

    func noteFreeze(at time: Int64) { say(.frozen(at: time)) }

    /// The owner tells of the workflow's own span, since the link ends with the run.
    func record(_ span: WorkflowSpan) { if span.kind == .step { say(.span(span)) } }
}
