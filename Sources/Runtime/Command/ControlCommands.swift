import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The commands that do something to a run, one for each action: `flotilla workflow cancel` and so on.
enum ControlCommands {
    static let all = WorkflowAction.allCases.map { command($0).withAll(BulkAction($0)) } + [fork]

    private static let fork = Subcommand(
        description: CommandDescription(
            "flotilla workflow fork",
            summary: "Starts a new workflow from another's history before a step.", arguments: ["ID"],
            options: [
                .value("from", "STEP", "the first step to run again: NAME, or NAME#N (required)"),
                .value("id", "NEW", "ID of the new workflow (default: generated)"),
                .value("version", "N", "version of the new workflow (default: that of the source)"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        guard let step = options.string("from") else { throw options.fail("--from is missing: the name of a step") }
        var body: [String: JSONValue] = ["from": .string(step)]
        body["version"] = try options.number("version", in: 1...Int64(UInt32.max)).map(JSONValue.integer)
        for name in ["id", "namespace"] { body[name] = options.string(name).map(JSONValue.string) }
        let id = options.arguments[0]
        let answer = try APIClient(options).send(
            "POST", ClientCommands.path(id) + "/fork", body: JSONText(.object(body)))
        let info = try APIClient.parse(answer.body)
        if options.has("json") { return Terminal.writeJSON(info) }
        Terminal.writeLine("Started \(info["id"]?.cell ?? "") (run \(info["run"]?.cell ?? "")) from \(id) at \(step).")
    }

    private static func command(_ action: WorkflowAction) -> Subcommand {
        let accept = CommandDescription.Option.flag("accept", "the difference between code and history is intended")
        return Subcommand(
            description: CommandDescription(
                "flotilla workflow \(action)", summary: summary(action), arguments: ["ID"],
                options: (action == .resume ? [accept] : []) + [
                    .value("reason", "TEXT", "a reason, which is stored with the workflow"),
                    SharedOptions.namespace, APIClient.option, SharedOptions.json,
                ])
        ) { options in
            var body: [String: JSONValue] = [:]
            if action == .resume, options.has("accept") { body["accept"] = true }
            for name in ["reason", "namespace"] { body[name] = options.string(name).map(JSONValue.string) }
            let id = options.arguments[0]
            let answer = try APIClient(options).send(
                "POST", ClientCommands.path(id) + "/\(action)", body: JSONText(.object(body)))
            let info = try APIClient.parse(answer.body)
            if options.has("json") { return Terminal.writeJSON(info) }
            let status = info["status"]?.text
            let isToEnd = action == .cancel && status != WorkflowStatus.cancelled.description
            Terminal.writeLine("\(id) is \(status ?? "")" + (isToEnd ? "; cancellation was requested." : "."))
        }
    }

    private static func summary(_ action: WorkflowAction) -> String {
        switch action {
        case .cancel: "Requests cancellation of a workflow, which may clean up first."
        case .terminate: "Terminates a workflow immediately, without cleanup."
        case .pause: "Pauses a workflow until it is resumed."
        case .resume: "Resumes a paused workflow."
        case .retry: "Retries a failed workflow from the step that failed."
        }
    }
}
