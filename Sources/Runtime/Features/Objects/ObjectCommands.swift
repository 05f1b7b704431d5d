package import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla object call` and `describe`.
package enum ObjectCommands {
    package static let all = [call, show]

    private static let call = Subcommand(
        description: CommandDescription(
            "flotilla object call", summary: "Calls a method of a durable object and prints the result as JSON.",
            arguments: ["OBJECT", "KEY", "METHOD"],
            options: [
                .value("input", "JSON|@FILE|-", "input as JSON, from a file, or from standard input (default: null)"),
                .value("id", "ID", "call ID, which makes the call idempotent (default: generated)"),
                APIClient.option,
            ])
    ) { options in
        var body = ["input": try SharedOptions.value(options)]
        body["id"] = options.string("id").map(JSONValue.string)
        let answer = try APIClient(options).send(
            "POST", path(options) + "/" + PercentEncoding.encode(options.arguments[2]), body: JSONText(.object(body)))
        guard answer.status == 200 else {
            let id = try APIClient.parse(answer.body)["id"]?.text ?? ""
            throw CommandError("timed out waiting for the object; retry with --id \(id)")
        }
        Terminal.writeJSON(try APIClient.parse(answer.body)["output"] ?? .null)
    }

    private static let show = Subcommand(
        description: CommandDescription(
            "flotilla object describe", summary: "Prints the state of a durable object as JSON.",
            arguments: ["OBJECT", "KEY"], options: [APIClient.option])
    ) { options in
        Terminal.writeJSON(try APIClient(options).get(path(options))["state"] ?? .null)
    }

    private static func path(_ options: ParsedOptions) -> String {
        "/v1/objects/" + PercentEncoding.encode(options.arguments[0]) + "/"
            + PercentEncoding.encode(options.arguments[1])
    }
}
