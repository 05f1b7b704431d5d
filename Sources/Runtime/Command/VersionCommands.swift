import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// `flotilla workflow versions`, `move` and `unregister`.
enum VersionCommands {
    static let all = [versions, move.withAll(nil), unregister]

    private static let versions = Subcommand(
        description: CommandDescription(
            "flotilla workflow versions",
            summary: "Shows which versions, builds and patches are still needed.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/workflow-versions")
        if options.has("json") { Terminal.writeJSON(value) } else { Terminal.write(VersionTables(answer: value).text) }
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static let move = Subcommand(
        description: CommandDescription(
            "flotilla workflow move", summary: "Moves a workflow to another version or build.", arguments: ["ID"],
            options: WorkflowTarget.options + [SharedOptions.namespace, APIClient.option, SharedOptions.json])
    ) { options in
        var body = try WorkflowTarget.body(options)
        body["namespace"] = options.string("namespace").map(JSONValue.string)
        let id = options.arguments[0]
        let answer = try APIClient(options).send(
            "POST", ClientCommands.path(id) + "/move", body: JSONText(.object(body)))
        let info = try APIClient.parse(answer.body)
        if options.has("json") { return Terminal.writeJSON(info) }
        let build = info["build"].map { ", build \($0.cell)" } ?? ""
        Terminal.writeLine("\(id) is on version \(info["version"]?.cell ?? "")\(build).")
    }

    private static let unregister = Subcommand(
        description: CommandDescription(
            "flotilla workflow unregister", summary: "Removes a workflow that workers have registered.",
            arguments: ["NAME"],
            options: [
                .value("version", "N", "only this version (default: all)"),
                .flag("force", "even if runs or schedules need it; the runs are parked"),
                .value(
                    "to-queue", "QUEUE", "give it to this queue, so that its runs and starts wait for the new workers"),
                APIClient.option,
            ])
    ) { options in
        let (name, version) = (options.arguments[0], try options.number("version", in: 1...UInt32.max))
        _ = try APIClient(options).send(
            "DELETE", "/v1/workflow-versions/" + PercentEncoding.encode(name),
            query: [
                ("version", version.map { "\($0)" }), ("force", options.has("force") ? "1" : nil),
                ("toQueue", options.string("to-queue")),
            ])
        if let queue = options.string("to-queue") {
            return Terminal.writeLine("\(name) now belongs to the queue \(queue).")
        }
        Terminal.writeLine("Unregistered \(version.map { "version \($0) of " } ?? "")\(name).")
    }
}
