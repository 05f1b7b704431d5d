package import FlotillaIO
import FlotillaValues

/// One HTTP route. Routing, authorization, validation, OpenAPI, the audit log and the proxy all derive from it.
package struct Route: Sendable {
    package typealias Handler = @Sendable (Call) async throws -> HTTPResponse

    /// The body of a response.
    package enum Answer: Hashable, Sendable {
        case nothing
        case json(Schema)
        /// Server-sent events, for clients that accept them.
        case jsonOrEvents(Schema)
        /// Other media types, such as "text/plain".
        case text([String])
    }

    package struct Traits: OptionSet, Sendable {
        /// The body is required, although each of its members is optional.
        package static let needsBody = Traits(rawValue: 1)
        /// The handler parses the body, which `body` only documents.
        package static let parsesBody = Traits(rawValue: 2)
        package static let ignoresQuery = Traits(rawValue: 4)
        /// The query selects what a bulk operation changes, so an empty parameter is an error.
        package static let selects = Traits(rawValue: 16)
        /// A route of scheduled-db, which ignores unknown input and has its own error format.
        package static let former: Traits = [Traits(rawValue: 8), .parsesBody, .ignoresQuery]

        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }
    }

    package let method: String
    /// Parts in braces are parameters.
    package let path: String
    package let need: AccessNeed
    /// The name in generated clients, such as "startRun".
    package let name: String
    package let summary: String
    package let shard: ShardKey
    package let resend: Resend
    /// By name. Optional ones end in "?".
    package let query: [String: Schema]
    /// The members of the request's JSON object, named as in `query`; nil if the route has no body.
    package let body: [String: Schema]?
    package let traits: Traits
    /// By status. Every route can also respond with an error.
    package let answers: [Int: Answer]
    let handler: Handler
    let parts: [String]
    /// `query` and `body` without the "?".
    let parameters: [String: Schema]
    let members: [String: Schema]

    /// - Parameters:
    ///   - line: the method and the path, such as "GET /v1/workflows/{id}".
    ///   - resend: by default always for GET and PUT, and otherwise never.
    ///   - returns: the JSON of status 200. Without it and `answers`, the route responds with 204.
    package init(
        _ line: String, _ need: AccessNeed, _ name: String, _ summary: String, shard: ShardKey = .deployment,
        resend: Resend? = nil, query: [String: Schema] = [:], body: [String: Schema]? = nil, traits: Traits = [],
        returns: Schema? = nil,
        answers: [Int: Answer] = [204: .nothing], handler: @escaping Handler
    ) {
        method = String(line.prefix { $0 != " " })
        path = String(line.dropFirst(method.count + 1))
        parts = path.split(separator: "/").map(String.init)
        (self.need, self.name, self.summary, self.shard) = (need, name, summary, shard)
        (self.query, self.body, self.traits, self.handler) = (query, body, traits, handler)
        self.resend = resend ?? (method == "GET" || method == "PUT" ? .always : .never)
        var returns = returns
        // Behind a proxy, any answer of all shards can be partial.
        if case .all = shard, case .members(let members)? = returns, members["unavailable"] == nil {
            returns = .members(members.merging(["unavailable?": .list(.text)]) { $1 })
        }
        self.answers = returns.map { [200: .json($0)] } ?? answers
        parameters = Schema.byName(query)
        members = Schema.byName(body ?? [:])
    }

    /// The names in the path's braces.
    package var pathParameters: [String] {
        parts.filter { $0.hasPrefix("{") }.map { String($0.dropFirst().dropLast()) }
    }

    /// The values of `pathParameters` in a path that matches.
    package func arguments(in segments: [String]) -> [String] {
        zip(parts, segments).filter { $0.0.hasPrefix("{") }.map(\.1)
    }

    /// Whether an empty parameter, taken as missing, would widen a change.
    var refusesEmptyParameters: Bool {
        if case .all = shard, method != "GET" { true } else { traits.contains(.selects) }
    }

    /// Whether the audit log records a successful request.
    var isAudited: Bool { method != "GET" && (need == .operator || need == .admin) }
}

/// How a proxy finds the shard that answers a route.
package enum ShardKey: Hashable, Sendable {
    /// Each deployment has its own, such as its nodes. A proxy serves it only under /shards/NAME.
    case deployment
    /// The first path parameter is a workflow ID.
    case run
    /// The first path parameter is the name that the resource was created with.
    case name
    /// The first two path parameters are a durable object's type and key.
    case object
    /// The first path parameter is an awakeable's token.
    case awakeable
    /// The body names a new resource.
    case creation(Creation)
    /// All shards answer, and the proxy merges the answers.
    case all(isPaged: Bool)

    package struct Creation: Hashable, Sendable {
        /// The member of the body that holds the name.
        package var nameMember: String
        /// Whether the proxy may choose the name, and send the same request twice.
        package var isRepeatable: Bool
        /// Whether the body may be a list of jobs.
        package var takesBatches: Bool

        package init(nameMember: String = "id", isRepeatable: Bool = true, takesBatches: Bool = false) {
            (self.nameMember, self.isRepeatable, self.takesBatches) = (nameMember, isRepeatable, takesBatches)
        }
    }
}
