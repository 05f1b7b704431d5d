import FlotillaAPI
import FlotillaIO
import FlotillaValues

// What begins with a request. A thing whose name the client has chosen is created in the shard that it belongs to, and
// nowhere else: the client may have asked for it before. For one without a name there is a choice, since the proxy
// makes a name that belongs to a shard that answers.

extension ShardProxy {
    func create(_ request: HTTPRequest, _ creation: ShardKey.Creation) async throws(Problem) -> HTTPResponse {
        var inner = ShardRequest(request, by: name)
        inner.isRepeatable = creation.isRepeatable
        guard let document = try? JSONText(parsing: request.body), document.bytes.first == UInt8(ascii: "{") else {
            return try await refusal(of: inner)
        }
        let members = document.members
        if creation.takesBatches, let batch = members["jobs"], members.count == 1, batch.bytes != Array("[]".utf8) {
            return try await createBatch(batch.elements, inner, creation)
        }
        switch try NewName(of: members, creation, map) {
        case .given(let name): return try await create(name, in: members["namespace"], inner, creation)
        case .open(let shard): return try await createNew(members, in: shard, inner, creation)
        case .unreadable: return try await refusal(of: inner)
        }
    }

    /// Any shard says best what is wrong with a request that none can carry out.
    private func refusal(of request: ShardRequest) async throws(Problem) -> HTTPResponse {
        var failures: [ShardFailure] = []
        for shard in shards {
            do throws(ShardFailure) { return HTTPResponse(try await shard.send(request)) } catch {
                failures.append(error)
                guard request.isRepeatable || !error.mayHaveArrived else { throw .outcomeUnknown(error) }
            }
        }
        throw .allShardsFailed(failures.map(\.message).joined(separator: "; "))
    }

    // MARK: Named by the client

    private func create(
        _ name: String, in namespace: JSONText?, _ request: ShardRequest, _ creation: ShardKey.Creation
    ) async throws(Problem) -> HTTPResponse {
        let places = try await placesForNew(name, in: namespace, request)
        for (index, place) in places.enumerated() {
            do throws(ShardFailure) {
                let answer = try await client(place).send(request)
                if index > 0 { counts.withLock { $0.movedCreations += 1 } }
                return HTTPResponse(answer)
            } catch {
                guard !error.mayHaveArrived else {
                    throw creation.isRepeatable ? .mayBeThere(error.message, name) : .outcomeUnknown(error)
                }
                guard index + 1 < places.count else {
                    throw .shardUnavailable(error, "'\(name)' belongs there: retry later, with the same name")
                }
            }
        }
        preconditionFailure("'\(name)' belongs nowhere")
    }

    /// Where a thing with this name is to be created: where it is if it was there before shards were added, else where
    /// it belongs. Behind that stands where it goes if that shard cannot be reached.
    func placesForNew(
        _ name: String, in namespace: JSONText? = nil, _ request: ShardRequest
    ) async throws(Problem) -> [String] {
        let order = map.order(of: name)
        var look = request
        (look.method, look.body, look.isRepeatable) = ("GET", [], true)
        look.path.append(name)
        if let namespace = namespace.flatMap({ try? $0.value })?.text { look.query = [("namespace", namespace)] }
        if let former = formerMap?.home(of: name), former != order[0], try await isThere(look, in: former) {
            return [former]
        }
        guard movesNamed, order.count > 1 else { return [order[0]] }
        // While the next one cannot be asked, nothing new goes there either.
        let isMoved = (try? await isThere(look, in: order[1])) ?? false
        return isMoved ? [order[1]] : Array(order.prefix(2))
    }

    // MARK: Named here

    private func createNew(
        _ members: [String: JSONText], in shard: String?, _ request: ShardRequest, _ creation: ShardKey.Creation
    ) async throws(Problem) -> HTTPResponse {
        var failures: [ShardFailure] = []
        for place in shard.map({ [$0] }) ?? anyOrder() {
            let name = newName(in: place)
            var request = request
            request.body = JSONText.object(members.merging([creation.nameMember: .string(name)]) { $1 }).bytes
            let answer: OutgoingAnswer
            do throws(ShardFailure) { answer = try await client(place).send(request) } catch {
                guard !error.mayHaveArrived else { throw .mayBeThere(error.message, name) }
                failures.append(error)
                continue
            }
            if !failures.isEmpty { counts.withLock { $0.movedCreations += 1 } }
            // 507 says that nothing was created: too many jobs are open.
            guard answer.status < 500 || answer.status == 507 else {
                throw .mayBeThere(Problem(answer, from: place).detail, name)
            }
            return HTTPResponse(answer)
        }
        if shard != nil, let failure = failures.first {
            throw .shardUnavailable(failure, "its dependencies are there: create it later")
        }
        throw .allShardsFailed(failures.map(\.message).joined(separator: "; "))
    }

    /// The shards that take new things, in an order that favours each as its weight says.
    func anyOrder() -> [String] { map.order(of: "\(UInt64.random(in: .min ... .max))") }

    func newName(in shard: String) -> String {
        var generator = SystemRandomNumberGenerator()
        return map.newID(in: shard, at: loop.wallNow, using: &generator)
    }
}

/// How a new thing is called, as far as its body says.
enum NewName: Hashable {
    case given(String)
    /// The proxy chooses a name that belongs to this shard; nil for any.
    case open(shard: String?)
    /// A shard has to say what is wrong with it.
    case unreadable

    /// - Throws: where it is to come after jobs of other shards, since a job waits for those of its own deployment
    ///   only.
    init(
        of members: [String: JSONText], _ creation: ShardKey.Creation, _ map: ShardMap
    ) throws(Problem) {
        let before = members["after"]?.elements.compactMap { (try? $0.value)?.text } ?? []
        let shards = Set(before.map(map.home))
        guard shards.count < 2 else {
            throw .unprocessable(
                "\(before.joined(separator: ", ")) are in different shards: a job cannot depend on all of them")
        }
        switch members[creation.nameMember].flatMap({ try? $0.value }) ?? .null {
        case .string(let name) where !name.isEmpty:
            guard shards.isEmpty || shards == [map.home(of: name)] else {
                throw .unprocessable(
                    "'\(name)' belongs to another shard than \(before.joined(separator: ", ")): omit its ID to get "
                        + "one in that shard")
            }
            self = .given(name)
        case .null where creation.isRepeatable: self = .open(shard: shards.first)
        case _: self = .unreadable
        }
    }
}

extension Problem {
    /// For what can be sent again under its name without being there twice.
    static func mayBeThere(_ reason: String, _ name: String) -> Problem {
        Problem(
            "outcome-unknown", "Outcome unknown", status: 503,
            "\(reason). It may have been created: retry with the ID '\(name)', which creates it only once")
    }
}
