import FlotillaAPI
import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// `flotilla status`, which is also a health check.
enum StatusCommand {
    /// The exit statuses of `--check`, which are those of monitoring plugins (Nagios).
    private enum Verdict: Int32 {
        case warning = 1
        case critical = 2
        case unknown = 3
    }

    /// Further problems of one code are only counted. `--json` has all of them.
    private static let linesPerCodeMax = 10

    static let status = Subcommand(
        description: CommandDescription(
            "flotilla status",
            summary: "Shows this node, the fleet and its problems.",
            options: [
                APIClient.option, SharedOptions.json, .flag("hash", "include a hash of each replica's state"),
                .flag(
                    "check",
                    "show only the problems, and exit with 0 (none), 1 (warnings), 2 (critical) or 3 (no answer)"
                ),
            ])
    ) { options in
        guard !options.has("check") else { return try check(options) }
        let query = [("hash", options.has("hash") ? "1" : nil), ("fleet", "1")]
        let value = try client(options).get("/v1/status", query: query)
        if options.has("json") {
            Terminal.writeJSON(value)
        } else {
            Terminal.write(ClientTables.status(value))
        }
    }

    /// A node gathers its status within 5 s, and monitoring plugins usually get 10 s.
    private static func client(_ options: ParsedOptions) -> APIClient {
        var client = APIClient(options)
        if !options.has("hash") { client.timeLimit = .seconds(9) }
        return client
    }

    private static func check(_ options: ParsedOptions) throws {
        let status: JSONValue
        do {
            status = try client(options).get("/v1/status", query: [("fleet", "1")])
        } catch {
            throw CommandError("\(error)", exitStatus: Verdict.unknown.rawValue)
        }
        guard let list = status["fleet"]?["problems"] else {
            throw CommandError(
                "this node's version does not report problems; upgrade it, or ask another node",
                exitStatus: Verdict.unknown.rawValue)
        }
        let problems = list.elements
        if options.has("json") {
            Terminal.writeJSON(JSONValue.object(["problems": list]))
        } else {
            Terminal.write(text(problems))
        }
        guard !problems.isEmpty else { return }
        let isCritical = problems.contains { $0["severity"]?.text == FleetProblem.Severity.critical.rawValue }
        throw CommandError(
            problems.count == 1 ? "1 problem needs attention" : "\(problems.count) problems need attention",
            exitStatus: (isCritical ? Verdict.critical : .warning).rawValue)
    }

    /// One line for each problem, and each remedy below its problems.
    static func text(_ problems: [JSONValue]) -> String {
        guard !problems.isEmpty else { return "No problems.\n" }
        let byRemedy = Dictionary(grouping: problems) { $0["remedy"]?.cell ?? "" }
        var (table, shown) = (TextTable(["", ""]), Set<String>())
        for first in problems {
            let remedy = first["remedy"]?.cell ?? ""
            guard shown.insert(remedy).inserted, let same = byRemedy[remedy] else { continue }
            for problem in same.prefix(linesPerCodeMax) {
                table.add([problem["severity"]?.cell.uppercased() ?? "", problem["message"]?.cell ?? ""])
            }
            if same.count > linesPerCodeMax { table.add(["", "and \(same.count - linesPerCodeMax) more"]) }
            table.add(["", "  \(remedy) See \(first["runbook"]?.cell ?? "")"])
        }
        return table.text
    }
}
