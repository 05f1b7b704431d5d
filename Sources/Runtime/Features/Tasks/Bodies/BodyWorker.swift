import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// Runs bodies in a process that has no replica.
package struct BodyWorker: Sendable {
    /// Brings a request to any node, again and again until one answers.
    typealias Exchange = @Sendable (BodyExchange) async throws -> [UInt8]

    private let definitions: [WorkflowType: WorkflowDefinition]
    private let codec: PayloadCoding
    private let loop: any Loop
    private let executor: LoopTaskExecutor
    private let logger: FlotillaLogger
    var random: @Sendable () -> UInt64 = { .random(in: .min ... .max) }

    package init(_ workflows: [any RegisterableWorkflow], codec: PayloadCoding, loop: any Loop, logger: FlotillaLogger)
        throws
    {
        if let fault = SwiftRuntime.fault { throw NodeError(.invalidConfiguration, fault) }
        definitions = try WorkflowEngine.definitions(of: workflows)
        (self.codec, self.loop, self.logger) = (codec, loop, logger)
        executor = LoopTaskExecutor(loop)
    }

    /// The tasks that it asks for.
    var tasks: [String] { definitions.keys.sorted().map(\.bodyTask) }

    /// Runs one life of a body, until its owner wants it no more or is silent.
    /// - Parameter release: gives the body back, for another worker.
    func run(until release: Promise<Void>, _ exchange: @escaping Exchange) async {
        let link = BodyOwner.Link(on: loop)
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await link.untilSilent() }
            group.addTask { try await live(link, release) }
            group.addTask(executorPreference: executor) {
                var offset = 0
                while !Task.isCancelled {
                    let bytes = try await exchange(BodyExchange(offset: offset))
                    link.noteContact()
                    try link.receive(bytes, at: offset)
                    offset += bytes.count
                }
            }
            group.addTask(executorPreference: executor) {
                var offset = 0
                while !Task.isCancelled {
                    let bytes = try await link.outgoing(from: offset)
                    if !bytes.isEmpty { _ = try await exchange(BodyExchange(offset: offset, bytes: LinkBytes(bytes))) }
                    offset += bytes.count
                }
            }
            if case .failure(let error)? = await group.nextResult(), !(error is CancellationError),
                (error as? WorkflowError)?.code != .conflict
            {
                logger.log(.error, "a workflow stopped on this worker: \(error)")
            }
            group.cancelAll()
        }
    }

    private func live(_ link: BodyOwner.Link, _ release: Promise<Void>) async throws {
        var messages = link.messages.makeAsyncIterator()
        guard case .terms(let terms)? = await messages.next() else { return }
        let (lent, owner) = (try terms.run.run, BodyOwner(link))
        guard let definition = definitions[lent.run.type] else {
            throw WorkflowError(.unknownWorkflow, "this worker does not have \(lent.run.type)")
        }
        let environment = environment(terms, owner)
        let body = terms.query == nil ? BorrowedBody(lent.run, lent.key, environment, owner: owner) : nil
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                if let body {
                    if let end = await body.run(definition, restsAfter: terms.restsAfter, until: release) {
                        owner.say(.end(end))
                    }
                } else {
                    let replay = QueryReplay(
                        key: lent.key, run: lent.run, definition: definition, environment: environment, owner: owner)
                    owner.say(.end(.answered(query: await answer(terms, by: replay))))
                }
            }
            defer {
                // In this order, so that the body records nothing of the calls that fail.
                body?.stop(.lost)
                owner.close()
            }
            while let news = await messages.next() {
                switch news {
                case .answer(let call, let answer): loop.execute { owner.hear(answer, to: call) }
                case .terminated:
                    body?.stop(.terminated)
                    return
                default: try body?.hear(news)
                }
            }
        }
    }

    private func answer(_ terms: BodyTerms, by replay: QueryReplay) async -> BodyNews.Answer {
        do {
            let answer = try await replay.answer(terms.query ?? "", input: terms.queryInput?.wrappedValue ?? [])
            return .init(value: LinkBytes(answer))
        } catch {
            return .init(error: LinkBytes(error: error))
        }
    }

    private func environment(_ terms: BodyTerms, _ owner: BodyOwner) -> EngineEnvironment {
        let context = EngineContext(
            boot: 0, definitions: [:], checkpoints: .standAlone(), loop: loop, limits: terms.limits, codec: codec,
            featureLevel: FeatureLevel(agreed: min(terms.featureLevel, FeatureLevel.newest)),
            spans: terms.wantsSpans ? owner : nil, logger: logger, random: random, tokenOffset: terms.tokenOffset ?? 0)
        context.caller.set { try await owner.update($0, $1, $2, id: $3) }
        return EngineEnvironment(withoutReplicaOf: terms.group, context: context)
    }
}

/// Keeps links off Swift's pool, since steps that compute on all of its threads would make their worker seem lost.
private final class LoopTaskExecutor: TaskExecutor {
    private let loop: any Loop

    init(_ loop: any Loop) { self.loop = loop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
