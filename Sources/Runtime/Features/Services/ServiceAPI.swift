import FlotillaAPI
package import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// What operators do to the change of a service.
package enum ServiceAction: String, CaseIterable, Sendable {
    case pause, resume, undo, restart

    package var step: ServiceChange.ReleaseStep {
        switch self {
        case .pause: .pause
        case .resume: .resume
        case .undo: .undo
        case .restart: .restart
        }
    }

    var summary: String {
        switch self {
        case .pause: "Pauses a service's rollout."
        case .resume: "Resumes a paused rollout."
        case .undo: "Rolls a service back to its previous spec."
        case .restart: "Replaces a service's instances, following its rollout strategy."
        }
    }
}

package protocol ServiceOperations: Sendable {
    /// What the fleet keeps, as this node has heard, and who is there.
    /// - Throws: if this node was removed, because it hears nothing any more.
    func fleetServices() async throws -> (state: ManagementState, observation: ServiceObservation)
    /// - Returns: the blueprint as it is kept, with its revision; that is 0 where it had no services, and is gone.
    func applyBlueprint(_ file: BlueprintFile) async throws -> Blueprint
    func steerService(_ name: String, _ action: ServiceAction, reason: String) async throws
    func serviceLog(_ query: ServiceLogQuery) async throws -> ServiceLog
}

extension NodeOperations {
    var serviceOperations: any ServiceOperations {
        get async throws { try await feature((any ServiceOperations).self) }
    }
}

/// Services over HTTP.
enum ServiceRoutes {
    static let all = services + actions + [logs]

    private static let services: [Route] = [
        Route(
            "GET /v1/services", .reader, "listServices", "Lists blueprints and their services.",
            returns: [
                "blueprints": .list(blueprint), "services": .list(service),
                "removed": .list(["name": .text, "instances": .whole]),
            ]
        ) { call in
            let (state, observation) = try await call.node.serviceOperations.fleetServices()
            let blueprints = state.services.blueprints.sorted { $0.key < $1.key }.map { ServiceJSON.value($0.value) }
            let services = ServiceStatus.all(of: state, observation).map(ServiceJSON.value)
            // Services that no blueprint lists any more, and whose instances are still stopping.
            let orphans = state.services.instances.filter { state.services.releases[$0.service] == nil }
            let removed = Dictionary(grouping: orphans, by: \.service).sorted { $0.key < $1.key }.map {
                JSONValue.object(["name": .string($0.key), "instances": .integer(Int64($0.value.count))])
            }
            return .json(
                .object(["blueprints": .array(blueprints), "services": .array(services), "removed": .array(removed)]))
        },
        // A blueprint can run any program.
        Route(
            "PUT /v1/services", .admin, "applyBlueprint", "Applies a blueprint.", body: file, traits: .parsesBody,
            returns: blueprint, handler: apply),
        Route(
            "POST /v1/services/plan", .reader, "planBlueprint", "Returns what applying a blueprint would change.",
            resend: .always,
            body: file, traits: .parsesBody, returns: ["steps": .list(.text)]
        ) { call in
            let (state, observation) = try await call.node.serviceOperations.fleetServices()
            let steps = try ServicePlan(BlueprintFile(parsing: call.request.body), state, observation).steps
            return .json(.object(["steps": .array(steps.map(JSONValue.string))]))
        },
        Route(
            "GET /v1/services/{name}/endpoints", .reader, "listEndpoints",
            "Returns the addresses of a service's instances.",
            returns: [
                "endpoints": .list([
                    "instance": .whole, "node": .whole, "address": .text, "target?": .text, "port?": .whole,
                ])
            ]
        ) { call in
            let endpoints = try await known(call).addresses(of: call[0])
            return .json(.object(["endpoints": .array(endpoints.map(ServiceJSON.value))]))
        },
    ]

    private static let actions: [Route] = ServiceAction.allCases.map { action in
        Route(
            "POST /v1/services/{name}/\(action)", .operator, "\(action)Service", action.summary,
            body: ["reason?": .text]
        ) { call in
            let reason = try call.body.string("reason") ?? ""
            _ = try await known(call)
            try await call.node.serviceOperations.steerService(call[0], action, reason: reason)
            return .done
        }
    }

