import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// Answers what other nodes ask of this one: each question is a child task, and there is a bound on their number.
package final class RequestServer: Sendable {
    /// Questions that have no answer yet. Others are refused at once, and asked again elsewhere.
    package static let openLimit = 4_096

    private let questions: AsyncStream<NodeQuestion>
    private let inbox: AsyncStream<NodeQuestion>.Continuation
    private let open = Lock(0)
    private let logger: FlotillaLogger

    package init(logger: FlotillaLogger) {
        self.logger = logger
        (questions, inbox) = AsyncStream.makeStream()
    }

    /// - Returns: whether one more question may be worked on; then `finish` is called once it is answered.
    package func admit() -> Bool {
        open.withLock { open in
            guard open < Self.openLimit else { return false }
            open += 1
            return true
        }
    }

    package func finish() { open.withLock { $0 -= 1 } }

    /// Until the task is cancelled.
    package func run(_ node: AnsweringNode) async {
        await node.core.setRequestHandler { question in
            if let reply = self.replyOnLoop(to: question, node) { return question.answer(reply.encoded) }
            guard self.admit() else { return question.answer(nil) }
            guard case .enqueued = self.inbox.yield(question) else { return self.refuse(question) }
        }
        await withDiscardingTaskGroup { group in
            for await question in questions {
                let isTaken = group.addTaskUnlessCancelled {
                    await self.answer(question, node)
                    self.finish()
                }
                if !isTaken { refuse(question) }
            }
        }
        await node.core.setRequestHandler(nil)
        inbox.finish()
        for await question in questions { refuse(question) }
    }

    /// - Returns: nil if the request needs a task.
    private func replyOnLoop(to question: NodeQuestion, _ node: AnsweringNode) -> ReplyEnvelope? {
        do {
            // The name comes first, so the bodies of other requests are not copied here.
            var reader = ProtobufReader(question.body)
            guard try reader.next() == 1, case .onLoop(let take)? = node.answers[try reader.string()]?.handler else {
                return nil
            }
            try take(try RequestEnvelope(decoding: question.body).body)
            return .value([])
        } catch {
            return .failed(RemoteFailure(error))
        }
    }

    private func refuse(_ question: NodeQuestion) {
        question.answer(nil)
        finish()
    }

    private func answer(_ question: NodeQuestion, _ node: AnsweringNode) async {
        var reply = await reply(to: question, node).encoded
        if reply.count > NodeCore.requestBytesMax {
            reply =
                ReplyEnvelope.failed(
                    RemoteFailure(
                        WorkflowError(
                            .resultTooLarge,
                            "the response has \(reply.count) bytes, and the limit between nodes is "
                                + "\(NodeCore.requestBytesMax): use a node of the run's own cluster, or paginate"))
                ).encoded
        }
        question.answer(reply)
    }

    private func reply(to question: NodeQuestion, _ node: AnsweringNode) async -> ReplyEnvelope {
        do {
            let request = try RequestEnvelope(decoding: question.body)
            return try await CommandPrincipal.$current.withValue(request.principal) {
                try await reply(to: request, node)
            }
        } catch {
            logger.debug("a request of another node failed", ["node": "\(question.node)", "error": "\(error)"])
            return .failed(RemoteFailure(error))
        }
    }

    private func reply(to request: RequestEnvelope, _ node: AnsweringNode) async throws -> ReplyEnvelope {
        guard let group = request.group else {
            if let feature = node.answers[request.name] { return .value(try await feature.answer(request.body)) }
            guard let kind = KnownRequests.all.nodes[request.name] else { return unknown(request) }
            let asked = try JSONCoding.decode(kind, from: request.body)
            return .value(try JSONCoding.encode(try await asked.perform(on: node)))
        }
        guard let kind = KnownRequests.all.runs[request.name] else { return unknown(request) }
        guard let engine = try node.engines.runningEngine(of: group) else {
            return .notHere("\(node.core.node) has no replica of \(group)")
        }
        return try ReplyEnvelope(try await engine.attempt(try JSONCoding.decode(kind, from: request.body)))
    }

    private func unknown(_ request: RequestEnvelope) -> ReplyEnvelope {
        .failed(
            RemoteFailure(
                WorkflowError(.unexpectedAnswer, "this node does not know the request '\(request.name)': upgrade it")))
    }
}
