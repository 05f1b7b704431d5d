package import FlotillaAPI
package import FlotillaFleet
import FlotillaIO
import FlotillaValues

extension Feature {
    /// What a fleet keeps running.
    package static let services = Feature(
        routes: { ServiceRoutes(node: $0).routes(for: $1) },
        access: ServiceRoutes.access, commands: ServiceCommands.all,
        figures: { try await $0.serviceFigures().add(to: &$1) })
}

/// What operators do to the change of a service.
package enum ServiceAction: String, CaseIterable, Sendable {
    case pause, resume, undo

    package var step: ServiceChange.ReleaseStep {
        switch self {
        case .pause: .pause
        case .resume: .resume
        case .undo: .undo
        }
    }
}

package protocol ServiceOperations: Sendable {
    /// What the fleet keeps, as this node has heard, and who is there.
    func fleetServices() async throws -> (state: ManagementState, observation: ServiceObservation)
    /// - Returns: the blueprint as it is kept, with its revision; that is 0 where it had no services, and is gone.
    func applyBlueprint(_ file: BlueprintFile) async throws -> Blueprint
    func steerService(_ name: String, _ action: ServiceAction, reason: String) async throws
    func serviceFigures() async throws -> ServiceFigures
}

/// Services over HTTP.
package struct ServiceRoutes: Sendable {
    package let node: any ServiceOperations

    package func routes(for path: [String]) -> [HTTPAPI.Route]? {
        guard path.starts(with: ["v1", "services"]) else { return nil }
        switch path.count {
        case 2: return [("GET", list), ("PUT", apply)]
        case 3 where path[2] == "plan": return [("POST", plan)]
        case 4 where path[3] == "endpoints": return [("GET", { try await endpoints(of: path[2], $0) })]
        case 4:
            guard let action = ServiceAction(rawValue: path[3]) else { return nil }
            return [("POST", { try await steer(path[2], action, $0) })]
        default: return nil
        }
    }

    private func list(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let (state, observation) = try await node.fleetServices()
        return .json(
            .object([
                "blueprints": .array(
                    state.services.blueprints.sorted { $0.key < $1.key }.map { ServiceJSON.value($0.value) }),
                "services": .array(ServiceStatus.all(of: state, observation).map(ServiceJSON.value)),
            ]))
    }

    private func plan(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let (state, observation) = try await node.fleetServices()
        let steps = try ServicePlan(BlueprintFile(parsing: request.body), state, observation).steps
        return .json(.object(["steps": .array(steps.map(JSONValue.string))]))
    }

    private func apply(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        // Such as that of a page whose name leads here.
        guard request.header("origin") == nil || Caller.current != .anybody else {
            throw Problem.forbidden(
                "without certificates, a browser cannot apply blueprints, because they can run programs: use flotilla "
                    + "service apply"
            )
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
        let blueprint = try await node.applyBlueprint(file)
        var response = HTTPResponse.json(ServiceJSON.value(blueprint))
        response.headers.append((name: "ETag", value: "\"\(blueprint.revision)\""))
        return response
    }

    private func endpoints(of name: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let services = try await node.fleetServices().state.services
        guard services.releases[name] != nil else { throw Self.unknown(name) }
        return .json(.object(["endpoints": .array(services.addresses(of: name).map(ServiceJSON.value))]))
    }

    private func steer(_ name: String, _ action: ServiceAction, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let reason = try request.optionalObject(allowing: ["reason"]).string("reason") ?? ""
        guard try await node.fleetServices().state.services.releases[name] != nil else { throw Self.unknown(name) }
        try await node.steerService(name, action, reason: reason)
        return HTTPResponse(status: 204)
    }

    private static func unknown(_ name: String) -> Problem {
        .notFound("there is no service \(name); GET /v1/services lists them")
    }
}

/// Services as HTTP shows them.
enum ServiceJSON {
    static func value(_ blueprint: Blueprint) -> JSONValue {
        var members: [String: JSONValue] = [
            "name": .string(blueprint.name), "revision": .whole(blueprint.revision),
        ]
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

    static func value(_ service: ServiceStatus) -> JSONValue {
        var members: [String: JSONValue] = [
            "name": .string(service.name), "blueprint": .string(service.blueprint),
            "version": .integer(Int64(service.version)), "wanted": .integer(Int64(service.wanted)),
            "ready": .integer(Int64(service.ready)), "paused": .bool(service.isPaused),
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
            "reason": .string(instance.reason),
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
