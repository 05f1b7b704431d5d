package import FlotillaFleet
package import FlotillaValues

/// Clusters and nodes as the HTTP interface shows them: the members of `FleetStatus` and `ClusterStatus`, with times in
/// RFC 3339; and plans to recover clusters.
package enum FleetJSON {
    package static func value(_ cluster: ClusterStatus) throws -> JSONValue {
        guard case .object(var members) = try plain(cluster) else { preconditionFailure("a cluster is an object") }
        members["createdAt"] = JSONValue.time(cluster.createdAt)
        members["idleSince"] = cluster.idleSince.map(JSONValue.time)
        return .object(members)
    }

    package static func value(clusters: [ClusterStatus]) throws -> JSONValue {
        .object(["clusters": .array(try clusters.map(value))])
    }

    package static func value(nodes: [FleetStatus.Node]) throws -> JSONValue {
        .object(["nodes": .array(try nodes.map(plain))])
    }

    package static func value(_ facts: FleetFacts) throws -> JSONValue {
        let fleet = facts.view.fleet
        guard case .object(var members) = try plain(fleet) else { preconditionFailure("a fleet is an object") }
        members["clusters"] = .array(try fleet.clusters.map(value))
        members["machines"] = .array(try facts.machines.map(plain))
        members["problems"] = .array(facts.problems.map(value))
        return .object(members)
    }

    package static func value(_ problem: FleetProblem) -> JSONValue {
        .object([
            "code": .string(problem.code.rawValue), "severity": .string(problem.severity.rawValue),
            "subject": .string(problem.subject), "message": .string(problem.message),
            "remedy": .string(problem.remedy),
            "runbook": .string((problem.cause ?? problem.code).runbook),
        ])
    }

    package static func value(_ plan: ClusterRecoveryPlan) throws -> JSONValue {
        guard case .object(var members) = try plain(plan) else { preconditionFailure("a plan is an object") }
        members["consequences"] = .array(plan.consequences.map(JSONValue.string))
        return .object(members)
    }

    private static func plain(_ value: some Encodable & Sendable) throws -> JSONValue {
        try JSONValue(parsing: try JSONCoding.encode(value))
    }
}
