import FlotillaFleet
import FlotillaIO

// The routes of the fleet, and those of a single node.

extension AccessTable {
    private static let changed: Schema = ["nodes": .list(.node)]

    private static let clusters: [AccessRule] = [
        AccessRule("GET", "/v1/clusters", .reader).says(
            "listClusters", "Lists the execution clusters and their problems.",
            ["clusters": .list(.cluster)]),
        AccessRule("POST", "/v1/clusters", .operator).says(
            "createCluster", "Creates a cluster, by default on the nodes with the fewest memberships.",
            body: ["nodes?": .list(.whole), "pinnedType?": .text], answers: [201: .json(.cluster)]),
        AccessRule("GET", "/v1/clusters/{id}", .reader).says(
            "describeCluster", "Returns a cluster.", .cluster),
        AccessRule("DELETE", "/v1/clusters/{id}", .operator).says(
            "destroyCluster", "Removes a sealed cluster, or any cluster with force=1.", query: ["force?": .bit],
            answers: [204: .nothing]),
        AccessRule("POST", "/v1/clusters/{id}/drain", .operator).says(
            "drainCluster", "Drains a cluster: moves its runs to other clusters, so that it can be removed.",
            body: ["into?": .text],
            .cluster),
        AccessRule("POST", "/v1/clusters/{id}/resume", .operator).says(
            "resumeCluster", "Cancels a drain.", body: [:], .cluster),
        AccessRule("GET", "/v1/clusters/{id}/recovery", .reader).says(
            "planRecovery", "Returns the recovery plan for a cluster that has permanently lost its quorum.",
            .recoveryPlan),
        AccessRule("POST", "/v1/clusters/{id}/recovery", .operator).says(
            "recoverCluster", "Recovers a cluster that has permanently lost its quorum.", query: ["force?": .bit],
            .recoveryPlan),
        AccessRule("PUT", "/v1/clusters/{id}/members/{node}", .operator).says(
            "addMember", "Adds a node to a cluster.", body: ["role?": .choice(["voter", "learner"])],
            .cluster),
        AccessRule("DELETE", "/v1/clusters/{id}/members/{node}", .operator).says(
            "removeMember", "Removes a node from a cluster.", answers: [204: .nothing]),
    ]

    static let fleet: [AccessRule] = clusters + others + recovery

    private static let others: [AccessRule] = [
        AccessRule("GET", "/v1/nodes", .reader).says(
            "listNodes", "Lists the nodes with their role, load and reachability.", changed),
        AccessRule("DELETE", "/v1/nodes/{id}", .operator).says(
            "removeNode", "Removes a node permanently.", answers: [204: .nothing]),
        AccessRule("POST", "/v1/nodes/{id}/drain", .operator).says(
            "drainNode", "Drains a node: moves its cluster memberships to other nodes.", body: [:], changed),
        AccessRule("POST", "/v1/nodes/{id}/resume", .operator).says(
            "resumeNode", "Cancels a drain.", body: [:], changed),
        AccessRule("POST", "/v1/nodes/{id}/promote", .operator).says(
            "promoteNode", "Makes a node a voter of the management group, atomically with other role changes.",
            body: ["promote?": .list(.whole), "demote?": .list(.whole)], changed),
        AccessRule("POST", "/v1/nodes/{id}/demote", .operator).says(
            "demoteNode", "Makes a node a learner of the management group, atomically with other role changes.",
            body: ["promote?": .list(.whole), "demote?": .list(.whole)], changed),
        AccessRule("GET", "/v1/policy", .reader).says(
            "readPolicy", "Returns the placement policy.", .map(.any)),
        AccessRule("PATCH", "/v1/policy", .operator).says(
            "changePolicy", "Updates the given fields of the placement policy.",
            body: Dictionary(uniqueKeysWithValues: PolicyField.all.map { ("\($0.name)?", .any) }), .map(.any)
        ).needsBody(),
        AccessRule("GET", "/v1/tokens", .admin).says(
            "listTokens", "Lists tokens, without their secrets.", ["tokens": .list(token)]),
        AccessRule("POST", "/v1/tokens", .admin).says(
            "createToken", "Creates a token. Its secret is returned only once.",
            body: [
                "role": .choice(CertificateRole.allCases.map(\.rawValue)), "name?": .text, "queues?": .list(.text),
                "expires?": .duration,
            ], answers: [201: .json(token.with(["token": .text]))]),
        AccessRule("DELETE", "/v1/tokens/{id}", .admin).says(
            "revokeToken", "Revokes a token.", answers: [204: .nothing]),
    ]

    private static let token: Schema = [
        "id": .text, "role": .text, "createdAt": .moment, "name?": .text, "queues?": .list(.text), "createdBy?": .text,
        "endsAt?": .moment,
    ]

    static let node: [AccessRule] = [
        AccessRule("GET", "/openapi.json", .nothing).says("describeAPI", "Returns this OpenAPI document.", .map(.any)),
        AccessRule("GET", "/v1/caller", .reader).says(
            "describeCaller", "Returns the caller's identity and the requests that its role allows.",
            ["name": .text, "role": .text, "may": .list(.text)]),
        AccessRule("GET", "/v1/status", .reader).says(
            "readStatus",
            "Returns this node and its groups; with fleet=1 also all nodes, machines, clusters and problems.",
            query: ["hash?": .bit, "fleet?": .bit], .nodeStatus),
        AccessRule("GET", "/health", .nothing).says(
            "readHealth", "Returns the node's readiness and warnings.",
            ["status": .text, "node": .whole, "version": .text, "warnings": .list(.text)]),
        AccessRule("GET", "/health/live", .nothing).says("isLive", "Liveness check.", ["status": .text]),
        AccessRule("GET", "/health/ready", .nothing).says(
            "isReady", "Readiness check. Returns 503 while the node cannot serve requests.", ["status": .text]),
        AccessRule("GET", "/metrics", .metrics).says(
            "readMetrics", "Returns the node's Prometheus metrics.", answers: [200: .text(["text/plain"])]),
    ]
}
