package import FlotillaAPI
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// What a proxy has to know of a request: whom it concerns. Everything else is between the client and the shard.
package enum ProxyRoute: Hashable, Sendable {
    case live, ready, shards, metrics
    /// What is in one shard, under the name that it was created by.
    case one(name: String)
    /// The same for what begins with the first call, wherever that arrives.
    case object(name: String)
    case creation(ShardKey.Creation)
    /// What all shards have. With pages, where each goes on.
    case all(isPaged: Bool)
    /// What is asked of the shard that the path names.
    case shard(String)
    /// What a deployment keeps for itself, such as its nodes.
    case unknown

    /// - Parameter route: of the request in the nodes' table; nil if it has none.
    package init(_ path: [String], _ route: Route?) {
        switch path {
        case ["health"], ["health", "ready"]: self = .ready
        case ["health", "live"]: self = .live
        case ["metrics"]: self = .metrics
        case ["shards"]: self = .shards
        case _ where path.first == "shards": self = .shard(path[1])
        default: self = route.map { Self($0, $0.arguments(in: path)) } ?? .unknown
        }
    }

    private init(_ route: Route, _ arguments: [String]) {
        switch route.shard {
        case .deployment: self = .unknown
        case .run: self = .one(name: InternalID.givenName(of: arguments[0]))
        case .name: self = .one(name: arguments[0])
        case .object:
            let name = ObjectNames.id(arguments[0], arguments[1])
            self = route.method == "POST" ? .object(name: name) : .one(name: name)
        case .awakeable:
            self = .one(name: InternalID.givenName(of: AwakeableToken(arguments[0])?.run.workflowID ?? arguments[0]))
        case .creation(let creation): self = .creation(creation)
        case .all(let isPaged): self = .all(isPaged: isPaged)
        }
    }

    /// The schedule or recurring job that has started NAME@TIME, and whose shard has it; nil for other IDs.
    package static func schedule(of id: String) -> String? {
        guard let mark = id.lastIndex(of: "@"), mark != id.startIndex else { return nil }
        let time = String(id[mark...].dropFirst())
        return time.hasSuffix("Z") && WallTime(rfc3339: time) != nil ? String(id[..<mark]) : nil
    }

    /// Whether a deployment may have made the id by itself: those of children, of a schedule's runs and of forks. They
    /// are where the run is that they come from, whatever their own hash.
    package static func isMadeByShards(_ name: String) -> Bool {
        name.contains { $0 == "/" || $0 == "@" } || GeneratedID(name) != nil
    }
}
