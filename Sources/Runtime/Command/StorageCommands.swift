import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

/// `flotilla storage ...`: what is done to a data directory while its node is stopped.
enum StorageCommands {
    static let all = [verify, repair, rescue, migrate]

    private static let formats = StorageFormat.allCases.map(\.rawValue).joined(separator: "|")

    private static let verify = Subcommand(
        description: CommandDescription(
            "flotilla storage verify",
            summary: "Verifies every checksum in a stopped node's data. It exits with 1 if it finds a problem.",
            arguments: ["DIR"])
    ) { options in
        var history = CheckpointVerification()
        let files = PosixFileSystem()
        try RestoredDirectory.checkIsFinished(options.arguments[0], files: files)
        let report = try StorageVerification.run(on: options.arguments[0], files: files) {
            (report, stored) throws(LogError) in
            history = CheckpointVerification(of: report, stored, files: files)
            report.problems += history.problems
        }
        Terminal.write(text(of: report, history))
        guard !report.problems.isEmpty else { return }
        var lines = report.problems.prefix(20).map(\.message)
        if report.problems.count > lines.count { lines.append("and \(report.problems.count - lines.count) more") }
        throw CommandError(lines.joined(separator: "\n"))
    }

    private static let repair = Subcommand(
        description: CommandDescription(
            "flotilla storage repair",
            summary:
                "Discards damaged entries from a stopped node's log. The node fetches them from its peers when it "
                + "starts.",
            arguments: ["DIR"],
            options: [
                .flag(
                    "accept-loss",
                    "if a group has no other voter, discard these entries and all later ones permanently")
            ])
    ) { options in
        try RestoredDirectory.checkIsFinished(options.arguments[0], files: PosixFileSystem())
        let recovered = try StorageRepair.run(
            on: options.arguments[0], files: PosixFileSystem(), acceptsLoss: options.has("accept-loss"))
        guard let damage = storeDamage(in: options.arguments[0]) else { return Terminal.write(text(of: recovered)) }
        if !recovered.damages.isEmpty { Terminal.write(text(of: recovered)) }
        throw CommandError("only the log can be repaired, and " + damage.message)
    }

    /// Why the stored runs or the history cannot be read, if they cannot.
    private static func storeDamage(in directory: String) -> LogError? {
        var failure: LogError?
        _ = try? StorageVerification.run(on: directory, files: PosixFileSystem()) { (report, stored) throws(LogError) in
            failure = CheckpointVerification(of: report, stored, files: PosixFileSystem()).problems.first
        }
        return failure
    }

    private static let rescue = Subcommand(
        description: CommandDescription(
            "flotilla storage rescue",
            summary: "Lets a stopped node continue alone. Use it after a majority of the nodes is permanently lost.",
            arguments: ["DIR"],
            options: [
                .flag("accept-loss", "execute the rescue; without this, only show the plan"),
                .flag(
                    "abandon-clusters", "in a large fleet, give up all runs of the clusters that this node is not in"),
            ])
    ) { options in
        let (directory, isForced) = (options.arguments[0], options.has("accept-loss"))
        try RestoredDirectory.checkIsFinished(directory, files: PosixFileSystem())
        let groups = try StorageRescue.run(on: directory, files: PosixFileSystem(), isForced: false)
        guard !groups.isEmpty else {
            return Terminal.writeLine(
                "There is nothing to rescue: this node is already the only member of its groups, or was removed from them."
            )
        }
        for group in groups {
            let lost = group.lost.map { "\($0.rawValue)" }.joined(separator: ", ")
            Terminal.writeLine("\(group.group): continues without node \(lost)")
        }
        if !options.has("abandon-clusters") { try checkCoverage(of: directory) }
        if let damage = storeDamage(in: directory) {
            Terminal.writeLine("Warning: rescue another node if you can, because " + damage.message)
        }
        if isForced { _ = try StorageRescue.run(on: directory, files: PosixFileSystem(), isForced: true) }
        let nodes = Set(groups.flatMap(\.lost)).sorted().map { "\($0.rawValue)" }
        guard isForced else {
            throw CommandError(
                "nothing was changed. A rescue loses whatever this node had not received, and makes it a new fleet "
                    + "that the other nodes can only join with empty data directories. Add --accept-loss to execute "
                    + "it")
        }
        Terminal.writeLine(
            "Start this node as usual. Then run 'flotilla node remove' for "
                + nodes.joined(separator: ", ") + ", and add new nodes with empty data directories.")
    }

