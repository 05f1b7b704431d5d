import FlotillaAPI
import FlotillaIO
import FlotillaValues

// Many new jobs in one request: each shard gets its own, and the answers come back in the order of the request.

extension ShardProxy {
    /// As a node takes them.
    private static let batchMax = 1_000
    /// So many names are looked up at the same time.
    private static let breadth = 50

    private struct Item {
        var members: [String: JSONText]
        var name: NewName
        /// Nil once it is answered.
        var place: String?
    }

    func createBatch(
        _ documents: [JSONText], _ request: ShardRequest, _ creation: ShardKey.Creation
    ) async throws(Problem) -> HTTPResponse {
        guard documents.count <= Self.batchMax else {
            throw .badRequest("jobs must be a list of 1 to \(Self.batchMax) jobs")
        }
        var answers = [JSONText?](repeating: nil, count: documents.count)
        var items: [Item] = []
        for (index, document) in documents.enumerated() {
            var item = Item(members: document.members, name: .unreadable)
            do throws(Problem) { item.name = try NewName(of: item.members, creation, map) } catch {
                answers[index] = Self.answer(error)
            }
            items.append(item)
        }
        await place(&items, &answers, request)
        // Nothing that is sent again by another round has arrived before.
        var down: Set<String> = []
        while true {
            var portions: [String: [Int]] = [:]
            for index in items.indices where answers[index] == nil {
                if let place = items[index].place { portions[place, default: []].append(index) }
            }
            guard !portions.isEmpty else { break }
            for (place, outcome) in await send(portions, of: items, request) {
                let indices = portions[place] ?? []
                switch outcome {
                case .success(let answer): take(answer, from: place, for: indices, &answers, items)
                case .failure(let failure):
                    down.insert(place)
                    for index in indices { giveUp(index, failure, &items, &answers, down) }
                }
            }
        }
        return .json(JSONText.object(["jobs": .array(answers.map { $0 ?? .null })]).bytes)
    }

    /// Chooses a shard for each, and a name for those that have none.
    private func place(_ items: inout [Item], _ answers: inout [JSONText?], _ request: ShardRequest) async {
        let named = items.indices.filter { answers[$0] == nil }
        for start in stride(from: 0, to: named.count, by: Self.breadth) {
            let portion = named[start..<min(named.count, start + Self.breadth)]
            let names = items.map(\.name)
            let found = await withTaskGroup(of: (Int, Result<String, Problem>).self) { group in
                for index in portion {
                    group.addTask { [self] in (index, await home(of: names[index], request)) }
                }
                var found: [(Int, Result<String, Problem>)] = []
                for await place in group { found.append(place) }
                return found
            }
            for (index, place) in found {
                switch place {
                case .success(let place): setPlace(place, &items[index])
                case .failure(let problem): answers[index] = Self.answer(problem)
                }
            }
        }
    }

    private func home(of name: NewName, _ request: ShardRequest) async -> Result<String, Problem> {
        switch name {
        case .given(let name):
            do throws(Problem) { return .success(try await placesForNew(name, request)[0]) } catch {
                return .failure(error)
            }
        case .open(let shard): return .success(shard ?? anyOrder()[0])
        case .unreadable: return .success(anyOrder()[0])
        }
    }

    private func setPlace(_ place: String, _ item: inout Item) {
        item.place = place
        if case .open = item.name { item.members["id"] = .string(newName(in: place)) }
    }

    private func send(
        _ portions: [String: [Int]], of items: [Item], _ request: ShardRequest
    ) async -> [(String, Result<OutgoingAnswer, ShardFailure>)] {
        await withTaskGroup(of: (String, Result<OutgoingAnswer, ShardFailure>).self) { group in
            for (place, indices) in portions {
                var request = request
                let jobs = indices.map { JSONText.object(items[$0].members) }
                request.body = JSONText.object(["jobs": .array(jobs)]).bytes
                group.addTask { [self, request] in
                    do throws(ShardFailure) { return (place, .success(try await client(place).send(request))) } catch {
                        return (place, .failure(error))
                    }
                }
            }
            var outcomes: [(String, Result<OutgoingAnswer, ShardFailure>)] = []
            for await outcome in group { outcomes.append(outcome) }
            return outcomes
        }
    }

    private func take(
        _ answer: OutgoingAnswer, from place: String, for indices: [Int], _ answers: inout [JSONText?], _ items: [Item]
    ) {
        let made = (try? JSONText(parsing: answer.body))?.members["jobs"]?.elements ?? []
        guard answer.status == 200, made.count == indices.count else {
            let problem = Problem(answer, from: place)
            for index in indices { answers[index] = Self.answer(problem, id: items[index].members["id"]) }
            return
        }
        for (index, answer) in zip(indices, made) { answers[index] = answer }
    }

    /// A shard has not answered: what it certainly has not, and has no name of its client's, goes to another.
    private func giveUp(
        _ index: Int, _ failure: ShardFailure, _ items: inout [Item], _ answers: inout [JSONText?], _ down: Set<String>
    ) {
        let id = items[index].members["id"]
        guard !failure.mayHaveArrived else {
            let name = id.flatMap { try? $0.value }?.text ?? ""
            answers[index] = Self.answer(.mayBeThere(failure.message, name), id: id)
            return
        }
        guard case .open(shard: nil) = items[index].name, let next = anyOrder().first(where: { !down.contains($0) })
        else {
            answers[index] = Self.answer(.shardUnavailable(failure, "create it later"), id: id)
            return
        }
        counts.withLock { $0.movedCreations += 1 }
        setPlace(next, &items[index])
    }

    /// As a node answers for one job of many.
    private static func answer(_ problem: Problem, id: JSONText? = nil) -> JSONText {
        var members: [String: JSONText] = [
            "status": .integer(Int64(problem.status)), "detail": .string(problem.detail),
        ]
        members["id"] = id
        return .object(members)
    }
}
