import FlotillaAPI
import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// `flotilla service`: what a fleet keeps running.
enum ServiceCommands {
    static let all = [apply, plan, validate, status, endpoints, logs] + ServiceAction.allCases.map(steer)

    private static let apply = Subcommand(
        description: CommandDescription(
            "flotilla service apply",
            summary:
                "Applies a blueprint (manifest) of services. Its services that the file no longer lists are stopped.",
            arguments: ["FILE"],
            options: [
                .value("revision", "N", "apply only if this is the current revision (default: always apply)")
            ] + RolloutWait.options + [APIClient.option, SharedOptions.json])
    ) { options in
        let file = try read(options)
        let revision = try options.number("revision", in: 0...UInt64.max)
        let (client, limit) = (APIClient(options), try RolloutWait.limit(options))
        // Afterwards, the services that the file removes belong to no blueprint.
        let before = limit == nil ? [] : try client.get("/v1/services")["services"]?.elements ?? []
        let answer = try client.send(
            "PUT", "/v1/services", body: file.document,
            headers: revision.map { [(name: "If-Match", value: "\"\($0)\"")] } ?? [])
        let blueprint = try APIClient.parse(answer.body)
        let (name, number) = (blueprint["name"]?.cell ?? "", blueprint["revision"]?.cell ?? "")
        if options.has("json") {
            Terminal.writeJSON(blueprint)
        } else {
            Terminal.writeLine(
                file.services.isEmpty
                    ? "Removed \(name). Its services are stopping."
                    : "Applied revision \(number) of \(name), with \(file.services.count) services.")
        }
        for warning in blueprint["warnings"]?.elements ?? [] {
            Terminal.writeLine("Warning: \(warning.cell)", to: .error)
        }
        guard let limit else { return }
        let former = before.filter { $0["blueprint"]?.text == name }.compactMap { $0["name"]?.text }
        var wait = RolloutWait(services: file.services, removed: Set(former).subtracting(file.services))
        if !file.services.isEmpty { wait.blueprint = (name, Int64(number) ?? 0) }
        try await wait.run(client, limit: limit, isQuiet: options.has("json"))
    }

    private static let plan = Subcommand(
        description: CommandDescription(
            "flotilla service plan", summary: "Shows what applying a blueprint would change (dry run).",
            arguments: ["FILE"], options: [APIClient.option, SharedOptions.json])
    ) { options in
        let answer = try APIClient(options).send("POST", "/v1/services/plan", body: try read(options).document)
        let value = try APIClient.parse(answer.body)
        guard !options.has("json") else { return Terminal.writeJSON(value) }
        let steps = value["steps"]?.elements ?? []
        if steps.isEmpty { Terminal.writeLine("No changes.") }
        for step in steps { Terminal.writeLine(step.cell) }
    }

    private static let validate = Subcommand(
        description: CommandDescription(
            "flotilla service validate", summary: "Validates a blueprint without contacting a node.",
            arguments: ["FILE"])
    ) { options in
        Terminal.writeLine("\(options.arguments[0]) describes \(try read(options).services.count) services.")
    }

    private static func read(_ options: ParsedOptions) throws -> (document: JSONText, services: [String]) {
        let path = options.arguments[0]
        let bytes = try InputFile.readText(path == "-" ? "/dev/stdin" : path)
        do {
            let file = try BlueprintFile(parsing: bytes)
            return (try JSONText(parsing: bytes), file.services.map(\.name))
        } catch let error as WorkflowError {
            throw CommandError("\(path): \(error.message)")
        }
    }

    private static let status = Subcommand(
        description: CommandDescription(
            "flotilla service describe", summary: "Shows services, their instances and their problems.",
            arguments: ["[NAME]"], options: [APIClient.option, SharedOptions.json])
    ) { options in
        var value = try APIClient(options).get("/v1/services")
        if let name = options.arguments.first {
            guard let service = value["services"]?.elements.first(where: { $0["name"]?.text == name }) else {
                throw CommandError("there is no service \(name); flotilla service describe lists them")
            }
            guard !options.has("json") else { return Terminal.writeJSON(service) }
            value = .object(["services": .array([service])])
        }
        guard !options.has("json") else { return Terminal.writeJSON(value) }
        Terminal.write(text(of: value))
    }

