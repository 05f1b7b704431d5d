import FlotillaIO
import Glibc

/// `flotilla-bench soak`: random kills under load, and then every promise is called in.
enum Soak {
    static let command = CommandDescription(
        "flotilla-bench soak",
        summary:
            "Kills, stops, pauses and cuts off nodes and fills their disks, at random and under load, then calls in every promise.",
        options: [
            .value("seconds", "N", "how long nodes are killed (default: 60)"),
            .value("seed", "N", "repeats the faults of an earlier run (default: a new one)"),
            .value(
                "clients", "N", "how many clients start workflows at the same time (default: 8)"),
        ] + HarnessOptions.all)

    static func run(_ options: ParsedOptions) async throws {
        let seconds = try options.number("seconds", in: 1...86_400) ?? 60
        let seed =
            try options.number("seed", in: 0...UInt64.max) ?? .random(in: 0...UInt64(UInt32.max))
        let clients = try options.number("clients", in: 1...256) ?? 8
        Terminal.writeLine(
            "Soak: \(seconds) s of faults of 3 nodes under the load of \(clients) clients, seed \(seed) "
                + "(repeat with --seed \(seed))")
        // Most runs are on disk when a fault comes.
        let cache = ["--run-cache", "16384"]
        try await withCluster("soak", options: options, nodeArguments: cache, hasRelays: true) { cluster, directory in
            try await SoakRun(cluster: cluster, directory: directory, seed: seed, clients: clients).run(
                for: .seconds(seconds))
        }
    }
}

extension Soak {
    /// - Returns: what they agree on; nil while they stand at different indexes.
    /// - Throws: where two stand at one index with different states.
    static func agreement(of reports: [StatusReport]) throws(BenchError) -> String? {
        guard let first = reports.first else { return nil }
        var summary: [String] = []
        for group in first.groups {
            let replicas = reports.compactMap { report in
                report.groups.first { $0.group == group.group }
            }
            guard replicas.count == reports.count,
                replicas.allSatisfy({ $0.appliedIndex == group.appliedIndex })
            else { return nil }
            guard let hash = group.stateHash, replicas.allSatisfy({ $0.stateHash == hash }) else {
                throw BenchError(
                    "at index \(group.appliedIndex) the \(group.kind) replicas differ: "
                        + replicas.map { $0.stateHash ?? "no hash" }.joined(separator: ", "))
            }
            summary.append("\(group.kind) at \(group.appliedIndex) (\(hash))")
        }
        return summary.joined(separator: ", ")
    }
}
