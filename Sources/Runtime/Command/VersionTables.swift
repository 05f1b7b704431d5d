import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaValues

/// The output of `flotilla workflow versions`. A proxy lists each row once per shard, and a verdict covers all shards.
struct VersionTables {
    let answer: JSONValue

    private static let titles = ["current": "NEW RUNS", "notTaken": "NOT TAKEN", "unanswered": "NO ANSWER"]
    private static let openStatuses = ["running", "parked", "paused"]

    var text: String {
        let details = ["shard", "queued", "schedules", "queue", "workers", "current"]
        var tables = [table("versions", by: "version", ["nodes"] + Self.openStatuses + details)]
        if !rows("builds").isEmpty {
            tables.append(table("builds", by: "build", ["runs", "workers", "shard", "current"]))
        }
        if !rows("patches").isEmpty {
            tables.append(table("patches", by: "patch", ["taken", "notTaken", "unanswered", "shard"]))
        }
        return tables.joined(separator: "\n")
    }

    private func rows(_ list: String) -> [JSONValue] { answer[list]?.elements ?? [] }

    private func table(_ list: String, by key: String, _ members: [String]) -> String {
        let rows = rows(list)
        let columns =
            ["type", key]
            + members.filter { name in
                !["shard", "queue", "workers"].contains(name) || rows.contains { $0[name] != nil }
            }
        let numbers = columns.indices.filter { if case .integer? = rows.first?[columns[$0]] { true } else { false } }
        var table = TextTable(
            columns.map { Self.titles[$0] ?? $0.uppercased() } + [key == "patch" ? "OLD BRANCH NEEDED" : "NEEDED"],
            rightAligned: .init(numbers))
        let alike = Dictionary(grouping: rows) { [$0["type"], $0[key]] }
        for row in rows {
            table.add(columns.map { cell(row[$0], in: $0) } + [verdict(alike[[row["type"], row[key]]] ?? [])])
        }
        return table.text
    }

    private func cell(_ value: JSONValue?, in column: String) -> String {
        switch value {
        case .array(let workers)? where column == "workers": "\(workers.count)"
        case .array(let nodes)?: nodes.isEmpty ? "none" : nodes.map(\.cell).joined(separator: ",")
        case .bool(let flag)?: flag ? "yes" : "no"
        default: value?.cell ?? "-"
        }
    }

    private func verdict(_ alike: [JSONValue]) -> String {
        guard answer.unavailableParts.isEmpty, alike.allSatisfy({ $0["needed"] != nil }) else { return "unknown" }
        if alike.contains(where: { $0["needed"] == .bool(true) }) { return "yes" }
        guard let first = alike.first, first["patch"] != nil else { return "no" }
        // A shard does not list a patch that none of its runs has answered.
        let hasUnanswered = rows("versions").contains { version in
            version["type"] == first["type"] && Self.openStatuses.contains { version[$0] != .integer(0) }
                && !alike.contains { $0["shard"] == version["shard"] }
        }
        return hasUnanswered ? "yes" : "no"
    }
}
