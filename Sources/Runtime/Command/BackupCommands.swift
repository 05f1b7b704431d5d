import FlotillaAPI
import FlotillaActors
import FlotillaIO
import FlotillaNode
import FlotillaValues

/// `flotilla backup ...`
enum BackupCommands {
    static let all = [create.asking, verify, restore]

    private static let create = Subcommand(
        description: CommandDescription(
            "flotilla backup create",
            summary: "Backs up a running fleet to a new file, or with - to standard output.", arguments: ["FILE"],
            options: [APIClient.option])
    ) { options in
        let path = options.arguments[0]
        guard !path.isEmpty else { throw options.fail("the file's name is empty") }
        guard path != "-" || !Terminal.isInteractive(.output) else {
            throw options.fail("standard output is a terminal: pipe the backup to a program, or name a file")
        }
        // A request or a write to a full pipe may block, and then never sees the cancellation.
        let partialPath = Lock<String?>(nil)
        try await TerminationSignals.cancelling(
            graceSeconds: 1,
            onSecondSignal: { if let path = partialPath.withLock({ $0 }) { try? PosixFileSystem().remove(path) } },
            { try await BackupDownload(client: APIClient(options), path: path, partialPath: partialPath).run() })
    }

    private static let verify = Subcommand(
        description: CommandDescription(
            "flotilla backup verify",
            summary:
                "Checks that a backup is complete and can be restored; exits with 1 if not. - reads standard input.",
            arguments: ["FILE"])
    ) { options in
        let path = options.arguments[0]
        let contents = try await reading(path) { try BackupContents(reading: $0, merging: $1) }
        Terminal.write(text(of: contents))
        if let text = BackupError.text(ofIncompleteRuns: contents.incompleteRuns) {
            throw CommandError("the backup can be restored, but is incomplete: " + text)
        }
        Terminal.writeLine("The backup is complete, and every checksum matches.")
    }

    private static let restore = Subcommand(
        description: CommandDescription(
            "flotilla backup restore",
            summary: "Makes node 1 of a new fleet from a backup. The fleet starts on hold. - reads standard input.",
            arguments: ["FILE"],
            options: [
                .value("data", "DIR", "the node's data directory, which must be new or empty (required)"),
                .value("storage", "log|rocksdb", "the format of the node's log (default: log)"),
            ])
    ) { options in
        guard let directory = options.string("data"), !directory.isEmpty else {
            throw options.fail("--data is missing")
        }
        let format = try StorageFormat(option: options.string("storage") ?? "log", options)
        let environment = try NodeEnvironment.system()
        let contents: BackupContents
        do {
            contents = try await reading(options.arguments[0]) {
                try await BackupContents.restore(from: $0, to: directory, format: format, in: environment, merging: $1)
            }
        } catch {
            await environment.shutdown()
            guard let known = error as? LogError else { throw error }
            let advice = ", and restore again. A restore needs twice the space of the runs"
            throw CommandError(known.message + (known.code == .diskFull ? advice : ""))
        }
        await environment.shutdown()
        Terminal.write(text(of: contents))
        if let text = BackupError.text(ofIncompleteRuns: contents.incompleteRuns) {
            Terminal.writeLine("Warning: the backup is incomplete: " + text, to: .error)
        }
        Terminal.write(
            """
            Restored to \(directory), as a new fleet that is on hold. Next:
              1. Start it:     flotilla node run --id 1 --data \(directory) --listen HOST:PORT --http HOST:PORT
              2. Add nodes with empty data directories and --join, if you want more than one.
              3. After you have shut down the original fleet:  flotilla fleet resume

            """)
    }

    /// Shows progress, and names the file in errors.
    private static func reading(
        _ path: String,
        _ body: (BackupContents.Source, @escaping @Sendable (Int, Int) -> Void) async throws -> BackupContents
    ) async throws -> BackupContents {
        let (input, progress) = (try ByteStream(reading: path), Progress(on: .error))
        var count = 0
        defer { progress.clear() }
        do {
            return try await body {
                let bytes = try input.read(upTo: 1 << 20)
                count += bytes.count
                if count > 1 << 20 { progress.update("Read \(size(count))") }
                return bytes
            } _: { done, total in
                progress.update("Processed \(done) of \(total) runs")
            }
        } catch let error as BackupError {
            throw CommandError("\(path == "-" ? "standard input" : path) \(error)")
        }
    }

    private static func text(of contents: BackupContents) -> String {
        let manifest = contents.manifest
        var table = TextTable(["", ""])
        table.add(["taken", "\(manifest.createdAt), by version \(manifest.version)"])
        table.add([
            "cluster", "\(manifest.cluster), with \(manifest.nodeCount) node\(manifest.nodeCount == 1 ? "" : "s")",
        ])
        table.add(["runs", "\(contents.runCount), of which \(contents.openRunCount) are open"])
        table.add(["size", size(contents.byteCount)])
        for (number, lack) in manifest.lacks.enumerated() { table.add([number == 0 ? "not included" : "", lack]) }
        return table.text
    }

    static func size(_ bytes: Int) -> String {
        let (unit, name) = bytes < 1 << 20 ? (1 << 10, "KiB") : bytes < 1 << 30 ? (1 << 20, "MiB") : (1 << 30, "GiB")
        return "\(bytes / unit).\(bytes % unit * 10 / unit) \(name)"
    }
}
