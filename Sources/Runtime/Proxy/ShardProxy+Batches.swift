import FlotillaAPI
import FlotillaIO
import FlotillaValues

// Many new jobs in one request: each shard gets its own, and the answers come back in the order of the request.

extension ShardProxy {
    /// As a node takes them.
    private static let batchMax = 1_000

    private typealias Portion = [(index: Int, place: Placement.Place)]

    func createBatch(
        _ documents: [RawJSON], _ request: ShardRequest, _ creation: ShardKey.Creation
    ) async throws(Problem) -> HTTPResponse {
        guard (1...Self.batchMax).contains(documents.count) else {
            throw .badRequest("jobs must be a list of 1 to \(Self.batchMax) jobs")
        }
        let jobs = documents.map { NewResource($0, creation) }
        var placement = try await Placement(of: jobs, in: request.lookUp(request.path), by: self)
        var results = [JSONText?](repeating: nil, count: jobs.count)
        var (refusal, mayHaveCreated) = (OutgoingAnswer?.none, false)
        // A further round has only jobs that have certainly not arrived anywhere.
        while results.contains(nil) {
            var portions: [String: Portion] = [:]
            for index in jobs.indices where results[index] == nil {
                do throws(Problem) {
                    let place = try placement.place(jobs[index])
                    portions[place.shard, default: []].append((index, place))
                } catch {
                    results[index] = Self.result(error, id: jobs[index].givenName)
                }
            }
            let sent = portions.map { (shard: $0.key, portion: $0.value) }
            let outcomes = await concurrently(sent) { [self] shard, portion in
                var request = request
                let list = RawJSON(elements: portion.map { jobs[$0.index].document(for: $0.place) })
                request.body = Array(RawJSON(members: [("jobs", list)]).bytes)
                return await client(shard).outcome(of: request)
            }
            for ((shard, portion), outcome) in zip(sent, outcomes) {
                switch outcome {
                case .failure(let failure) where !failure.mayHaveArrived:
                    placement.avoid(shard, after: failure)
                    continue
                case .success(let answer) where (400...499).contains(answer.status): refusal = answer
                default: mayHaveCreated = true
                }
                for (job, result) in zip(portion, self.results(of: portion, from: shard, outcome)) {
                    results[job.index] = result
                }
            }
        }
        // A node refuses the whole request for its credentials, and not each job.
        if let refusal, !mayHaveCreated { return HTTPResponse(refusal) }
        return .json(JSONText.object(["jobs": .array(results.map { $0 ?? .null })]).bytes)
    }

    /// One for each job. A job that may have been created has the ID to retry with.
    private func results(of portion: Portion, from shard: String, _ outcome: ShardClient.Outcome) -> [JSONText] {
        let answer: OutgoingAnswer
        switch outcome {
        case .success(let given): answer = given
        case .failure(let failure):
            return portion.map { Self.result(.mayBeThere(failure.message, $0.place.name ?? ""), id: $0.place.name) }
        }
        let results = (try? JSONText(parsing: answer.body))?.members["jobs"]?.elements ?? []
        guard answer.status == 200, results.count == portion.count else {
            var problem = Problem(answer, from: shard)
            if problem.status < 400 { problem.status = 502 }
            return portion.map { Self.result(problem, id: $0.place.name) }
        }
        counts.withLock { $0.movedCreations += UInt64(portion.count(where: \.place.isMoved)) }
        return zip(portion, results).map { job, result in
            let members = result.members
            guard members["status"] == .integer(503), let name = job.place.name else { return result }
            return .object(members.merging(["id": .string(name)]) { known, _ in known })
        }
    }

    /// As a node answers for one job of many.
    private static func result(_ problem: Problem, id: String?) -> JSONText {
        var members: [String: JSONText] = [
            "status": .integer(Int64(problem.status)), "detail": .string(problem.detail),
        ]
        members["id"] = id.map(JSONText.string)
        return .object(members)
    }
}
