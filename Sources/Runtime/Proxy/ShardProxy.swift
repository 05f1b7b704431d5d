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
            guard (try? table.route(request.method, request.segments))?.traits.contains(.former) == true else {
                return .problem(problem)
            }
            // Clients of scheduled-db read the reason from `error`.
            var response = HTTPResponse.problem(problem)
            let members = (try? JSONText(parsing: response.body))?.members ?? [:]
            response.body = JSONText.object(["error": .string(problem.detail)], members).bytes
            return response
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
        switch (ProxyRoute(request.segments, route), route) {
        case (.live, _): return .json(.object(["status": "live"]))
        case (.ready, _): return try ready()
        case (.shards, _): return .json(description)
        case (.metrics, _): return .text(metrics, contentType: "text/plain; version=0.0.4; charset=utf-8")
        case (.one(let name), let route?) where route.startsRun: return try await fork(request, route, of: name)
        case (.one(let name), let route?):
            return try await ask(ShardRequest(request, by: self.name), route, about: name)
        case (.object(let name), _): return try await call(ShardRequest(request, by: self.name), object: name)
        case (.creation(let creation), let route?): return try await create(request, route, creation)
        case (.all(let isPaged), _): return try await merge(request, isPaged: isPaged)
        case (.shard(let name), _):
            guard let shard = shards.first(where: { $0.shard.name == name }) else {
                throw .notFound("there is no shard \(name); GET /shards lists them")
            }
            var inner = ShardRequest(request, by: self.name)
            inner.path.removeFirst(2)
            return try await passOn(inner, to: shard)
        case (.unknown, _), (_, nil):
            do { _ = try table.route(request.method, segments) } catch { if error.status == 405 { throw error } }
            if segments.starts(with: ["v1", "bulk"]) || segments.starts(with: ["v1", "bulk-operations"]) {
                let names = shards.map(\.shard.name).joined(separator: ", ")
                throw .notFound(
                    "a bulk operation belongs to one shard: send it to /shards/NAME\(request.path) for each of \(names), "
                        + "or use --http PROXY/shards/NAME")
            }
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

    func passOn(_ request: ShardRequest, to shard: ShardClient) async throws(Problem) -> HTTPResponse {
        switch await shard.outcome(of: request) {
        case .success(let answer): return HTTPResponse(answer)
        case .failure(let failure):
            guard request.isRepeatable || !failure.mayHaveArrived else { throw .outcomeUnknown(failure) }
            throw .shardUnavailable(failure, "try again later")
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
            "shard \(shard): " + (value?["detail"]?.text ?? value?["error"]?.text ?? "status \(answer.status)"))
        challenge = answer.header("www-authenticate")
    }
}
