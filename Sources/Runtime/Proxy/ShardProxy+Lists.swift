import FlotillaAPI
import FlotillaIO
import FlotillaValues

// What all shards are asked.

extension ShardProxy {
    func merge(_ request: HTTPRequest, isPaged: Bool) async throws(Problem) -> HTTPResponse {
        let inner = ShardRequest(request, by: name)
        var place = MergedPlace(of: shards.map(\.shard.name))
        if isPaged, let text = request.text("after") {
            guard let known = MergedPlace(text, shards: shards.map(\.shard.name)) else {
                throw .badRequest("after=\(text) is not a valid pagination cursor; use 'next' from the previous page")
            }
            place = known
        }
        var questions: [(shard: String, request: ShardRequest)] = []
        // Only lists take a limit, and each shard tells its part of it.
        let isList = isPaged && request.method != "POST"
        var limit = Int.max
        if isList { limit = try request.number("limit", in: 1...HTTPAPI.listLimitMax) ?? HTTPAPI.listLimitDefault }
        let asked = place.parts.prefix(limit)
        for (number, part) in asked.enumerated() {
            var question = inner
            if isPaged { question.query.removeAll { $0.name == "after" || $0.name == "limit" } }
            if let after = part.after { question.query.append(("after", after)) }
            let portion = limit / asked.count + (number < limit % asked.count ? 1 : 0)
            if isList { question.query.append(("limit", "\(portion)")) }
            questions.append((part.shard, question))
        }
        let answers = await ask(questions)
        return try merged(
            answers, isPaged ? place : nil, wasCut: asked.count < place.parts.count,
            isNewestFirst: request.text("order") == "newest")
    }

    private typealias Outcome = Result<OutgoingAnswer, ShardFailure>

    private func ask(_ questions: [(shard: String, request: ShardRequest)]) async -> [(shard: String, outcome: Outcome)]
    {
        await withTaskGroup(of: (Int, Outcome).self) { group in
            for (number, (shard, request)) in questions.enumerated() {
                group.addTask { [self] in
                    do throws(ShardFailure) { return (number, .success(try await client(shard).send(request))) } catch {
                        return (number, .failure(error))
                    }
                }
            }
            var outcomes: [(Int, Outcome)] = []
            for await outcome in group { outcomes.append(outcome) }
            return outcomes.sorted { $0.0 < $1.0 }.map { (questions[$0.0].shard, $0.1) }
        }
    }

    /// - Parameters:
    ///   - place: where the page began; nil for what has no pages.
    ///   - wasCut: there are shards that were not asked.
    private func merged(
        _ answers: [(shard: String, outcome: Outcome)], _ place: MergedPlace?, wasCut: Bool, isNewestFirst: Bool
    ) throws(Problem) -> HTTPResponse {
        var (merged, missing, reasons) = (MergedAnswer(), [String](), [String]())
        var place = place
        // One that does not answer makes no further page, or whoever reads all pages would never be done.
        var hasMore = wasCut
        for (shard, outcome) in answers {
            switch outcome {
            case .success(let answer) where (200...299).contains(answer.status):
                var members = (try? JSONText(parsing: answer.body))?.members ?? [:]
                if place != nil {
                    let next = members.removeValue(forKey: "next").flatMap { try? $0.value }?.text
                    place?.move(shard, to: next)
                    hasMore = hasMore || next != nil
                }
                merged.add(members, from: shard)
            // All would say the same of a question that is none, or that the client may not ask.
            case .success(let answer) where answer.status < 500: return HTTPResponse(answer)
            case .success(let answer):
                missing.append(shard)
                reasons.append(Problem(answer, from: shard).detail)
            case .failure(let failure):
                missing.append(shard)
                reasons.append(failure.message)
            }
        }
        guard missing.count < answers.count || wasCut else {
            throw .allShardsFailed(reasons.joined(separator: "; "))
        }
        // Where not all are asked for each page, those that answer get their turn.
        if wasCut { for shard in missing { place?.move(shard, to: nil) } }
        if !missing.isEmpty { counts.withLock { $0.partialAnswers += 1 } }
        merged.finish(missing: missing, isNewestFirst: isNewestFirst)
        var members = merged.members
        if let place { members["next"] = hasMore ? .string(place.text) : .null }
        return .json(JSONText.object(members).bytes)
    }
}
