import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The owner of a run as its body on a worker asks it: each call is a line of the link, and has its answer there.
final class BodyOwner: OwnerProxy, SpanSink {
    typealias Link = BodyLink<BodyNews, BodyCall>
    private typealias Handler = @Sendable (Result<BodyNews.Answer, any Error>) -> Void

    private struct State {
        var count = 0
        var open: [Int: Handler] = [:]
        var isClosed = false
    }

    private let link: Link
    private let state = Lock(State())

    init(_ link: Link) { self.link = link }

    /// Says something that has no answer.
    func say(_ call: BodyCall) { send(call, nil) }

    /// On the loop.
    func hear(_ answer: BodyNews.Answer, to call: Int) {
        state.withLock { $0.open.removeValue(forKey: call) }?(
            answer.error.map { .failure($0.error) } ?? .success(answer))
    }

    /// Ends all calls: the body has stopped here.
    func close() {
        let open = state.withLock { state in
            state.isClosed = true
            return exchange(&state.open, with: [:])
        }
        for number in open.keys.sorted() { open[number]?(.failure(CancellationError())) }
    }

    @discardableResult
    private func send(_ call: BodyCall, _ handler: Handler?) -> Int {
        let number: Int? = state.withLock { state in
            guard !state.isClosed else { return nil }
            state.count += 1
            state.open[state.count] = handler
            link.send(call)
            return state.count
        }
        if number == nil { handler?(.failure(CancellationError())) }
        return number ?? 0
    }

    private func ask(_ call: BodyCall) async throws -> BodyNews.Answer {
        let answer = Completion<BodyNews.Answer>()
        let number = send(call) { answer.finish($0) }
        defer { if state.withLock({ $0.open.removeValue(forKey: number) }) != nil { say(.cancel(call: number)) } }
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

    /// The owner tells of the workflow's own span, since the link ends with the run.
    func record(_ span: WorkflowSpan) { if span.kind == .step { say(.span(span)) } }
}
