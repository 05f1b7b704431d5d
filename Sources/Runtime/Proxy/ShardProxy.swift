import FlotillaAPI
package import FlotillaIO
import FlotillaValues

/// Answers for several deployments as if they were one. It keeps nothing: what it knows follows from its
/// configuration, so that any number of proxies may stand side by side.
package final class ShardProxy: Sendable {
    package let map: ShardMap
    /// Where ids belonged before shards were added or taken away.
    package let formerMap: ShardMap?
    /// In the order of the configuration.
    package let shards: [ShardClient]
    let movesNamed: Bool
    private let table: RouteTable
    private let browsers: BrowserGuard
    let loop: any Loop
    /// How it is called in `Via`: another name for each process, so that a request that comes back is known.
    let name: String
    let counts = Lock(Counts())

    struct Counts {
        /// Creations that another shard took than the first one asked.
        var movedCreations: UInt64 = 0
        /// Lists and counts that lack a shard.
        var partialAnswers: UInt64 = 0
    }

    package init(_ configuration: ProxyConfiguration, loop: any Loop, sender: any HTTPSender) throws(ProxyError) {
        (map, formerMap) = try configuration.maps()
        shards = configuration.shards.map {
            ShardClient($0, loop: loop, sender: sender, logger: configuration.logger)
        }
        (movesNamed, table, browsers) = (configuration.movesNamed, configuration.table, configuration.browsers)
        self.loop = loop
        name = "flotilla-proxy-" + String(UInt32.random(in: .min ... .max), radix: 16)
    }

    /// Answers one request; never throws, whatever comes.
    package func respond(to request: HTTPRequest) async -> HTTPResponse {
        do throws(Problem) {
            return try await answer(request)
        } catch {
            let problem: Problem =
                Task.isCancelled ? .unavailable("this proxy is shutting down; use another one") : error
            if problem.retryAfter != nil, request.wantsEvents { return .retryingEvents(problem.detail) }
            return .problem(problem)
        }
    }

    private func answer(_ request: HTTPRequest) async throws(Problem) -> HTTPResponse {
        guard request.list("via")?.contains(name) != true else {
            throw Problem(
                "loop", "Proxy loop", status: 508, "a shard of this proxy has the proxy's own address")
        }
        try request.checkPath()
        let segments = Array(request.segments.dropFirst(request.segments.first == "shards" ? 2 : 0))
        let route = try? table.route(request.method, segments)
        try browsers.check(request, need: route?.need)
        // Merging rewrites the query, so a shard would not see every mistake in it.
        try route?.checkQuery(of: request)
        switch ProxyRoute(request.segments, route) {
        case .live: return .json(.object(["status": "live"]))
        case .ready: return try ready()
        case .shards: return .json(description)
        case .metrics: return .text(metrics, contentType: "text/plain; version=0.0.4; charset=utf-8")
        case .one(let name): return try await ask(request, about: name)
        case .object(let name): return try await call(request, name)
        case .creation(let creation): return try await create(request, creation)
        case .all(let isPaged): return try await merge(request, isPaged: isPaged)
        case .shard(let name):
            guard let shard = shards.first(where: { $0.shard.name == name }) else {
                throw .notFound("there is no shard \(name); GET /shards lists them")
            }
            var inner = ShardRequest(request, by: self.name)
            inner.path.removeFirst(2)
            return try await passOn(inner, to: shard)
        case .unknown:
            do { _ = try table.route(request.method, segments) } catch { if error.status == 405 { throw error } }
            throw .notFound(
                "this proxy has no route \(request.path): resources of a single fleet are at paths such as "
                    + "/shards/NAME/v1/nodes")
        }
    }

    func client(_ name: String) -> ShardClient {
        guard let client = shards.first(where: { $0.shard.name == name }) else {
            preconditionFailure("the map names \(name), which is no shard")
        }
        return client
    }

    // MARK: What is in one shard

    /// Asks where a thing belongs, and then where else it may be.
    private func ask(_ request: HTTPRequest, about name: String) async throws(Problem) -> HTTPResponse {
        let inner = ShardRequest(request, by: self.name)
        let likely = likelyPlaces(of: name)
        let others = shards.map(\.shard.name).filter { !likely.contains($0) }
        var missing: OutgoingAnswer?
        var failure: ShardFailure?
        for place in likely + others {
            let isLikely = likely.contains(place)
            // A shard that is down must not cost the others a look-up for each request that it does not answer.
            guard isLikely || failure == nil || ProxyRoute.isMadeByShards(name) else { break }
            do throws(ShardFailure) {
                let answer = try await client(place).send(inner)
                guard answer.status == 404 else { return HTTPResponse(answer) }
                missing = missing ?? answer
            } catch {
                guard inner.isRepeatable || !error.mayHaveArrived else { throw .outcomeUnknown(error) }
                if isLikely { failure = failure ?? error }
            }
        }
        if let failure { throw .shardUnavailable(failure, "'\(name)' belongs there") }
        guard let missing else { preconditionFailure("\(name) belongs nowhere") }
        return HTTPResponse(missing)
    }

    /// Where a thing belongs, and where it went before shards were added, or while its own could not be reached.
    func likelyPlaces(of name: String) -> [String] {
        var places = Array(map.order(of: name).prefix(movesNamed ? 2 : 1))
        if let former = formerMap?.home(of: name), !places.contains(former) { places.append(former) }
        return places
    }

    /// An object begins where it is called first, so that it is called in one place alone.
    private func call(_ request: HTTPRequest, _ name: String) async throws(Problem) -> HTTPResponse {
        let inner = ShardRequest(request, by: self.name)
        var home = map.home(of: name)
        if let former = formerMap?.home(of: name), former != home {
            var look = inner
            (look.method, look.body, look.query, look.isRepeatable) = ("GET", [], [], true)
            look.path.removeLast()
            if try await isThere(look, in: former) { home = former }
        }
        return try await passOn(inner, to: client(home))
    }

    /// - Parameter look: a request whose answer is 404 where the thing is not.
    /// - Throws: what the shard says where it is neither.
    func isThere(_ look: ShardRequest, in place: String) async throws(Problem) -> Bool {
        let answer: OutgoingAnswer
        do throws(ShardFailure) { answer = try await client(place).send(look) } catch {
            throw .shardUnavailable(error, "it may have the resource from before shards were added")
        }
        if answer.status == 404 { return false }
        guard (200...299).contains(answer.status) else { throw Problem(answer, from: place) }
        return true
    }

    func passOn(_ request: ShardRequest, to shard: ShardClient) async throws(Problem) -> HTTPResponse {
        do throws(ShardFailure) { return HTTPResponse(try await shard.send(request)) } catch {
            guard request.isRepeatable || !error.mayHaveArrived else { throw .outcomeUnknown(error) }
            throw .shardUnavailable(error, "try again later")
        }
    }
}

extension Problem {
    static func shardUnavailable(_ failure: ShardFailure, _ remark: String) -> Problem {
        Problem("shard-unavailable", "A shard is unavailable", status: 503, "\(failure.message); \(remark)")
    }

    /// For what may not be sent again without a thought.
    static func outcomeUnknown(_ failure: ShardFailure) -> Problem {
        Problem(
            "outcome-unknown", "Outcome unknown", status: 502,
            "\(failure.message), and may have executed the request: check before you retry")
    }

    static func allShardsFailed(_ detail: String) -> Problem {
        Problem("all-shards-failed", "All shards are unavailable", status: 503, detail)
    }

    /// What a shard has said, where its answer cannot be passed on as it is.
    init(_ answer: OutgoingAnswer, from shard: String) {
        let value = try? JSONValue(parsing: answer.body)
        self.init(
            "shard-refused", value?["title"]?.text ?? "A shard rejected the request", status: answer.status,
            "shard \(shard): " + (value?["detail"]?.text ?? "status \(answer.status)"))
        challenge = answer.header("www-authenticate")
    }
}
