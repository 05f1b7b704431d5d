import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The status, health and metrics of one node.
enum NodeRoutes {
    /// Scrapes reuse facts of this age, so that frequent scrapes do not multiply the requests between nodes.
    static let scrapedFactsAgeMax: Duration = .seconds(2)

    static let all: [Route] = [
        Route("GET /openapi.json", .nothing, "describeAPI", "Returns this OpenAPI document.", returns: .map(.any)) {
            .json(OpenAPI.document(of: $0.api.table))
        },
        Route(
            "GET /v1/caller", .reader, "describeCaller",
            "Returns the caller's identity and the requests that its role allows.",
            returns: ["name": .text, "role": .text, "may": .list(.text)]
        ) { call in
            let caller = Caller.current
            let allowed = call.api.table.routes.filter { $0.need.admits(caller.role) }
            return .json(
                .object([
                    "name": .string(caller.name), "role": .string(caller.role.rawValue),
                    "may": .array(allowed.map { .string("\($0.method) \($0.path)") }),
                ]))
        },
        Route(
            "GET /v1/status", .reader, "readStatus",
            "Returns this node and its groups; with fleet=1 also all nodes, machines, clusters and problems.",
            query: ["hash?": .bit, "fleet?": .bit], returns: .nodeStatus
        ) { call in
            let status = try await JSONValue(
                parsing: JSONCoding.encode(call.node.status(withHashes: call.request.flag("hash"))))
            guard try call.request.flag("fleet"), case .object(var members) = status else { return .json(status) }
            members["fleet"] = try FleetJSON.value(await call.node.facts(maxAge: .zero))
            return .json(.object(members))
        },
        Route(
            "GET /health", .nothing, "readHealth",
            "Returns the node's readiness and how many warnings it has. Only readers get the warnings.",
            traits: .ignoresQuery,
            returns: [
                "status": .text, "node": .whole, "version": .text, "warnings": .list(.text), "warningCount": .whole,
            ]
        ) { call in
            let status = try await call.node.status(withHashes: false)
            // Warnings name runs and files.
            let isReader = (try? call.api.access.caller(Credentials(call.request)))?.role.includes(.reader) == true
            return .json(
                .object([
                    "status": .string(status.ready ? "ready" : "starting"), "node": .whole(status.node),
                    "version": .string(status.version), "warningCount": .integer(Int64(status.warnings.count)),
                    "warnings": .array(isReader ? status.warnings.map(JSONValue.string) : []),
                ]))
        },
        Route(
            "GET /health/live", .nothing, "isLive", "Liveness check.", traits: .ignoresQuery, returns: ["status": .text]
        ) { _ in
            .json(.object(["status": "live"]))
        },
        Route(
            "GET /health/ready", .nothing, "isReady",
            "Readiness check. Returns 503 while the node cannot serve requests.", traits: .ignoresQuery,
            returns: ["status": .text]
        ) { call in
            guard try await call.node.status(withHashes: false).ready else {
                throw Problem.unavailable(
                    "node \(call.node.id.rawValue) has not caught up with its groups yet, has a stopped replica or a full disk, "
                        + "or is no member; see its status"
                )
            }
            return .json(.object(["status": "ready"]))
        },
        Route(
            "GET /metrics", .metrics, "readMetrics", "Returns the node's Prometheus metrics.", traits: .ignoresQuery,
            answers: [200: .text(["text/plain"])]
        ) { call in
            let node = call.node
            let status = try await node.status(withHashes: false)
            var page = MetricsPage()
            Metrics.add(try await node.facts(maxAge: scrapedFactsAgeMax), to: &page)
            try await node.addFeatureMetrics(to: &page)
            return .text(
                Metrics.text(status, try await node.counters(), try await node.figures()) + page.text,
                contentType: "text/plain; version=0.0.4; charset=utf-8")
        },
    ]
}
