import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Does on the owner's node what a body on a worker asks for.
struct BodyCalls: Sendable {
    let run: Run
    let key: RunKey
    let environment: EngineEnvironment
    let owned: OwnerTasks
    let link: LentBody.Link
    let end: Promise<BodyEnd>

    /// The last attempt at each task whose step has no result yet.
    private let attempts = Lock<[StepKey: (heart: StepHeart, ledger: OwnerLedger)]>([:])
    /// Calls that take a while, by their numbers; the promise cancels one.
    private let open = Lock<[Int: Promise<Void>]>([:])

    /// Answers until the task is cancelled.
    /// - Parameter execution: nil for a query, which may only read.
    func answer(for execution: RunExecution?, hasNewerBuild: @Sendable () -> Bool) async {
        await withDiscardingTaskGroup { group in
            var number = 0
            for await call in link.messages {
                number += 1
                if let work = take(call, number, execution, hasNewerBuild) { begin(work, number, in: &group) }
            }
            group.cancelAll()
        }
        let left = attempts.withLock { exchange(&$0, with: [:]) }
        for step in left.keys.sorted() { left[step]?.ledger.settle(isRecorded: false) }
    }

    /// The worker that did a step's task may hear that its result is on record.
    func didRecord(_ step: StepKey) {
        attempts.withLock { $0.removeValue(forKey: step) }?.ledger.settle(isRecorded: true)
    }

    private typealias Work = @Sendable () async throws -> BodyNews.Answer

    /// - Returns: what is left to do, beside later calls.
    private func take(_ call: BodyCall, _ number: Int, _ execution: RunExecution?, _ hasNewerBuild: () -> Bool) -> Work?
    {
        guard end.value == nil else { return nil }
        switch (call, execution) {
        case (.end(let reason), _): end.fulfill(reason)
        case (.cancel(let call), _): open.withLock { $0[call] }?.fulfill(())
        case (.page(let series, let first), _): return { try await page(of: series, from: first, execution) }
        case (_, nil): end.fulfill(.released)
        case (.frozen(let time), let execution?):
            guard environment.context.featureLevel.agreed >= FeatureLevel.release4 else { break }
            execution.noteFreeze(at: time)
        case (.span(let span), _?): environment.context.spans?.record(span)
        case (.propose(let type, let version, let body), let execution?):
            propose(Operation(type: type, version: version, body: body.wrappedValue), number, execution, hasNewerBuild)
        case (.inspect(let part), let execution?):
            execution.inspect(about: part) { run in
                link.send(.answer(call: number, .init(value: LinkBytes(run.excerpt(about: part), key))))
            }
        case (.update(let object, let name, let input, let id), _?):
            return {
                switch try await environment.context.caller.update(object, name, input.wrappedValue, updateID: id) {
                case .replied(let value): .init(value: LinkBytes(value))
                case .rejected(let failure): .init(rejection: failure)
                }
            }
        case (.task(let offer, let input, let step, let attempt), let execution?):
            return { try await task(offer, input.wrappedValue, step, attempt, execution) }
        }
        return nil
    }

    private func begin(_ work: @escaping Work, _ number: Int, in group: inout DiscardingTaskGroup) {
        let isOver = Promise<Void>()
        open.withLock { $0[number] = isOver }
        group.addTask(executorPreference: PoolExecutor(environment.loop)) {
            async let _: Void = {
                defer { isOver.fulfill(()) }
                do {
                    link.send(.answer(call: number, try await work()))
                } catch is CancellationError {
                    // The worker has given it up, or hears that the body is over.
                } catch let error as WorkflowError where error.code == .stopped {
                    // This node is stopping, and the worker repeats the call to the next owner.
                } catch {
                    link.send(.answer(call: number, .init(error: LinkBytes(error: error))))
                }
            }()
            try? await isOver.wait()
            open.withLock { $0[number] = nil }
        }
    }

    private func propose(_ encoded: Operation, _ number: Int, _ execution: RunExecution, _ hasNewerBuild: () -> Bool) {
        guard var operation = try? WorkflowOperation(encoded), operation.isAllowed(toBodyOf: key.workflowID.text) else {
            end.fulfill(
                .otherVersion(
                    "its worker requested operation \(encoded.type), which a workflow function may not request"))
            return
        }
        // A rejection is final, so the newest build decides.
        if case .recordFailure(let record) = operation, record.step.isRejection, hasNewerBuild() {
            end.fulfill(.mismatch(reason: "an older build cannot decode a message; resume the run"))
            return
        }
        if case .setCheckpoint(var write) = operation {
            write.keeping = execution.keeping(askedByWorker: write.keeping)
            operation = .setCheckpoint(write)
        }
        let reply: @Sendable (WorkflowAnswer) -> Void = { answer in
            let encoded = answer.encoded
            link.send(.answer(call: number, .init(value: LinkBytes(encoded.body), code: encoded.code)))
        }
        execution.submit(operation) { error in
            if let refused = error as? Refused { return reply(.refused(refused.code, refused.message)) }
            if !(error is CancellationError) { link.send(.answer(call: number, .init(error: LinkBytes(error: error)))) }
        } done: { [operation] result in
            reply(.applied([result]))
            guard case .finishRun(let finish) = operation, execution.isTraced else { return }
            environment.loop.executeOnPool { execution.report(finish.result) }
        }
    }

    private func page(of name: ByteText, from first: UInt64, _ execution: RunExecution?) async throws -> BodyNews.Answer
    {
        do {
            let records = try await environment.checkpoints.page(
                of: run.historySeries.first { $0.name == name } ?? HistorySeries(name: name, end: 0),
                of: run.checkpointRun(key, in: environment.group), from: first, limit: RunExecution.replayPage)
            return .init(page: records.map { .init(number: $0.sequence, value: $0.value, recordedAt: $0.recordedAt) })
        } catch let error as LogError {
            if case .lostRecord(let reason)? = await execution?.cause(of: error) {
                end.fulfill(.mismatch(reason: reason))
                throw CancellationError()
            }
            // The run has not failed, and may come to a node that can read it; the pause is for where it does not.
            environment.logger.log(.error, "the history of run \(key) cannot be read for its worker: \(error)")
            try await environment.loop.sleep(for: .seconds(1))
            end.fulfill(.released)
            throw CancellationError()
        }
    }

    private func task(
        _ offer: TaskOffer, _ input: [UInt8], _ step: StepKey, _ attempt: Int, _ execution: RunExecution
    ) async throws -> BodyNews.Answer {
        try offer.check(input: input, limit: environment.limits.inputBytesMax)
        let last = attempts.withLock { $0[step] }
        last?.ledger.settle(isRecorded: true)
        let (heart, ledger) = (try execution.heart(of: step, attempt: attempt, after: last?.heart), OwnerLedger())
        attempts.withLock { $0[step] = (heart, ledger) }
        do {
            let context = execution.stepContext(step, attempt: attempt, heart)
            return .init(
                value: LinkBytes(
                    try await owned.perform(offer, input: input, for: key.workflowID.text, in: context, ledger)))
        } catch let failure as TaskFailure {
            return .init(taskFailure: failure)
        } catch {
            ledger.settle(isRecorded: false)
            throw error
        }
    }
}
