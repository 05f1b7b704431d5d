import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaValues

/// `flotilla workflow versions`.
enum VersionCommands {
    static let versions = Subcommand(
        description: CommandDescription(
            "flotilla workflow versions",
            summary: "Lists workflow versions, their nodes and their open runs.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/workflow-versions")
        if options.has("json") { Terminal.writeJSON(value) } else { Terminal.write(table(value)) }
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static func table(_ answer: JSONValue) -> String {
        let versions = answer["versions"]?.elements ?? []
        // A proxy lists each version once per shard, because node IDs are per shard.
        let hasShards = versions.contains { $0["shard"] != nil }
        var table = TextTable(
            ["TYPE", "VERSION", "NODES", "RUNNING", "PARKED", "PAUSED"] + (hasShards ? ["SHARD"] : []),
            rightAligned: [1, 3, 4, 5])
        for version in versions {
            let nodes = version["nodes"]?.elements.map(\.cell).joined(separator: ",") ?? ""
            let rest = ["running", "parked", "paused"] + (hasShards ? ["shard"] : [])
            table.add(
                [version["type"]?.cell ?? "", version["version"]?.cell ?? "", nodes.isEmpty ? "none" : nodes]
                    + rest.map { version[$0]?.cell ?? "" })
        }
        return table.text
    }
}
