import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// A resource that a request creates, as far as its shard depends on it.
struct NewResource: Sendable {
    enum Name: Hashable {
        case given(String)
        /// The proxy chooses one that belongs to the shard.
        case open
        /// The request is invalid, and any shard can say why.
        case unreadable
    }

    let name: Name
    /// The IDs of the jobs that it waits for.
    let dependencies: [String]
    private let document: RawJSON
    private let members: [RawJSON.Member]
    private let nameMember: String

    init(_ document: RawJSON, _ creation: ShardKey.Creation) {
        let parsed = document.members
        (self.document, members, nameMember) = (document, parsed ?? [], creation.nameMember)
        let names = members.filter { $0.name == creation.nameMember }.map(\.value)
        if parsed == nil || names.count > 1 {
            name = .unreadable
        } else if let value = names.first, !value.isNull {
            name = value.text.flatMap { $0.isEmpty ? nil : .given($0) } ?? .unreadable
        } else {
            name = creation.isRepeatable ? .open : .unreadable
        }
        let after = creation.takesBatches && name != .unreadable ? members.first { $0.name == "after" } : nil
        dependencies = after?.value.elements?.compactMap(\.text).filter { !$0.isEmpty } ?? []
    }

    var givenName: String? { if case .given(let name) = name { name } else { nil } }

    /// What its shard gets.
    func document(for place: Placement.Place) -> RawJSON {
        guard name == .open, let chosen = place.name else { return document }
        let member = (name: nameMember, value: RawJSON(JSONText.string(chosen).bytes[...]))
        return RawJSON(members: [member] + members.filter { $0.name != nameMember })
    }
}

/// Chooses the shards for the new resources of one request, by the same rules for one resource and for a batch.
///
/// A resource that the client has named goes to the shard that has it or that it belongs to, because the client may have
/// sent it before. Any other goes to a shard that responds. A job goes to the shard of its dependencies.
struct Placement {
    struct Place: Sendable {
        var shard: String
        /// Nil if the request is invalid.
        var name: String?
        /// Whether its first choice was unavailable.
        var isMoved: Bool
    }

    /// How many names are looked up at the same time.
    private static let breadth = 50

    private let proxy: ShardProxy
    /// The shard that has a name, for the names that were looked up.
    private var found: [String: Result<String?, Problem>] = [:]
    /// The shards of the names that this request has placed.
    private var placed: [String: String] = [:]
    /// The shards that this request has not reached.
    private var failures: [String: ShardFailure] = [:]

    /// Looks up the names that can be in more than one shard.
    /// - Parameter collection: a GET of the path under which the resources can be read.
    /// - Throws: if a shard refuses the client's credentials.
    init(of resources: [NewResource], in collection: ShardRequest, by proxy: ShardProxy) async throws(Problem) {
        self.proxy = proxy
        guard proxy.formerMap != nil || proxy.movesNamed else { return }
        // A dependency can take a job away from its home, which then cannot report a conflict itself.
        let bound = Set(resources.filter { !$0.dependencies.isEmpty }.compactMap(\.givenName))
        let own = Set(resources.compactMap(\.givenName))
        let names = Array(own.union(resources.flatMap(\.dependencies)))
        for start in stride(from: 0, to: names.count, by: Self.breadth) {
            let portion = Array(names[start...].prefix(Self.breadth))
            let results = await concurrently(portion) { name async -> Result<String?, Problem> in
                let key = own.contains(name) ? name : ProxyRoute.schedule(of: name) ?? name
                do throws(Problem) {
                    return .success(
                        try await proxy.holder(
                            of: key, collection.lookUp(collection.path + [name]), asksHome: bound.contains(name)))
                } catch {
                    return .failure(error)
                }
            }
            for (name, result) in zip(portion, results) {
                if case .failure(let problem) = result, [401, 403].contains(problem.status) { throw problem }
                found[name] = result
            }
        }
    }

    /// Keeps later choices away from a shard that has certainly not received the request.
    mutating func avoid(_ shard: String, after failure: ShardFailure) {
        failures[shard] = failure
        placed = placed.filter { $0.value != shard }
    }

    /// - Throws: 422 if it cannot be with its dependencies; 503 if no shard that may take it is available.
    mutating func place(_ resource: NewResource) throws(Problem) -> Place {
        let (choices, isFree) = try choices(for: resource)
        var open = choices.filter { failures[$0] == nil }
        if isFree { open = proxy.healthyFirst(open) }
        guard let shard = open.first else {
            let reasons = choices.compactMap { failures[$0] }
            if isFree { throw .allShardsFailed(reasons.map(\.message).joined(separator: "; ")) }
            let remark = resource.givenName.map { "'\($0)' belongs there: retry later, with the same name" }
            throw .shardUnavailable(reasons[0], remark ?? "its dependencies are there: create it later")
        }
        if let name = resource.givenName { placed[name] = shard }
        let name = resource.name == .open ? proxy.newName(in: shard) : resource.givenName
        return Place(shard: shard, name: name, isMoved: shard != choices[0])
    }

    /// - Returns: the shards that may take it, the best first, and whether any shard will do.
    private func choices(for resource: NewResource) throws(Problem) -> (shards: [String], isFree: Bool) {
        var required: Set<String> = []
        for id in resource.dependencies {
            required.insert(try holder(of: id) ?? proxy.map.home(of: ProxyRoute.schedule(of: id) ?? id))
        }
        var dependencies: String { resource.dependencies.joined(separator: ", ") }
        guard required.count < 2 else {
            throw .unprocessable("\(dependencies) are in different shards: a job cannot depend on all of them")
        }
        guard let name = resource.givenName else {
            if let shard = required.first { return ([shard], false) }
            // A random ID favors each shard by its weight.
            return (proxy.map.order(of: "\(UInt64.random(in: .min ... .max))"), true)
        }
        if let shard = try holder(of: name) { return ([shard], false) }
        guard let shard = required.first else { return (proxy.places(of: name, in: proxy.map), false) }
        guard proxy.places(of: name).contains(shard) else {
            throw .unprocessable(
                "'\(name)' belongs to another shard than \(dependencies): omit its ID to get one in that shard")
        }
        return ([shard], false)
    }

    private func holder(of name: String) throws(Problem) -> String? {
        if let shard = placed[name] { return shard }
        return try found[name]?.get()
    }
}

extension ShardProxy {
    /// Keeps the order otherwise.
    fileprivate func healthyFirst(_ names: [String]) -> [String] {
        let healthy = names.filter { client($0).isHealthy }
        return healthy + names.filter { !healthy.contains($0) }
    }

    fileprivate func newName(in shard: String) -> String {
        // Only the previous map has IDs for a shard that is being removed.
        let map = map.hasIDs(in: shard) ? map : formerMap ?? map
        var generator = SystemRandomNumberGenerator()
        return map.newID(in: shard, at: loop.wallNow, using: &generator)
    }
}
