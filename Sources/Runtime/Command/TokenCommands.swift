import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla token create`, `list` and `revoke`.
enum TokenCommands {
    static let all = [create, list, revoke]

    private static let create = Subcommand(
        description: CommandDescription(
            "flotilla token create",
            summary: "Creates an access token and prints it, only this once.",
            options: [
                .value(
                    "role", CertificateRole.allCases.map(\.rawValue).joined(separator: "|"),
                    "the token's role (required)"
                ),
                .value("name", "NAME", "the token's owner, shown in lists and the audit log"),
                .value("expires", "DURATION", "validity, such as 12h or 90d (default: until it is revoked)"),
                .value("queues", "NAME,...", "with --role worker: the queues that it may poll"),
                APIClient.option, SharedOptions.json,
            ])
    ) { options in
        guard let role = options.string("role") else { throw options.fail("--role is missing") }
        guard CertificateRole(rawValue: role) != nil else {
            let known = CertificateRole.allCases.map(\.rawValue).joined(separator: ", ")
            throw options.fail("--role \(role): expected one of \(known)")
        }
        var body: [String: JSONValue] = ["role": .string(role)]
        for name in ["name", "expires"] { body[name] = options.string(name).map(JSONValue.string) }
        if let queues = options.string("queues") {
            body["queues"] = .array(queues.split(separator: ",").map { .string(String($0)) })
        }
        let answer = try APIClient.parse(
            try APIClient(options).send("POST", "/v1/tokens", body: JSONText(.object(body))).body)
        if options.has("json") { return Terminal.writeJSON(answer) }
        Terminal.writeLine(answer["token"]?.text ?? "")
        let end = answer["endsAt"]?.text.map { "until \($0)" } ?? "until it is revoked"
        Terminal.writeLine(
            "Token \(answer["id"]?.cell ?? "") is valid \(end). It cannot be shown again, so store it securely. Pass "
                + "it to commands with --token @FILE or \(CallerToken.environmentName).", to: .error)
    }

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla token list", summary: "Lists active tokens and their creators.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let answer = try APIClient(options).get("/v1/tokens")
        if options.has("json") { return Terminal.writeJSON(answer) }
        Terminal.write(table(answer["tokens"]?.elements ?? []))
    }

    static func table(_ tokens: [JSONValue]) -> String {
        var table = TextTable(["ID", "ROLE", "NAME", "QUEUES", "EXPIRES", "CREATED", "BY"])
        for token in tokens {
            func cell(_ name: String) -> String { token[name]?.cell ?? "" }
            table.add([
                cell("id"), cell("role"), cell("name"),
                (token["queues"]?.elements ?? []).map(\.cell).joined(separator: ","), String(cell("endsAt").prefix(19)),
                String(cell("createdAt").prefix(19)), cell("createdBy"),
            ])
        }
        return table.text
    }

    private static let revoke = Subcommand(
        description: CommandDescription(
            "flotilla token revoke", summary: "Revokes a token on all nodes.", arguments: ["ID"],
            options: [APIClient.option])
    ) { options in
        let id = options.arguments[0]
        _ = try APIClient(options).send("DELETE", "/v1/tokens/" + PercentEncoding.encode(id))
        Terminal.writeLine("Revoked token \(id).")
    }
}
