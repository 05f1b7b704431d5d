import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// Clusters, nodes and the policy. A change is durable when it is answered, and the groups follow asynchronously.
enum FleetRoutes {
    static let all = clusters + nodes + policy

    private static let clusters: [Route] = [
        Route(
            "GET /v1/clusters", .reader, "listClusters", "Lists the execution clusters and their problems.",
            returns: ["clusters": .list(.cluster)]
        ) { .json(try FleetJSON.value(clusters: await $0.node.fleet().clusters)) },
        Route(
            "POST /v1/clusters", .operator, "createCluster",
            "Creates a cluster, by default on the nodes with the fewest memberships.",
            body: ["nodes?": .list(.whole), "pinnedType?": .text], answers: [201: .json(.cluster)]
        ) { call in
            let id = try await call.node.createCluster(
                on: call.body.nodes("nodes"), pinnedType: call.body.string("pinnedType"))
            return .json(try FleetJSON.value(await call.node.cluster(id)), status: 201).located("/v1/clusters", id)
        },
        Route(
            "GET /v1/clusters/{id}", .reader, "describeCluster", "Returns a cluster.", returns: .cluster,
            handler: cluster),
        Route(
            "DELETE /v1/clusters/{id}", .operator, "destroyCluster",
            "Removes a sealed cluster, or any cluster with force=1.", query: ["force?": .bit]
        ) { call in
            try await call.node.destroyCluster(call[0], isForced: call.request.flag("force"))
            return .done
        },
        Route(
            "POST /v1/clusters/{id}/drain", .operator, "drainCluster",
            "Drains a cluster: moves its runs to other clusters, so that it can be removed.", body: ["into?": .text],
            returns: .cluster
        ) { call in
            try await call.node.drainCluster(call[0], into: call.body.string("into"))
            return try await cluster(call)
        },
        Route(
            "POST /v1/clusters/{id}/resume", .operator, "resumeCluster", "Cancels a drain.", body: [:],
            returns: .cluster
        ) { call in
            try await call.node.resumeCluster(call[0])
            return try await cluster(call)
        },
        Route(
            "GET /v1/clusters/{id}/recovery", .reader, "planRecovery",
            "Returns the recovery plan for a cluster that has permanently lost its quorum.", returns: .recoveryPlan
        ) { .json(try FleetJSON.value(await $0.node.recoveryPlan(ofCluster: $0[0]))) },
        Route(
            "POST /v1/clusters/{id}/recovery", .operator, "recoverCluster",
            "Recovers a cluster that has permanently lost its quorum.", query: ["force?": .bit], returns: .recoveryPlan
        ) { .json(try FleetJSON.value(await $0.node.recoverCluster($0[0], isForced: $0.request.flag("force")))) },
        Route(
            "PUT /v1/clusters/{id}/members/{node}", .operator, "addMember", "Adds a node to a cluster.",
            body: ["role?": .choice(["voter", "learner"])], returns: .cluster
        ) { call in
            let name = try call.body.string("role") ?? NodeRole.voter.name
            guard let role = NodeRole(name: name) else {
                throw Problem.badRequest("role \(name): expected voter or learner")
            }
            try await call.node.addMember(nodeID(call[1]), toCluster: call[0], asLearner: role == .learner)
            return try await cluster(call)
        },
        Route("DELETE /v1/clusters/{id}/members/{node}", .operator, "removeMember", "Removes a node from a cluster.") {
            call in
            try await call.node.removeMember(nodeID(call[1]), fromCluster: call[0])
            return .done
        },
    ]

    private static func cluster(_ call: Call) async throws -> HTTPResponse {
        .json(try FleetJSON.value(await call.node.cluster(call[0])))
    }

    // MARK: Nodes

    private static let nodeList: Schema = ["nodes": .list(.node)]
    private static let roles: [String: Schema] = ["promote?": .list(.whole), "demote?": .list(.whole)]

