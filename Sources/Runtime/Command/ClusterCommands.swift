import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// The commands about execution clusters: `flotilla cluster list` and so on.
enum ClusterCommands {
    static let all = [list, describe, create, destroy, add, remove, drain, resume, recover]

    private static let options = [APIClient.option, SharedOptions.json]

    private static func command(
        _ verb: String, _ summary: String, arguments: [String] = [],
        options: [CommandDescription.Option] = [],
        run: @escaping @Sendable (ParsedOptions, APIClient) throws -> Void
    ) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla cluster \(verb)", summary: summary, arguments: arguments, options: options + Self.options)
        ) { options in try run(options, APIClient(options)) }
    }

    // MARK: Looking

    private static let list = command(
        "list", "Lists clusters and their problems, oldest first."
    ) {
        options, client in
        let value = try client.get("/v1/clusters")
        if options.has("json") { return Terminal.writeJSON(value) }
        Terminal.write(FleetTables.clusters(value["clusters"]?.elements ?? []))
    }

    private static let describe = command(
        "describe", "Shows a cluster. A unique prefix of its ID is enough.", arguments: ["ID"]
    ) { options, client in
        let value = try client.get(path(options.arguments[0]))
        if options.has("json") { return Terminal.writeJSON(value) }
        Terminal.write(FleetTables.cluster(value))
    }

    // MARK: Changing

    private static let create = command(
        "create", "Creates a cluster.",
        options: [
            .value(
                "nodes", "N,N,...",
                "the members (default: the nodes with the fewest memberships, up to the policy's cluster size)"),
            .value("type", "TYPE", "run only workflows of this type (default: all types that are not pinned)"),
        ]
    ) { options, client in
        var body: [String: JSONValue] = [:]
        if let text = options.string("nodes") { body["nodes"] = .array(try nodes(text, options)) }
        body["pinnedType"] = options.string("type").map(JSONValue.string)
        let cluster = try APIClient.parse(try client.send("POST", "/v1/clusters", body: JSONText(.object(body))).body)
        try report(
            cluster, options,
            "Created \(cluster["id"]?.cell ?? "") on nodes \(FleetTables.nodes(of: cluster)). It accepts runs as soon "
                + "as a majority of them has started it, and is assigned ID slots automatically.")
    }

    private static let destroy = command(
        "destroy", "Removes a drained and sealed cluster.", arguments: ["ID"],
        options: [.flag("force", "remove it even if it is not empty; its runs are lost")]
    ) { options, client in
        let id = try client.get(path(options.arguments[0]))["id"]?.cell ?? options.arguments[0]
        _ = try client.send("DELETE", path(id), query: [("force", options.has("force") ? "1" : nil)])
        try report(
            .object(["id": .string(id)]), options,
            "Destroyed \(id). Its nodes remove their replicas; an unreachable node does so when it returns.")
    }

    private static let add = command(
        "add", "Adds a node to a cluster.", arguments: ["ID", "NODE"],
        options: [.flag("learner", "add it as a learner, which replicates the log and does not vote")]
    ) { options, client in
        let cluster = try client.get(path(options.arguments[0]))
        let node = try NodeCommands.id(options.arguments[1], options)
        let role = options.has("learner") ? "learner" : "voter"
        let answer = try client.send(
            "PUT", path(cluster["id"]?.cell ?? "") + "/members/\(node)",
            body: JSONText(.object(["role": .string(role)])))
        try report(
            try APIClient.parse(answer.body), options,
            "Node \(node) will become a \(role) of \(cluster["id"]?.cell ?? "")"
                + (role == "voter" ? ". It is a learner until it has caught up." : "."))
    }

    private static let remove = command("remove", "Removes a node from a cluster.", arguments: ["ID", "NODE"]) {
        options, client in
        let id = try client.get(path(options.arguments[0]))["id"]?.cell ?? ""
        let node = try NodeCommands.id(options.arguments[1], options)
        _ = try client.send("DELETE", path(id) + "/members/\(node)")
        try report(
            .object(["id": .string(id)]), options,
            "Node \(node) will leave \(id). Its runs there move to the other members, and its replica is removed.")
    }

    private static let drain = command(
        "drain", "Moves a cluster's runs elsewhere, then seals and removes it.", arguments: ["ID"],
        options: [.value("into", "ID", "the target cluster (default: the one with the fewest runs)")]
    ) { options, client in
        var body: [String: JSONValue] = [:]
        body["into"] = options.string("into").map(JSONValue.string)
        let id = try client.get(path(options.arguments[0]))["id"]?.cell ?? ""
        let cluster = try APIClient.parse(
            try client.send("POST", path(id) + "/drain", body: JSONText(.object(body))).body)
        let target = cluster["successor"]?.cell ?? ""
        try report(
            cluster, options,
            "\(id) accepts no new runs. Its runs move "
                + (target.isEmpty ? "to another cluster as soon as there is one" : "to \(target)")
                + ". When it is empty, it is sealed and removed. 'flotilla cluster resume' cancels the drain.")
    }

    private static let resume = command("resume", "Cancels a drain.", arguments: ["ID"]) { options, client in
        let id = try client.get(path(options.arguments[0]))["id"]?.cell ?? ""
        let cluster = try APIClient.parse(try client.send("POST", path(id) + "/resume").body)
        try report(cluster, options, "\(id) accepts new runs again. Runs that have moved stay where they are.")
    }

    private static let recover = command(
        "recover",
        "Recovers a cluster that has permanently lost its quorum. The cluster continues from the best surviving "
            + "replica.",
        arguments: ["ID"],
        options: [.flag("force", "execute the recovery; without this, only show the plan and what may be lost")]
    ) { options, client in
        let path = path(options.arguments[0]) + "/recovery"
        let isForced = options.has("force")
        let plan =
            isForced
            ? try APIClient.parse(try client.send("POST", path, query: [("force", "1")]).body) : try client.get(path)
        if options.has("json") {
            Terminal.writeJSON(plan)
        } else {
            Terminal.write(FleetTables.recovery(plan))
        }
        guard isForced else {
            throw CommandError("nothing was changed; add --force to execute the plan")
        }
    }

    // MARK: Parts

    private static func path(_ id: String) -> String { "/v1/clusters/" + PercentEncoding.encode(id) }

    static func nodes(_ text: String, _ options: ParsedOptions) throws -> [JSONValue] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map {
            .integer(try NodeCommands.id(String($0), options))
        }
    }

    private static func report(_ value: JSONValue, _ options: ParsedOptions, _ text: String) throws {
        if options.has("json") { Terminal.writeJSON(value) } else { Terminal.writeLine(text) }
    }
}
