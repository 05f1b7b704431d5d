import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaNode
import FlotillaRuns
import FlotillaValues

/// The commands that ask a node over HTTP.
enum ClientCommands {
    static let all =
        [StatusCommand.status] + NodeCommands.all + ClusterCommands.all + PolicyCommands.all + TokenCommands.all + [
            start, describe, result,
        ]
        + ListCommands.all + ControlCommands.all + HistoryCommands.all + MessageCommands.all
        + FleetCommands.all + Feature.all.flatMap(\.commands) + VersionCommands.all

    // MARK: Workflows

    /// The trace that a start belongs to: as it is named, or as the caller's environment says.
    private static func traceHeaders(_ options: ParsedOptions) throws -> [(name: String, value: String)] {
        if let text = options.string("traceparent") {
            guard TraceContext(traceparent: text) != nil else {
                throw options.fail(
                    "--traceparent \(text): expected 00-TRACE-SPAN-01, with 32 and 16 hexadecimal digits")
            }
            return [("traceparent", text)]
        }
        return Terminal.environment("TRACEPARENT").map { [("traceparent", $0)] } ?? []
    }

    private static let start = Subcommand(
        description: CommandDescription(
            "flotilla workflow start",
            summary:
                "Starts a workflow. If an identical start already used the ID, it returns that run.",
            arguments: ["TYPE"],
            options: [
                .value("version", "N", "workflow version (default: the newest)"),
                .value(
                    "id", "ID",
                    "workflow ID, which makes the start idempotent (default: generated)"),
                .value(
                    "input", "JSON|@FILE|-",
                    "input as JSON, from a file, or from standard input (default: null)"),
                SharedOptions.attributes("search attributes"),
                .value(
                    "traceparent", "VALUE",
                    "W3C trace context of the parent span (default: $TRACEPARENT)"),
                .flag("wait", "wait for the result and print it"),
                .value("signal", "NAME", "also send this signal, to the new run or to the ID's open run"),
                .value("signal-value", "JSON|@FILE|-", "the value of --signal (default: null)"),
            ] + StartOptionFlags.all + [SharedOptions.namespace, APIClient.option, SharedOptions.json])
    ) { options in
        var body: [String: JSONValue] = ["type": .string(options.arguments[0])]
        if let version = try options.number("version", in: 1...UInt32.max) {
            body["version"] = .integer(Int64(version))
        }
        if let id = options.string("id") { body["id"] = .string(id) }
        let attributes = try SharedOptions.attributes(options)
        if !attributes.isEmpty {
            body["attributes"] = .object(
                Dictionary(attributes.map { ($0.name, JSONValue.string($0.value)) }) { $1 })
        }
        if let namespace = options.string("namespace") { body["namespace"] = .string(namespace) }
        body["options"] = try StartOptionFlags.value(options)
        var documents = ["input": try SharedOptions.input(options)]
        if let name = options.string("signal") {
            documents["signal"] = .object(
                ["name": .string(name)], ["value": try SharedOptions.input(options, "signal-value")])
        } else if options.string("signal-value") != nil {
            throw options.fail("--signal-value requires --signal")
        }
        let answer = try APIClient(options).send(
            "POST", "/v1/workflows", body: .object(body, documents), headers: try traceHeaders(options))
        let info = try APIClient.parse(answer.body)
        guard !options.has("wait") else {
            return try await WorkflowResult.print(of: info["id"]?.text ?? "", options)
        }
        if options.has("json") { return Terminal.writeJSON(info) }
        var reason = info["queue"]?["reason"].map { ": \($0.cell)" }
        if answer.status != 201, let status = WorkflowStatus(name: info["status"]?.text ?? ""), status.isFinished {
            reason = ": it has ended as \(status), and does not run again"
        }
        let again = documents["signal"] == nil ? "Already started:" : "Signaled"
        let verb = answer.status != 201 ? again : reason == nil ? "Started" : "Queued"
        Terminal.writeLine("\(verb) \(info["id"]?.cell ?? "") (run \(info["run"]?.cell ?? ""))\(reason ?? "")")
    }

    private static let describe = Subcommand(
        description: CommandDescription(
            "flotilla workflow describe", summary: "Shows a workflow and its steps.",
            arguments: ["ID"],
            options: [SharedOptions.namespace, APIClient.option, SharedOptions.json])
    ) { options in
        let answer = try APIClient(options).send(
            "GET", path(options.arguments[0]), query: [("namespace", options.string("namespace"))])
        if options.has("json") {
            Terminal.writeJSON(try APIClient.document(answer.body))
        } else {
            Terminal.write(ClientTables.description(try APIClient.parse(answer.body)))
        }
    }

    private static let result = Subcommand(
        description: CommandDescription(
            "flotilla workflow result", summary: "Waits for a workflow and prints its result as JSON.",
            arguments: ["ID"],
            options: [
                .value(
                    "wait", "DURATION",
                    "maximum time to wait, such as 30s (default: no limit)"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        var wait: Duration?
        if let text = options.string("wait") {
            guard let duration = DurationText.parse(text) else {
                throw options.fail("--wait \(text): expected a duration such as 500ms, 30s or 2m (at most 1d)")
            }
            wait = duration
        }
        try await WorkflowResult.print(of: options.arguments[0], wait: wait, options)
    }

    // MARK: Parts

    static func path(_ id: String) -> String {
        "/v1/workflows/" + PercentEncoding.encode(id)
    }
}
