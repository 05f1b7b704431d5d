import FlotillaAPI
import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// The commands about nodes of a running fleet: `flotilla node list` and so on.
enum NodeCommands {
    static let all = [list, remove, drain, resume, promote, demote]

    private static func command(
        _ verb: String, _ summary: String, arguments: [String] = [],
        options: [CommandDescription.Option] = [],
        run: @escaping @Sendable (ParsedOptions, APIClient) async throws -> Void
    ) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla node \(verb)", summary: summary, arguments: arguments, options: options + [APIClient.option])
        ) { options in try await run(options, APIClient(options)) }
    }

    private static let list = command(
        "list", "Lists nodes with their role, load and reachability.", options: [SharedOptions.json]
    ) { options, client in
        let value = try client.get("/v1/nodes")
        if options.has("json") { return Terminal.writeJSON(value) }
        Terminal.write(FleetTables.nodes(value["nodes"]?.elements ?? []))
    }

    private static let remove = command(
        "remove", "Removes a node from the fleet permanently. It cannot rejoin with its old data.", arguments: ["ID"]
    ) { options, client in
        let id = try id(options.arguments[0], options)
        func liveNode() throws -> JSONValue? {
            try client.get("/v1/nodes")["nodes"]?.elements.first {
                $0["id"] == .integer(id) && $0["silentFor"] ?? .null == .null
            }
        }
        let isLive = try liveNode() != nil
        let isDrained = try await wait("for the drain of node \(id)") {
            try liveNode()?["waitsFor"]?.elements.contains { $0.text?.hasPrefix("drains:") == true } != true
        }
        if !isDrained { Terminal.writeLine("The drain has not finished, so steps may run again.", to: .error) }
        _ = try client.send("DELETE", "/v1/nodes/\(id)")
        Terminal.writeLine("Removed node \(id).")
        guard isLive else { return warnOfLostQuorum(client) }
        var hasVotes: Bool?
        _ = try await wait("until node \(id) has handed its votes over") {
            hasVotes = votes(id, client)
            return hasVotes != true
        }
        switch hasVotes {
        case false?: Terminal.writeLine("It refuses all work now, so stop its process.")
        case true?:
            Terminal.writeLine(
                "It still votes. Keep it running while 'flotilla status' lists it under VOTERS.", to: .error)
        case nil:
            Terminal.writeLine("Its votes could not be read. Check 'flotilla status' before you stop it.", to: .error)
        }
    }

    private static func warnOfLostQuorum(_ client: APIClient) {
        let problems = (try? client.get("/v1/status", query: [("fleet", "1")]))?["fleet"]?["problems"]?.elements
        guard problems?.contains(where: { $0["code"]?.text == FleetProblem.Code.noQuorum.rawValue }) != false else {
            return
        }
        let cause = problems == nil ? "The fleet's status could not be read." : "A cluster has no quorum."
        Terminal.writeLine("\(cause) Keep this node's data until 'flotilla status' is clear.", to: .error)
    }

    private static func votes(_ id: Int64, _ client: APIClient) -> Bool? {
        guard let status = try? client.get("/v1/status"),
            let clusters = status["node"] == .integer(id)
                ? [] : (try? client.get("/v1/clusters"))?["clusters"]?.elements
        else { return nil }
        if clusters.contains(where: { $0["voters"]?.elements.contains(.integer(id)) == true }) { return true }
        return status["groups"]?.elements.contains { group in
            // A removed node's own view of a group ends when the leader stops sending to it.
            group["voters"]?.elements.contains(.integer(id)) == true
                && (status["node"] != .integer(id) || group["leader"] ?? .null != .null)
        } == true
    }

    /// - Returns: false after 30 seconds.
    private static func wait(_ subject: String, until isDone: () throws -> Bool) async throws -> Bool {
        let end = ContinuousClock.now + .seconds(30)
        for round in 0... {
            if try isDone() { break }
            guard ContinuousClock.now < end else { return false }
            if round == 10, Terminal.isInteractive(.error) { Terminal.writeLine("Waiting \(subject).", to: .error) }
            try await Task.sleep(for: .milliseconds(200))
        }
        return true
    }

    private static let drain = command(
        "drain",
        "Moves a node's runs, votes and cluster memberships to other nodes. Use it before you remove the node.",
        arguments: ["ID"],
        options: [SharedOptions.json]
    ) { options, client in
        let id = try id(options.arguments[0], options)
        let answer = try APIClient.parse(try client.send("POST", "/v1/nodes/\(id)/drain").body)
        if options.has("json") { return Terminal.writeJSON(answer) }
        let what = answer["nodes"]?.elements.first?["waitsFor"]?.elements.first?.cell ?? "drains"
        Terminal.writeLine(
            "Node \(id) \(what). 'flotilla node resume \(id)' cancels the drain.")
    }

    private static let resume = command(
        "resume", "Cancels a drain.", arguments: ["ID"], options: [SharedOptions.json]
    ) { options, client in
        let id = try id(options.arguments[0], options)
        let answer = try APIClient.parse(try client.send("POST", "/v1/nodes/\(id)/resume").body)
        if options.has("json") { return Terminal.writeJSON(answer) }
        Terminal.writeLine("Node \(id) can join clusters again.")
    }

    // MARK: Roles

    private static let promote = command(
        "promote", "Makes nodes voters of the management group. The number of voters must remain odd.",
        arguments: ["ID[,ID...]"],
        options: [.value("demote", "ID,...", "voters to demote in the same change"), SharedOptions.json]
    ) { options, client in
        try changeRoles(
            promoted: try ids(options.arguments[0], options),
            demoted: try options.string("demote").map { try ids($0, options) } ?? [], options, client)
    }

    private static let demote = command(
        "demote", "Makes voters of the management group learners. The number of voters must remain odd.",
        arguments: ["ID[,ID...]"],
        options: [.value("promote", "ID,...", "learners to promote in the same change"), SharedOptions.json]
    ) { options, client in
        try changeRoles(
            promoted: try options.string("promote").map { try ids($0, options) } ?? [],
            demoted: try ids(options.arguments[0], options), options, client)
    }

    private static func changeRoles(
        promoted: [Int64], demoted: [Int64], _ options: ParsedOptions, _ client: APIClient
    ) throws {
        if let both = promoted.first(where: demoted.contains) {
            throw options.fail("node \(both) cannot be both promoted and demoted")
        }
        let (first, verb) = promoted.first.map { ($0, "promote") } ?? (demoted[0], "demote")
        let body: [String: JSONValue] = [
            "promote": .array(promoted.map(JSONValue.integer)), "demote": .array(demoted.map(JSONValue.integer)),
        ]
        let answer = try APIClient.parse(
            try client.send("POST", "/v1/nodes/\(first)/\(verb)", body: JSONText(.object(body))).body)
        if options.has("json") { return Terminal.writeJSON(answer) }
        var lines = promoted.map { "Node \($0) will vote in the management group as soon as it has caught up." }
        lines += demoted.map { "Node \($0) is now a learner of the management group." }
        lines.append(
            "The policy still selects the voters: see voters and voter-selection in 'flotilla policy describe'.")
        for line in lines { Terminal.writeLine(line) }
    }

    // MARK: Parts

    static func id(_ text: String, _ options: ParsedOptions) throws -> Int64 {
        guard let id = Int64(text), id > 0 else {
            throw options.fail("\(text) is not a node ID; IDs are positive integers")
        }
        return id
    }

    private static func ids(_ text: String, _ options: ParsedOptions) throws -> [Int64] {
        try text.split(separator: ",", omittingEmptySubsequences: false).map { try id(String($0), options) }
    }
}
