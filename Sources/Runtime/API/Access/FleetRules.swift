import FlotillaFleet
import FlotillaIO

// The routes of the fleet, and those of a single node.

extension AccessTable {
    private static let changed: Schema = ["nodes": .list(.node)]

    private static let clusters: [AccessRule] = [
        AccessRule("GET", "/v1/clusters", .reader).says(
            "listClusters", "The execution clusters, with what is stuck and why.",
            ["clusters": .list(.cluster)]),
        AccessRule("POST", "/v1/clusters", .operator).says(
            "createCluster", "Makes a cluster, of nodes with the fewest places unless it names others.",
            body: ["nodes?": .list(.whole), "pinnedType?": .text], answers: [201: .json(.cluster)]),
        AccessRule("GET", "/v1/clusters/{id}", .reader).says(
            "describeCluster", "One cluster.", .cluster),
        AccessRule("DELETE", "/v1/clusters/{id}", .operator).says(
            "destroyCluster", "Removes a cluster that is sealed, or with force=1 any.", query: ["force?": .bit],
            answers: [204: .nothing]),
        AccessRule("POST", "/v1/clusters/{id}/drain", .operator).says(
            "drainCluster", "Moves a cluster's runs elsewhere until it can go.", body: ["into?": .text],
            .cluster),
        AccessRule("POST", "/v1/clusters/{id}/resume", .operator).says(
            "resumeCluster", "Takes a drain back.", body: [:], .cluster),
        AccessRule("GET", "/v1/clusters/{id}/recovery", .reader).says(
            "planRecovery", "How a cluster that lost its majority for good would be founded anew.",
            .recoveryPlan),
        AccessRule("POST", "/v1/clusters/{id}/recovery", .operator).says(
            "recoverCluster", "Founds a cluster anew that lost its majority for good.", query: ["force?": .bit],
            .recoveryPlan),
        AccessRule("PUT", "/v1/clusters/{id}/members/{node}", .operator).says(
            "addMember", "Takes a node into a cluster.", body: ["role?": .choice(["voter", "learner"])],
            .cluster),
        AccessRule("DELETE", "/v1/clusters/{id}/members/{node}", .operator).says(
            "removeMember", "Takes a node out of a cluster.", answers: [204: .nothing]),
    ]

    static let fleet: [AccessRule] = clusters + others + recovery

    private static let others: [AccessRule] = [
        AccessRule("GET", "/v1/nodes", .reader).says(
            "listNodes", "The nodes, with role, load and who is silent.", changed),
        AccessRule("DELETE", "/v1/nodes/{id}", .operator).says(
            "removeNode", "Removes a node for good.", answers: [204: .nothing]),
        AccessRule("POST", "/v1/nodes/{id}/drain", .operator).says(
            "drainNode", "Gives a node's places in clusters to others.", body: [:], changed),
        AccessRule("POST", "/v1/nodes/{id}/resume", .operator).says(
            "resumeNode", "Takes a drain back.", body: [:], changed),
        AccessRule("POST", "/v1/nodes/{id}/promote", .operator).says(
            "promoteNode", "Lets a node vote in the management group, with other changes at the same time.",
            body: ["promote?": .list(.whole), "demote?": .list(.whole)], changed),
        AccessRule("POST", "/v1/nodes/{id}/demote", .operator).says(
            "demoteNode", "Lets a node vote no more, with other changes at the same time.",
            body: ["promote?": .list(.whole), "demote?": .list(.whole)], changed),
        AccessRule("GET", "/v1/policy", .reader).says(
            "readPolicy", "How clusters are made, filled and moved.", .map(.any)),
        AccessRule("PATCH", "/v1/policy", .operator).says(
            "changePolicy", "Changes what is named and leaves the rest.",
            body: Dictionary(uniqueKeysWithValues: PolicyField.all.map { ("\($0.name)?", .any) }), .map(.any)
        ).needsBody(),
        AccessRule("GET", "/v1/tokens", .admin).says(
            "listTokens", "Tokens, without their secrets.", ["tokens": .list(token)]),
        AccessRule("POST", "/v1/tokens", .admin).says(
            "createToken", "Makes a token, and tells its secret this once.",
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
        AccessRule("GET", "/openapi.json", .nothing).says("describeAPI", "This description.", .map(.any)),
        AccessRule("GET", "/v1/caller", .reader).says(
            "describeCaller", "Who asks, and which requests their role allows.",
            ["name": .text, "role": .text, "may": .list(.text)]),
        AccessRule("GET", "/v1/status", .reader).says(
            "readStatus", "This node and its groups; with fleet=1 also all nodes, machines, clusters and problems.",
            query: ["hash?": .bit, "fleet?": .bit], .nodeStatus),
        AccessRule("GET", "/health", .nothing).says(
            "readHealth", "Whether the node is ready, and what its operator should know.",
            ["status": .text, "node": .whole, "version": .text, "warnings": .list(.text)]),
        AccessRule("GET", "/health/live", .nothing).says("isLive", "Whether the node answers.", ["status": .text]),
        AccessRule("GET", "/health/ready", .nothing).says(
            "isReady", "Whether the node can be worked with; 503 while it cannot.", ["status": .text]),
        AccessRule("GET", "/metrics", .metrics).says(
            "readMetrics", "The node's figures, for Prometheus.", answers: [200: .text(["text/plain"])]),
    ]
}
