import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// One execution or query on a worker. It continues under each owner that adopts it.
final class WorkerExecution: Sendable {
    let owner: BodyOwner
    let workflowID: String
    /// Starts a grace period of this length, because the worker is closing.
    let release = Promise<Duration>()
    /// Nil for a query.
    private let body: BorrowedBody?
    private let work: @Sendable () async -> BodyEnd?

    init(_ terms: BodyTerms, _ code: BodyWorker) throws {
        var lent = try terms.run.run
        if terms.hasStartOptions == true { lent.run.gate = .passed(hasTimeout: terms.hasTimeout == true) }
        guard let definition = code.definitions[lent.run.type] else {
            throw WorkflowError(.unknownWorkflow, "this worker does not have \(lent.run.type)")
        }
        owner = BodyOwner(refersObject: terms.isReferral == false && terms.query == nil)
        let environment = code.environment(terms, owner)
        workflowID = lent.key.workflowID.text
        guard let query = terms.query else {
            let body = BorrowedBody(lent.run, lent.key, environment, owner: owner, backlog: terms.backlog ?? 0)
            self.body = body
            work = { [release, pause = terms.restsAfter] in
                await body.run(definition, restsAfter: pause, until: release)
            }
            return
        }
        body = nil
        work = { [owner, run = lent.run, key = lent.key, input = terms.queryInput?.wrappedValue ?? []] in
            let replay = QueryReplay(key: key, run: run, definition: definition, environment: environment, owner: owner)
            do {
                return .answered(query: .init(value: LinkBytes(try await replay.answer(query, input: input))))
            } catch {
                return .answered(query: .init(error: LinkBytes(error: error)))
            }
        }
    }

    /// Runs the function until it has stopped.
    func run() async -> BodyEnd { await work() ?? .released }

    /// Tells the owner why the function has stopped. On the loop.
    /// - Returns: false if it has no owner now.
    func report(_ end: BodyEnd) -> Bool { owner.say(.end(body?.counting(end) ?? end)) }

    /// On the loop.
    func hear(_ news: BodyNews) throws {
        switch news {
        case .answer(let call, let answer): owner.hear(answer, to: call)
        case .terminated: stop(.terminated)
        default: try body?.hear(news)
        }
    }

    func hold(for time: Duration) { body?.hold(for: time) }

    func stop(_ reason: RunExecution.Stop) {
        // In this order, so that the function records nothing of the calls that fail.
        body?.stop(reason)
        owner.close()
    }
}