    static func text(of value: JSONValue) -> String {
        let services = value["services"]?.elements ?? []
        let removed = value["removed"]?.elements ?? []
        guard !services.isEmpty || !removed.isEmpty else {
            return "No services. Create some with 'flotilla service apply FILE'.\n"
        }
        var table = TextTable(["SERVICE", "VERSION", "DESIRED", "READY", "STATE", ""], rightAligned: [1, 2, 3])
        var places = TextTable(
            ["INSTANCE", "NODE", "VERSION", "STATE", "SINCE", "STARTS", "ADDRESS", "REASON"], rightAligned: [1, 2, 5])
        for service in services {
            let name = service["name"]?.cell ?? ""
            let state = service["paused"] == true && service["state"] != "paused" ? "paused" : nil
            let notes = [state, service["problem"]?.cell, service["note"]?.cell].compactMap(\.self)
            table.add(
                ["name", "version", "wanted", "ready", "state"].map { service[$0]?.cell ?? "" } + [
                    notes.joined(separator: "; ")
                ]
            )
            for instance in service["instances"]?.elements ?? [] {
                let detail = instance["trouble"]?.cell ?? instance["reason"]?.cell ?? ""
                let note = instance["current"] == .bool(false) ? "outdated; \(detail)" : detail
                places.add(
                    ["\(name) \(instance["number"]?.cell ?? "")"]
                        + ["node", "version", "phase", "since", "starts", "address"].map { instance[$0]?.cell ?? "" }
                        + [note])
            }
        }
        for service in removed {
            table.add([
                service["name"]?.cell ?? "", "", "0", "0", "stopping",
                "removed; instances left: \(service["instances"]?.cell ?? "")",
            ])
        }
        return table.text + "\n" + places.text
    }

    private static let endpoints = Subcommand(
        description: CommandDescription(
            "flotilla service endpoints", summary: "Prints the addresses of a service's instances, one per line.",
            arguments: ["NAME"], options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get(path(options) + "/endpoints")
        guard !options.has("json") else { return Terminal.writeJSON(value) }
        for endpoint in value["endpoints"]?.elements ?? [] { Terminal.writeLine(endpoint["address"]?.cell ?? "") }
    }

    private static let logs = Subcommand(
        description: CommandDescription(
            "flotilla service logs", summary: "Prints the recent output of a service's instances, from all nodes.",
            arguments: ["NAME"],
            options: [
                .value("instance", "N", "only the lines of this instance"),
                .value("limit", "N", "the number of recent lines (default: \(ServiceLogQuery.limitDefault))"),
                .flag("follow", "keep printing new lines"), APIClient.option, SharedOptions.json,
            ])
    ) { options in
        let instance = try options.number("instance", in: 1...UInt64.max).map { "\($0)" }
        var limit = try options.number("limit", in: ServiceLogQuery.limits)
        var (cursor, missing) = (String?.none, "")
        let client = APIClient(options)
        while true {
            let page = try client.get(
                path(options) + "/logs",
                query: [("instance", instance), ("limit", limit.map { "\($0)" }), ("after", cursor)])
            let lines = page["lines"]?.elements ?? []
            if page["gap"] == true {
                Terminal.writeLine("Some lines were discarded before they could be read.", to: .error)
            }
            if !options.has("json") {
                for line in lines {
                    Terminal.writeLine(
                        "\(line["time"]?.cell ?? "") [\(line["instance"]?.cell ?? "")] \(line["text"]?.text ?? "")")
                }
            } else if cursor == nil || !lines.isEmpty {
                Terminal.writeJSON(page)
            }
            try Terminal.checkOutput()
            let silent = (page["missingNodes"]?.elements ?? []).map(\.cell).joined(separator: ", ")
            let warning = "lines may be missing, because these nodes did not respond: \(silent)"
            guard options.has("follow") else {
                if !silent.isEmpty { throw CommandError(warning) }
                return
            }
            if !silent.isEmpty, silent != missing { Terminal.writeLine(warning, to: .error) }
            (cursor, missing, limit) = (page["cursor"]?.text, silent, ServiceLogQuery.limits.upperBound)
            if lines.count != limit { try await Task.sleep(for: RolloutWait.interval) }
        }
    }

    private static func steer(_ action: ServiceAction) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla service \(action == .undo ? "rollback" : action.rawValue)", summary: action.summary,
                arguments: ["NAME"],
                options: [
                    .value("reason", "TEXT", "a reason, which is shown in the service's status")
                ] + (action == .pause ? [] : RolloutWait.options) + [APIClient.option])
        ) { options in
            let limit = try RolloutWait.limit(options)
            let body = options.string("reason").map { ["reason": JSONValue.string($0)] } ?? [:]
            let (client, name) = (APIClient(options), options.arguments[0])
            let before = limit == nil ? [] : try client.get("/v1/services")["services"]?.elements ?? []
            let wasRolledBack = before.contains { $0["name"]?.text == name && $0["rolledBack"] == true }
            _ = try client.send("POST", path(options) + "/\(action)", body: JSONText(.object(body)))
            let text =
                switch action {
                case .pause: "Paused the rollout of \(name), if it has one. Its instances keep running."
                case .resume: "Resumed the rollout of \(name)."
                case .undo:
                    "Rolling \(name) back to its previous spec. If it was restarting, that only aborts the restart."
                case .restart: "Restarting \(name)."
                }
            Terminal.writeLine(text)
            guard let limit else { return }
            var wait = RolloutWait(services: [name])
            wait.failsOnRollback = action == .restart || action == .resume && !wasRolledBack
            try await wait.run(client, limit: limit, isQuiet: false)
        }
    }

    private static func path(_ options: ParsedOptions) -> String {
        "/v1/services/" + PercentEncoding.encode(options.arguments[0])
    }
}
