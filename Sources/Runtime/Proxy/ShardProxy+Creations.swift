import FlotillaAPI
import FlotillaIO
import FlotillaValues

// Requests that create a resource. `Placement` chooses its shard.

extension ShardProxy {
    func create(_ request: HTTPRequest, _ route: Route, _ creation: ShardKey.Creation) async throws(Problem)
        -> HTTPResponse
    {
        var inner = ShardRequest(request, by: name)
        let document = RawJSON(body: request.body)
        // A second attempt would deliver a start's signal again, or replace the run that the first one has finished.
        inner.isRepeatable =
            creation.isRepeatable && document["signal"] == nil && document["options"]?["reuseId"] == nil
        if creation.takesBatches, let jobs = document["jobs"] {
            // A node refuses an invalid batch as a whole, so no part of it may be sent.
            let body = try request.object(Schema.byName(route.body ?? [:]))
            guard body.documents.count(where: { $0.value != .null }) == 1 else {
                throw .badRequest("a batch must have no member other than jobs")
            }
            return try await createBatch(jobs.elements ?? [], inner, creation)
        }
        let resource = NewResource(document, creation)
        var collection = inner.lookUp(route.startsRun ? ShardRequest.runs : inner.path)
        if route.startsRun, formerMap != nil || movesNamed, let namespace = document["namespace"]?.text {
            collection.query = [("namespace", namespace)]
        }
        var placement = try await Placement(of: [resource], in: collection, by: self)
        while true {
            let place = try placement.place(resource)
            if resource.name == .open { inner.body = Array(resource.document(for: place).bytes) }
            switch await client(place.shard).outcome(of: inner) {
            case .success(var answer):
                if place.isMoved { counts.withLock { $0.movedCreations += 1 } }
                guard resource.name == .open, let name = place.name else { return HTTPResponse(answer) }
                // 507 says that nothing was created: too many jobs are open.
                guard answer.status < 500 || answer.status == 507 else {
                    throw .mayBeThere(Problem(answer, from: place.shard).detail, name)
                }
                // The name is new, so only an earlier attempt of this request can have created it.
                if answer.status == 200, route.answers[201] != nil { answer.status = 201 }
                return HTTPResponse(answer)
            case .failure(let failure) where failure.mayHaveArrived && place.name != nil:
                throw inner.isRepeatable ? .mayBeThere(failure.message, place.name ?? "") : .outcomeUnknown(failure)
            case .failure(let failure): placement.avoid(place.shard, after: failure)
            }
        }
    }

    /// A fork is created in the shard of its origin, which does not know the IDs of other shards.
    func fork(_ request: HTTPRequest, _ route: Route, of origin: String) async throws(Problem) -> HTTPResponse {
        let inner = ShardRequest(request, by: name)
        guard let id = RawJSON(body: request.body)["id"]?.text, !id.isEmpty,
            let shard = try await holder(of: id, inner.lookUp(ShardRequest.runs + [id]), asksHome: true)
        else { return try await ask(inner, route, about: origin) }
        let answer = try await passOn(inner, to: client(shard))
        guard answer.status == 404 else { return answer }
        let found = try await ask(inner.lookUp(for: route), route, about: origin)
        guard found.status == 200 else { return found }
        throw .conflict("workflow '\(id)' already exists in shard \(shard); choose another ID")
    }
}

extension Route {
    /// Whether the body has the ID of a new run.
    var startsRun: Bool { body?["id?"] == .newRunID }
}

extension Problem {
    /// For what can be sent again under its name without being there twice.
    static func mayBeThere(_ reason: String, _ name: String) -> Problem {
        Problem(
            "outcome-unknown", "Outcome unknown", status: 503,
            "\(reason). It may have been created: retry with the ID '\(name)', which creates it only once")
    }
}