    private static let nodes: [Route] = [
        Route(
            "GET /v1/nodes", .reader, "listNodes", "Lists the nodes with their role, load and reachability.",
            returns: nodeList
        ) { .json(try FleetJSON.value(nodes: await $0.node.fleet().nodes)) },
        Route("DELETE /v1/nodes/{id}", .operator, "removeNode", "Removes a node permanently.") { call in
            try await call.node.removeNode(nodeID(call[0]))
            return .done
        },
        Route(
            "POST /v1/nodes/{id}/drain", .operator, "drainNode",
            "Drains a node: moves its runs, votes and cluster memberships to other nodes.", body: [:], returns: nodeList
        ) { try await drain($0, isDraining: true) },
        Route("POST /v1/nodes/{id}/resume", .operator, "resumeNode", "Cancels a drain.", body: [:], returns: nodeList) {
            try await drain($0, isDraining: false)
        },
        Route(
            "POST /v1/nodes/{id}/promote", .operator, "promoteNode",
            "Makes a node a voter of the management group, atomically with other role changes.", body: roles,
            returns: nodeList
        ) { try await changeRoles($0, .voter) },
        Route(
            "POST /v1/nodes/{id}/demote", .operator, "demoteNode",
            "Makes a node a learner of the management group, atomically with other role changes.", body: roles,
            returns: nodeList
        ) { try await changeRoles($0, .learner) },
    ]

    private static func drain(_ call: Call, isDraining: Bool) async throws -> HTTPResponse {
        let id = try nodeID(call[0])
        try await call.node.drainNode(id, isDraining: isDraining)
        return try await changed([id], call)
    }

    /// The changes apply together, so that the number of voters can stay odd.
    private static func changeRoles(_ call: Call, _ role: NodeRole) async throws -> HTTPResponse {
        let (promoted, demoted) = (try call.body.nodes("promote") ?? [], try call.body.nodes("demote") ?? [])
        let changes = [(try nodeID(call[0]), role)] + promoted.map { ($0, .voter) } + demoted.map { ($0, .learner) }
        var roles: [NodeID: NodeRole] = [:]
        for (id, role) in changes {
            guard roles.updateValue(role, forKey: id).map({ $0 == role }) ?? true else {
                throw Problem.badRequest("\(id) cannot be both promoted and demoted")
            }
        }
        try await call.node.setRoles(roles)
        return try await changed(Set(roles.keys), call)
    }

    private static func changed(_ ids: Set<NodeID>, _ call: Call) async throws -> HTTPResponse {
        .json(try FleetJSON.value(nodes: await call.node.fleet().nodes.filter { ids.contains(NodeID($0.id)) }))
    }

    private static func nodeID(_ text: String) throws(Problem) -> NodeID {
        guard let number = UInt64(text), number > 0 else {
            throw .badRequest("\(text) is not a node ID; IDs are positive integers")
        }
        return NodeID(number)
    }

    // MARK: The policy

    private static let policy: [Route] = [
        Route("GET /v1/policy", .reader, "readPolicy", "Returns the placement policy.", returns: .map(.any)) {
            .json(PolicyField.value(of: try await $0.node.policy()))
        },
        Route(
            "PATCH /v1/policy", .operator, "changePolicy", "Updates the given fields of the placement policy.",
            body: Dictionary(uniqueKeysWithValues: PolicyField.all.map { ("\($0.name)?", .any) }), traits: .needsBody,
            returns: .map(.any)
        ) { call in
            var policy = try await call.node.policy()
            do throws(PolicyFieldError) {
                try PolicyField.apply(call.body.values, to: &policy)
            } catch {
                throw Problem.badRequest("\(error.field.name): \(error.message)")
            }
            if let problem = policy.problem { throw Problem.badRequest(StoredWording.management.display(problem)) }
            try await call.node.setPolicy(policy)
            return .json(PolicyField.value(of: policy))
        },
    ]
}