    /// Not for readers, because a program may print its variables.
    private static let logs = Route(
        "GET /v1/services/{name}/logs", .operator, "readServiceLogs",
        "Returns the recent output of a service's instances, from all nodes.",
        query: ["instance?": .whole, "limit?": .whole, "after?": .text],
        returns: [
            "lines": .list(["time": .moment, "node": .whole, "instance": .whole, "text": .text]), "cursor": .text,
            "missingNodes": .list(.whole), "gap": .flag,
        ]
    ) { call in
        let request = call.request
        let query = try ServiceLogQuery(
            call[0], instance: request.number("instance", in: 1...UInt64.max),
            limit: request.number("limit", in: ServiceLogQuery.limits) ?? ServiceLogQuery.limitDefault,
            after: request.text("after"))
        _ = try await known(call)
        return .json(ServiceJSON.value(try await call.node.serviceOperations.serviceLog(query)))
    }

    private static let blueprint = Schema.named(
        "Blueprint", ["name": .text, "revision": .whole, "changedAt?": .moment, "warnings?": .list(.text)])

    private static let service = Schema.named(
        "Service",
        [
            "name": .text, "blueprint": .text, "version": .whole, "wanted": .whole, "ready": .whole, "paused": .flag,
            "state": .choice(ServiceStatus.State.allCases.map(\.rawValue)), "rolledBack": .flag,
            "instances": .list([
                "number": .whole, "node": .whole, "phase": .text, "since": .moment, "starts": .whole, "reason": .text,
                "current": .flag, "version?": .whole, "address?": .text, "trouble?": .text,
            ]),
            "note?": .text, "problem?": .text,
        ])

    /// What a blueprint is written as.
    private static let file: [String: Schema] = [
        "name?": .text, "revision?": .whole, "atomic?": .flag,
        "services": .map([
            "version?": .whole, "instances?": .any, "labels?": .map(.text), "spread?": .text, "near?": .any,
            "apart?": .any, "processors?": .number, "memory?": .any, "after?": .any, "command?": .list(.text),
            "variables?": .map(.text), "directory?": .text, "health?": .any,
            "timeouts?": ["start?": .duration, "stop?": .duration],
            "release?": [
                "strategy?": .choice(["rolling", "canary", "blueGreen"]), "minAvailable?": .whole, "watch?": .duration,
                "failuresMax?": .number,
            ], "reconciling?": .choice(["conservative", "aggressive"]),
        ]),
    ]

    private static func apply(_ call: Call) async throws -> HTTPResponse {
        let request = call.request
        // With --insecure a page passes the gate by DNS rebinding, and a job may be allowed to call this node.
        guard request.header("origin") ?? request.header("webhook-id") == nil || Caller.current != .anybody else {
            throw Problem.forbidden(
                "without certificates, a browser or a job cannot apply blueprints, because they can run programs: use "
                    + "flotilla service apply")
        }
        var file = try BlueprintFile(parsing: request.body)
        if let text = request.header("if-match") {
            guard let revision = UInt64(text.filter { $0 != "\"" }) else {
                throw Problem.badRequest("If-Match: \(text) is not a blueprint revision, such as \"7\"")
            }
            guard file.revision ?? revision == revision else {
                throw Problem.badRequest("If-Match and the blueprint specify different revisions")
            }
            file.revision = revision
        }
        let blueprint = try await call.node.serviceOperations.applyBlueprint(file)
        let known = try? await call.node.serviceOperations.fleetServices()
        let warnings = known.map { PlacementForecast.warnings(for: file.name, $0.state, $0.observation) } ?? []
        return .json(ServiceJSON.value(blueprint, warnings: warnings)).with("ETag", "\"\(blueprint.revision)\"")
    }

    /// - Throws: 404 unless the path names one of them.
    private static func known(_ call: Call) async throws -> FleetServices {
        let services = try await call.node.serviceOperations.fleetServices().state.services
        guard services.releases[call[0]] != nil else {
            throw Problem.notFound("there is no service \(call[0]); GET /v1/services lists them")
        }
        return services
    }
}

