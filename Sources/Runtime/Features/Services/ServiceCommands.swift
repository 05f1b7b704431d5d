import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla service`: what a fleet keeps running.
enum ServiceCommands {
    static let all = [apply, plan, validate, status, endpoints] + steps.map(steer)

    private static let steps: [(ServiceAction, String)] = [
        (.pause, "Pauses a service's rollout."), (.resume, "Resumes a paused rollout."),
        (.undo, "Rolls a service back to its previous version."),
    ]

    private static let apply = Subcommand(
        description: CommandDescription(
            "flotilla service apply",
            summary:
                "Applies a blueprint (manifest) of services. Its services that the file no longer lists are stopped.",
            arguments: ["FILE"],
            options: [
                .value("revision", "N", "apply only if this is the current revision (default: always apply)"),
                APIClient.option, SharedOptions.json,
            ])
    ) { options in
        let file = try read(options)
        let revision = try options.number("revision", in: 0...UInt64.max)
        let answer = try APIClient(options).send(
            "PUT", "/v1/services", body: file.document,
            headers: revision.map { [(name: "If-Match", value: "\"\($0)\"")] } ?? [])
        let blueprint = try APIClient.parse(answer.body)
        guard !options.has("json") else { return Terminal.writeJSON(blueprint) }
        let (name, number) = (blueprint["name"]?.cell ?? "", blueprint["revision"]?.cell ?? "")
        Terminal.writeLine(
            file.services == 0
                ? "Removed \(name). Its services are stopping."
                : "Applied revision \(number) of \(name), with \(file.services) services.")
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
        Terminal.writeLine("\(options.arguments[0]) describes \(try read(options).services) services.")
    }

    private static func read(_ options: ParsedOptions) throws -> (document: JSONText, services: Int) {
        let path = options.arguments[0]
        let bytes = try InputFile.readText(path == "-" ? "/dev/stdin" : path)
        do {
            let file = try BlueprintFile(parsing: bytes)
            return (try JSONText(parsing: bytes), file.services.count)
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
        guard !services.isEmpty else { return "No services. Create some with 'flotilla service apply FILE'.\n" }
        var table = TextTable(["SERVICE", "VERSION", "DESIRED", "READY", ""], rightAligned: [1, 2, 3])
        var places = TextTable(
            ["INSTANCE", "NODE", "VERSION", "STATE", "SINCE", "ADDRESS", "REASON"], rightAligned: [1, 2])
        for service in services {
            let name = service["name"]?.cell ?? ""
            let state = service["paused"] == true ? "paused" : nil
            let notes = [state, service["problem"]?.cell, service["note"]?.cell].compactMap(\.self)
            table.add(
                ["name", "version", "wanted", "ready"].map { service[$0]?.cell ?? "" } + [notes.joined(separator: "; ")]
            )
            for instance in service["instances"]?.elements ?? [] {
                places.add(
                    ["\(name) \(instance["number"]?.cell ?? "")"]
                        + ["node", "version", "phase", "since", "address"].map { instance[$0]?.cell ?? "" }
                        + [instance["trouble"]?.cell ?? instance["reason"]?.cell ?? ""])
            }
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

    private static func steer(_ action: ServiceAction, _ summary: String) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla service \(action == .undo ? "rollback" : action.rawValue)", summary: summary,
                arguments: ["NAME"],
                options: [
                    .value("reason", "TEXT", "a reason, which is shown in the service's status"), APIClient.option,
                ])
        ) { options in
            let body = options.string("reason").map { ["reason": JSONValue.string($0)] } ?? [:]
            _ = try APIClient(options).send("POST", path(options) + "/\(action)", body: JSONText(.object(body)))
            let name = options.arguments[0]
            let text =
                switch action {
                case .pause: "Paused the rollout of \(name)."
                case .resume: "Resumed the rollout of \(name)."
                case .undo: "Rolling \(name) back to its previous version."
                }
            Terminal.writeLine(text)
        }
    }

    private static func path(_ options: ParsedOptions) -> String {
        "/v1/services/" + PercentEncoding.encode(options.arguments[0])
    }
}