    /// A rescue keeps only this node's replicas, and only a small fleet has all runs on each node.
    private static func checkCoverage(of directory: String) throws {
        let missing = try ManagementState.clusters(missingFrom: directory, files: PosixFileSystem())
        guard !missing.isEmpty else { return }
        throw CommandError(
            "nothing was changed. This node has no replica of cluster \(missing.map(\.id.text).joined(separator: ", ")). "
                + "A rescue loses all runs there, even in a healthy cluster. Clusters keep working without the "
                + "management group, so let their runs finish first. To give them up, add --abandon-clusters")
    }

    private static let migrate = Subcommand(
        description: CommandDescription(
            "flotilla storage migrate",
            summary:
                "Converts a stopped node's data to another storage format. The data moves to a new directory, and the "
                + "old one cannot be used again.",
            options: [
                .value("from", "DIR", "data directory of a stopped node (required)"),
                .value("to", "DIR", "a new or empty directory (required)"),
                .value("format", formats, "storage format of the new directory (required)").alias("storage"),
            ])
    ) { options in
        guard let source = options.string("from") else { throw options.fail("--from is missing") }
        guard let target = options.string("to") else { throw options.fail("--to is missing") }
        guard let name = options.string("format") else { throw options.fail("--format is missing: \(formats)") }
        let format = try StorageFormat(option: name, options)
        try RestoredDirectory.checkIsFinished(source, files: PosixFileSystem())
        let result = try StorageMigration(
            from: trimmed(source), to: trimmed(target), format: format, files: PosixFileSystem()
        ).run()
        Terminal.writeLine(
            "Moved \(result.groups) groups, \(result.entries) entries and \(result.snapshots) snapshots to \(target) "
                + "(format \(format)). Run the node with --data \(target) --storage \(format), then delete \(source).")
    }

    private static func trimmed(_ path: String) -> String {
        var path = path
        while path.count > 1, path.hasSuffix("/") { path.removeLast() }
        return path
    }

    static func text(of recovered: RecoveredLog) -> String {
        var lines = recovered.damages.map { "\($0)" + ($0.isNeeded ? "" : "; they are no longer needed") }
        for group in recovered.groups {
            let name = group.replica.group
            if let end = group.recoveringUntil {
                lines.append("\(name) has no vote on this node until its log has caught up past \(end).")
            } else if recovered.damages.contains(where: { $0.isNeeded && $0.group == name }) {
                lines.append("\(name) continues without the entries after \(group.outline.last).")
            }
        }
        lines += recovered.keptFiles.map { "\($0) is kept for inspection; delete it when you no longer need it." }
        if lines.isEmpty { lines.append("Nothing was damaged.") }
        return lines.map { $0 + "\n" }.joined()
    }

    static func text(of report: StorageReport, _ history: CheckpointVerification = .init()) -> String {
        var lines: [String] = []
        let owner =
            report.identity.map { identity in
                "\(identity.node)"
                    + (identity.cluster == 0
                        ? ", not in a fleet yet" : " of cluster \(String(identity.cluster, radix: 16))")
            } ?? "no node identity"
        lines.append("\(report.directory): format \(report.format), \(owner), opened \(report.boots) times")
        for group in report.groups {
            let snapshot = group.snapshot.map { "snapshot at \($0.index)" } ?? "no snapshot"
            let outline = group.outline
            let range =
                outline.count > 0 ? "entries \(outline.base.index.next) to \(outline.last)" : "no entries"
            lines.append("  \(group.replica.group): \(snapshot), \(range)")
        }
        if history.records > 0 {
            lines.append("  checkpoints: \(history.records) of \(history.keys) keys of \(history.runs) runs")
        }
        if history.uncheckedRuns > 0 {
            lines.append(
                "note: \(history.uncheckedRuns) runs have no history, which is right if they were pruned or moved lately"
            )
        }
        lines += report.notes.map { "note: \($0)" }
        if report.problems.isEmpty { lines.append("All data is readable, and every checksum matches.") }
        return lines.map { $0 + "\n" }.joined()
    }
}

extension StorageFormat {
    init(option name: String, _ options: ParsedOptions) throws(UsageError) {
        guard let format = StorageFormat(rawValue: name) else {
            let known = StorageFormat.allCases.map(\.rawValue).joined(separator: " and ")
            throw options.fail("unknown format \(name); the formats are \(known)")
        }
        self = format
    }
}