/// Services as HTTP shows them.
enum ServiceJSON {
    static func value(_ blueprint: Blueprint, warnings: [String] = []) -> JSONValue {
        var members: [String: JSONValue] = [
            "name": .string(blueprint.name), "revision": .whole(blueprint.revision),
        ]
        if !warnings.isEmpty { members["warnings"] = .array(warnings.map(JSONValue.string)) }
        if blueprint.revision > 0 { members["changedAt"] = .time(blueprint.changedAt) }
        return .object(members)
    }

    static func value(_ endpoint: ServiceEndpoint) -> JSONValue {
        var members: [String: JSONValue] = [
            "instance": .whole(endpoint.instance), "node": .whole(endpoint.node), "address": .string(endpoint.address),
        ]
        if let parts = try? HostPort(endpoint.address) {
            (members["target"], members["port"]) = (.string(parts.host), .integer(Int64(parts.port)))
        }
        return .object(members)
    }

    static func value(_ log: ServiceLog) -> JSONValue {
        let lines = log.lines.map { line in
            JSONValue.object([
                "time": .time(line.time), "node": .whole(line.node), "instance": .whole(line.instance),
                "text": .string(line.text),
            ])
        }
        return .object([
            "lines": .array(lines), "cursor": .string(log.cursor), "gap": .bool(log.hasGap),
            "missingNodes": .array(log.missingNodes.map { .whole($0) }),
        ])
    }

    static func value(_ service: ServiceStatus) -> JSONValue {
        var members: [String: JSONValue] = [
            "name": .string(service.name), "blueprint": .string(service.blueprint),
            "version": .integer(Int64(service.version)), "wanted": .integer(Int64(service.wanted)),
            "ready": .integer(Int64(service.ready)), "paused": .bool(service.isPaused),
            "state": .string(service.state.rawValue), "rolledBack": .bool(service.isRolledBack),
            "instances": .array(service.instances.map(value)),
        ]
        if !service.note.isEmpty { members["note"] = .string(service.note) }
        members["problem"] = service.problem.map(JSONValue.string)
        return .object(members)
    }

    private static func value(_ instance: ServiceStatus.Instance) -> JSONValue {
        var members: [String: JSONValue] = [
            "number": .whole(instance.number), "node": .whole(instance.node), "phase": .string(instance.phase.rawValue),
            "since": .time(instance.since), "starts": .integer(Int64(instance.starts)),
            "reason": .string(instance.reason), "current": .bool(instance.isCurrent),
        ]
        members["version"] = instance.version.map { .integer(Int64($0)) }
        members["address"] = instance.address.map(JSONValue.string)
        if !instance.trouble.isEmpty { members["trouble"] = .string(instance.trouble) }
        return .object(members)
    }
}

/// What metrics tell of services.
package struct ServiceFigures: Sendable {
    var statuses: [ServiceStatus]
    /// On this node.
    var running: Int

    /// More services than this are left out, so that the number of figures is bounded.
    private static let servicesMax = 100

    package init(_ state: ManagementState, _ observation: ServiceObservation, running: Int) {
        statuses = ServiceStatus.all(of: state, observation)
        self.running = running
    }

    func add(to page: inout MetricsPage) {
        guard !statuses.isEmpty || running > 0 else { return }
        page.gauge("flotilla_service_instances_here", "Instances of services that this node runs.", UInt64(running))
        let shown = statuses.prefix(Self.servicesMax)
        page.gauges(
            "flotilla_service_instances_wanted", "Desired instances, by service.",
            shown.map { (["service": $0.name], UInt64($0.wanted)) })
        page.gauges(
            "flotilla_service_instances_ready", "Ready instances of the desired version, by service.",
            shown.map { (["service": $0.name], UInt64($0.ready)) })
        page.gauge(
            "flotilla_services_omitted", "Services omitted from the per-service metrics.",
            UInt64(statuses.count - shown.count))
    }
}
