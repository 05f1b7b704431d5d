import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The commands that tell a workflow something, or ask it: `flotilla workflow signal`, `update` and `query`, and
/// `flotilla awakeable resolve`, `reject` and `heartbeat`.
enum MessageCommands {
    static let all = [signal.withAll(.signal), update, query, resolve, reject, heartbeat]

    private static let jsonText = "JSON|@FILE|-"

    private static let signal = Subcommand(
        description: CommandDescription(
            "flotilla workflow signal", summary: "Sends a signal to a workflow.", arguments: ["ID", "NAME"],
            options: [
                .value("value", jsonText, "payload as JSON, from a file, or from standard input (default: null)"),
                .value("sender", "NAME", "sender ID; with --number, duplicates are dropped"),
                .value("number", "N", "the sender's sequence number for this workflow, starting at 1"),
                SharedOptions.namespace, APIClient.option,
            ])
    ) { options in
        var body = namespace(options)
        body["sender"] = options.string("sender").map(JSONValue.string)
        if let number = try options.number("number", in: 1...Int64.max) { body["number"] = .integer(number) }
        _ = try APIClient(options).send(
            "POST", path(options, "signals"), body: .object(body, ["value": try SharedOptions.input(options, "value")])
        )
        Terminal.writeLine("Sent the signal to \(options.arguments[0]).")
    }

    private static let update = Subcommand(
        description: CommandDescription(
            "flotilla workflow update", summary: "Sends an update to a workflow and prints its reply as JSON.",
            arguments: ["ID", "NAME"],
            options: [
                .value("input", jsonText, "input as JSON, from a file, or from standard input (default: null)"),
                .value("id", "ID", "update ID, which makes the update idempotent (default: generated)"),
                .value("wait", "DURATION", "maximum time to wait for the reply, up to 1m (default: 10s)"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        var body = namespace(options)
        body["id"] = options.string("id").map(JSONValue.string)
        var wait = HTTPAPI.updateWaitDefault
        if let text = options.string("wait") {
            guard let duration = DurationText.parse(text) else {
                throw options.fail("--wait \(text): expected a duration such as 500ms, 30s or 1m")
            }
            wait = duration
        }
        let answer = try APIClient(options).send(
            "POST", path(options, "updates"), query: [("wait", options.string("wait"))],
            body: .object(body, ["input": try SharedOptions.input(options)]), wait: wait)
        let (value, document) = (try APIClient.parse(answer.body), try APIClient.document(answer.body))
        if options.has("json") { Terminal.writeJSON(document) }
        let id = value["id"]?.cell ?? ""
        if answer.status == 202 { throw CommandError("\(id) has no reply yet; retry with --id \(id)") }
        if let failure = value["failure"] {
            throw CommandError("\(id) was rejected: \(failure["message"]?.cell ?? "")")
        }
        if !options.has("json") { Terminal.writeJSON(document.members["output"] ?? .null) }
    }

    private static let query = Subcommand(
        description: CommandDescription(
            "flotilla workflow query", summary: "Queries a workflow and prints the result as JSON.",
            arguments: ["ID", "NAME"],
            options: [
                .value("input", jsonText, "input as JSON, from a file, or from standard input (default: null)"),
                SharedOptions.namespace, APIClient.option,
            ])
    ) { options in
        let body = JSONText.object(namespace(options), ["input": try SharedOptions.input(options)])
        let answer = try APIClient(options).send("POST", path(options, "queries"), body: body)
        Terminal.writeJSON(try APIClient.document(answer.body).members["output"] ?? .null)
    }

    // MARK: Awakeables

    private static let resolve = Subcommand(
        description: CommandDescription(
            "flotilla awakeable resolve", summary: "Resolves an awakeable with a value.", arguments: ["TOKEN"],
            options: [
                .value("value", jsonText, "value as JSON, from a file, or from standard input (default: null)"),
                APIClient.option,
            ])
    ) { options in
        try complete(options, .object([:], ["value": try SharedOptions.input(options, "value")]))
        Terminal.writeLine("Completed.")
    }

    private static let reject = Subcommand(
        description: CommandDescription(
            "flotilla awakeable reject", summary: "Rejects an awakeable.", arguments: ["TOKEN"],
            options: [
                .value("reason", "TEXT", "the failure's message"),
                .value("type", "NAME", "the failure's type, which the workflow can match on"), APIClient.option,
            ])
    ) { options in
        let reason = JSONValue.string(options.string("reason") ?? "")
        let refusal = options.string("type").map { JSONValue.object(["type": .string($0), "message": reason]) }
        try complete(options, JSONText(.object(["reject": refusal ?? reason])))
        Terminal.writeLine("Rejected.")
    }

    private static let heartbeat = Subcommand(
        description: CommandDescription(
            "flotilla awakeable heartbeat", summary: "Sends a heartbeat for an awakeable.",
            arguments: ["TOKEN"], options: [APIClient.option])
    ) { options in
        try complete(options, nil, "/heartbeat")
        Terminal.writeLine("Recorded the heartbeat.")
    }

    private static func complete(_ options: ParsedOptions, _ body: JSONText?, _ what: String = "") throws {
        let path = "/v1/awakeables/" + PercentEncoding.encode(options.arguments[0]) + what
        _ = try APIClient(options).send("POST", path, body: body)
    }

    // MARK: Below

    private static func path(_ options: ParsedOptions, _ what: String) -> String {
        ClientCommands.path(options.arguments[0]) + "/\(what)/" + PercentEncoding.encode(options.arguments[1])
    }

    private static func namespace(_ options: ParsedOptions) -> [String: JSONValue] {
        options.string("namespace").map { ["namespace": .string($0)] } ?? [:]
    }
}
