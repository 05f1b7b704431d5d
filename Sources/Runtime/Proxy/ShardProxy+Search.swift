import FlotillaAPI
import FlotillaIO
import FlotillaValues

// Finds the shard that has a resource. Children and forks are in the shard of their origin, whatever their IDs, so a
// resource is missing only if every shard says so.

extension ShardProxy {
    /// Where a name is created under one map: its home, and with failover the next shard.
    func places(of name: String, in map: ShardMap) -> [String] {
        movesNamed ? Array(map.order(of: name).prefix(2)) : [map.home(of: name)]
    }

    /// Where a name can have been created, under the current and the previous map. Its home is first.
    func places(of name: String) -> [String] {
        let current = places(of: name, in: map)
        return current + (formerMap.map { places(of: name, in: $0) } ?? []).filter { !current.contains($0) }
    }

    /// Which of its places has a name.
    /// - Parameter asksHome: false if the request goes to the home unless another shard has the name.
    /// - Throws: if its current or its previous home cannot tell. Failover accepts duplicates, so other shards need not.
    func holder(of name: String, _ lookUp: ShardRequest, asksHome: Bool) async throws(Problem) -> String? {
        let places = places(of: name)
        var doubt: Problem?
        for place in places.dropFirst(asksHome ? 0 : 1) {
            do throws(Problem) {
                if try await isThere(lookUp, in: place) { return place }
            } catch {
                if place == places[0] || place == formerMap?.home(of: name) { doubt = doubt ?? error }
            }
        }
        if let doubt { throw doubt }
        return nil
    }

    private func isThere(_ lookUp: ShardRequest, in place: String) async throws(Problem) -> Bool {
        switch await client(place).outcome(of: lookUp) {
        case .success(let answer) where answer.status == 404: return false
        case .success(let answer) where (200...299).contains(answer.status): return true
        case .success(let answer): throw Problem(answer, from: place)
        case .failure(let failure): throw .shardUnavailable(failure, "it may already have this ID: retry later")
        }
    }

    /// Sends a request to the shard that has the resource: first to the likely ones in turn, then it asks all others.
    func ask(_ request: ShardRequest, _ route: Route, about name: String) async throws(Problem) -> HTTPResponse {
        var likely = ProxyRoute.schedule(of: name).map(places) ?? []
        likely += places(of: name).filter { !likely.contains($0) }
        // Only the shard that has signed a stream token accepts it.
        let absent = route.need == .itsOwnToken && route.shard == .run ? [401, 404] : [404]
        var missing: [(shard: String, answer: OutgoingAnswer)] = []
        var doubt: Result<HTTPResponse, Problem>?
        for place in likely {
            switch await client(place).outcome(of: request) {
            case .success(let answer) where absent.contains(answer.status): missing.append((place, answer))
            case .success(let answer):
                guard answer.status == 503, request.isRepeatable else { return HTTPResponse(answer) }
                doubt = doubt ?? .success(HTTPResponse(answer))
            case .failure(let failure):
                guard request.isRepeatable || !failure.mayHaveArrived else { throw .outcomeUnknown(failure) }
                doubt = doubt ?? .failure(.shardUnavailable(failure, "'\(name)' belongs there"))
            }
        }
        // A shard that is down must not cost the others a look-up for each request that it does not answer.
        if let doubt, !ProxyRoute.isMadeByShards(name) { return try doubt.get() }
        var others = shards.map(\.shard.name).filter { !likely.contains($0) }
        // A change goes to one shard only. An awakeable's token is valid in only one, and permits no look-up.
        let isDirect = request.method == "GET" || route.shard == .awakeable
        // Their 404 can also have been for something within the resource, such as a query.
        if !isDirect, !others.isEmpty { others += missing.map(\.shard) }
        switch await search(isDirect ? request : request.lookUp(for: route), in: others, for: name, absent: absent) {
        case .success((let shard, let answer)?):
            if isDirect { return HTTPResponse(answer) }
            if let known = missing.first(where: { $0.shard == shard }) { return HTTPResponse(known.answer) }
            return try await passOn(request, to: client(shard))
        case .success(nil): return try doubt?.get() ?? HTTPResponse(missing[0].answer)
        case .failure(let problem): return try (doubt ?? .failure(problem)).get()
        }
    }

    /// Asks shards at the same time, and returns as soon as one has the resource.
    /// - Parameter absent: the statuses with which a shard says that it lacks the resource.
    private func search(
        _ request: ShardRequest, in places: [String], for name: String, absent: [Int]
    ) async -> Result<(shard: String, answer: OutgoingAnswer)?, Problem> {
        await withTaskGroup(of: Keyed<String, ShardClient.Outcome>.self) { group in
            for place in places { group.addTask { [self] in Keyed(place, await client(place).outcome(of: request)) } }
            defer { group.cancelAll() }
            var doubt: Problem?
            for await outcome in group {
                let place = outcome.key
                switch outcome.value {
                case .success(let answer) where absent.contains(answer.status): break
                case .success(let answer) where answer.status > 500 || [401, 403].contains(answer.status):
                    doubt = doubt ?? Problem(answer, from: place)
                case .success(let answer): return .success((place, answer))
                case .failure(let failure) where failure.mayHaveArrived && !request.isRepeatable:
                    doubt = .outcomeUnknown(failure)
                case .failure(let failure): doubt = doubt ?? .shardUnavailable(failure, "'\(name)' may be there")
                }
            }
            return doubt.map { .failure($0) } ?? .success(nil)
        }
    }

    /// An object begins where it is called first, so that it is called in one place alone.
    func call(_ request: ShardRequest, object name: String) async throws(Problem) -> HTTPResponse {
        var home = map.home(of: name)
        if let former = formerMap?.home(of: name), former != home,
            try await isThere(request.lookUp(request.path.dropLast()), in: former)
        {
            home = former
        }
        return try await passOn(request, to: client(home))
    }
}

extension ShardRequest {
    /// Where any run can be read, whichever route has started it.
    static let runs = ["v1", "workflows"]

    /// A read of the resource that this request is about.
    func lookUp(for route: Route) -> ShardRequest {
        let index = route.path.split(separator: "/").prefix { !$0.hasPrefix("{") }.count
        var read = lookUp(route.shard == .run ? Self.runs + [path[index]] : Array(path[...index]))
        if route.shard == .run { read.query = query.filter { $0.name == "namespace" } }
        return read
    }
}
