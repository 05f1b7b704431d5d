import FlotillaAPI
import FlotillaIO
import FlotillaValues

// Lists, counts and bulk changes, which go to all shards.

extension ShardProxy {
    /// One shard's answer.
    private struct Part {
        var shard: String
        var members: [String: JSONText]

        var next: String? { members["next"].flatMap { try? $0.value }?.text }
        /// The name of the member that has the page's elements.
        var list: String? { members.first { $0.key != "unavailable" && $0.value.isArray }?.key }
    }

    private struct Answers {
        var parts: [Part] = []
        var missing: [(shard: String, reason: String)] = []
        /// A shard's 4xx, which is about the request and not about the shard.
        var refusal: OutgoingAnswer?
    }

    func merge(_ request: HTTPRequest, isPaged: Bool) async throws(Problem) -> HTTPResponse {
        let inner = ShardRequest(request, by: name)
        var place = MergedPlace(of: shards.map(\.shard.name))
        if isPaged, let text = request.text("after") {
            guard let known = MergedPlace(text, shards: shards.map(\.shard.name)) else {
                throw .badRequest("after=\(text) is not a valid pagination cursor; use 'next' from the previous page")
            }
            place = known
        }
        let (isRead, isNewestFirst) = (inner.method == "GET", request.text("order") == "newest")
        var limit: Int?
        if isPaged, isRead {
            limit = try request.number("limit", in: 1...HTTPAPI.listLimitMax) ?? HTTPAPI.listLimitDefault
        }
        let start = place
        func question(_ shard: String, limit: Int?) -> (shard: String, request: ShardRequest) {
            var question = inner
            if isPaged { question.query.removeAll { $0.name == "after" || ($0.name == "limit" && limit != nil) } }
            if let after = start.after(in: shard) { question.query.append(("after", after)) }
            if let limit { question.query.append(("limit", "\(limit)")) }
            return (shard, question)
        }
        var answers = await ask(place.parts.map { question($0.shard, limit: limit) })
        var waiting: Set<String> = []
        if let limit, answers.refusal == nil {
            waiting = await cut(&answers, to: limit, isNewestFirst: isNewestFirst, question)
        }
        // A change that some shards have made is reported, even if another has refused it.
        if let refusal = answers.refusal, isRead || answers.parts.isEmpty { return HTTPResponse(refusal) }
        guard !answers.parts.isEmpty else {
            throw .allShardsFailed(answers.missing.map(\.reason).joined(separator: "; "))
        }
        var merged = MergedAnswer()
        for part in answers.parts {
            if !waiting.contains(part.shard) { place.move(part.shard, to: part.next) }
            merged.add(part.members, from: part.shard)
        }
        if !answers.missing.isEmpty { counts.withLock { $0.partialAnswers += 1 } }
        merged.finish(missing: answers.missing.map(\.shard), isNewestFirst: isNewestFirst)
        var members = merged.members
        // A missing shard makes no further page, or a client that reads all pages would never be done.
        let hasMore = !waiting.isEmpty || answers.parts.contains { $0.next != nil }
        if isPaged { members["next"] = hasMore ? .string(place.text) : .null }
        return .json(JSONText.object(members).bytes)
    }

    /// Reduces the shards' pages to the first `limit` elements of all. Cursors are opaque, so a shard that contributes
    /// only a part of its page is asked again for that part.
    /// - Returns: the shards whose elements all belong to later pages.
    private func cut(
        _ answers: inout Answers, to limit: Int, isNewestFirst: Bool,
        _ question: (_ shard: String, _ limit: Int?) -> (shard: String, request: ShardRequest)
    ) async -> Set<String> {
        let lists = answers.parts.map { part in part.list.flatMap { part.members[$0]?.elements } ?? [] }
        let shares = MergedAnswer.shares(of: lists, limit: limit, isNewestFirst: isNewestFirst)
        var (kept, waiting) = ([Part](), Set<String>())
        var again: [(shard: String, request: ShardRequest)] = []
        for (index, var part) in answers.parts.enumerated() {
            if shares[index] == lists[index].count {
                kept.append(part)
            } else if shares[index] > 0 {
                again.append(question(part.shard, shares[index]))
            } else {
                if let list = part.list { part.members[list] = .array([]) }
                kept.append(part)
                waiting.insert(part.shard)
            }
        }
        let second = await ask(again)
        answers = Answers(
            parts: kept + second.parts, missing: answers.missing + second.missing, refusal: second.refusal)
        return waiting
    }

    private func ask(_ questions: [(shard: String, request: ShardRequest)]) async -> Answers {
        let outcomes = await concurrently(questions) { [self] in await client($0.shard).outcome(of: $0.request) }
        var answers = Answers()
        for ((shard, _), outcome) in zip(questions, outcomes) {
            switch outcome {
            case .success(let answer) where (200...299).contains(answer.status):
                if let members = (try? JSONText(parsing: answer.body))?.members, !members.isEmpty {
                    answers.parts.append(Part(shard: shard, members: members))
                } else {
                    answers.missing.append((shard, "shard \(shard): the response is not a JSON object"))
                }
            case .success(let answer):
                if (400...499).contains(answer.status) { answers.refusal = answers.refusal ?? answer }
                answers.missing.append((shard, Problem(answer, from: shard).detail))
            case .failure(let failure): answers.missing.append((shard, failure.message))
            }
        }
        return answers
    }
}
