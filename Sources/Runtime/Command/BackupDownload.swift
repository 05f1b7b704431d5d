import FlotillaAPI
import FlotillaIO
import FlotillaNode
import FlotillaValues

/// Fetches a backup over HTTP, and verifies it on the way.
struct BackupDownload {
    let client: APIClient
    /// "-" for standard output.
    let path: String
    /// Gets the path of the unfinished file, for a signal that ends the process.
    private let partialPath: Lock<String?>
    /// Nil if text would get into the backup.
    private let progress: Progress?

    /// How often a backup to a file starts over after a node has failed.
    private static let attemptsMax = 3
    /// How often one part is asked for.
    private static let readsMax = 5

    /// The backup had begun, and its rest cannot be read.
    private struct Interruption: Error {
        var reason: String
    }

    init(client: APIClient, path: String, partialPath: Lock<String?> = Lock(nil)) {
        (self.client, self.path, self.partialPath) = (client, path, partialPath)
        progress = path == "-" && Terminal.mergesStreams ? nil : Progress(on: .error)
    }

    func run() async throws {
        guard path == "-" || !PosixFileSystem().exists(path) else { throw nameIsTaken }
        // A closed pipe must not end the process before it has released the backup and removed its file.
        ignoreBrokenPipes()
        defer { progress?.clear() }
        let start = ContinuousClock.now
        for attempt in 1... {
            do {
                let contents = path == "-" ? try await stream() : try await save()
                guard let progress else { return }
                progress.clear()
                return Terminal.write(summary(of: contents, since: start), to: path == "-" ? .error : .output)
            } catch let error as Interruption {
                guard path != "-", attempt < Self.attemptsMax else {
                    throw CommandError("the backup was interrupted: \(error.reason). Run the command again")
                }
                progress?.line("Starting over: \(error.reason.escapedForTerminals)")
            }
        }
    }

    private var nameIsTaken: CommandError {
        CommandError("\(path) exists, and a backup replaces nothing: name a new file, or - for standard output")
    }

    private func stream() async throws -> BackupContents {
        let output = try ByteStream(creating: "-")
        let contents = try await download(to: output)
        try output.sync()
        if let text = BackupError.text(ofIncompleteRuns: contents.incompleteRuns) {
            throw CommandError("the backup is incomplete: " + text)
        }
        return contents
    }

    /// The file gets its name only when it is complete and durable.
    private func save() async throws -> BackupContents {
        let file = try NewFile(for: path)
        partialPath.withLock { $0 = file.partialPath }
        let contents = try await download(to: file.stream)
        try readBack(file.partialPath)
        if let text = BackupError.text(ofIncompleteRuns: contents.incompleteRuns) {
            // It may be the last copy of all the other runs.
            let isKept = try file.publish(as: path + ".incomplete")
            throw CommandError(
                "the backup is incomplete: \(text)"
                    + (isKept
                        ? ". The rest is in \(path).incomplete"
                        : ". Nothing was kept, because \(path).incomplete exists"))
        }
        guard try file.publish(as: path) else { throw nameIsTaken }
        return contents
    }

    /// The checksums are chained, so this shows that the file holds the bytes that were verified.
    private func readBack(_ partial: String) throws {
        var reader = BackupReader()
        let input = try ByteStream(reading: partial)
        do {
            while case let bytes = try input.read(upTo: 1 << 20), !bytes.isEmpty {
                try Task.checkCancellation()
                _ = try reader.read(bytes)
            }
            try reader.finish()
        } catch let error as BackupError {
            throw CommandError("the file that was written for \(path) \(error)")
        }
    }

    /// Writes a part only after it has been verified, so that a backup that fails a check has no end.
    private func download(to output: ByteStream) async throws -> BackupContents {
        let start = ContinuousClock.now
        let backup = try APIClient.parse(try client.send("POST", "/v1/backups").body)
        guard let id = backup["id"]?.text else { throw CommandError("the node's answer names no backup") }
        let location = "/v1/backups/" + PercentEncoding.encode(id)
        defer { _ = try? client.send("DELETE", location) }
        let total = String(decoding: backup["runs"]?.canonicalBytes ?? [], as: UTF8.self).escapedForTerminals
        var decoder = BackupDecoder { [progress] in progress?.update("Checked \($0) of \($1) runs") }
        do {
            for number in 0... {
                guard !decoder.isAtEnd, let bytes = try await part(at: "\(location)/parts/\(number)") else { break }
                try decoder.check(bytes)
                try output.write(bytes)
                guard start.duration(to: .now) > .milliseconds(300) else { continue }
                let (runs, entries) = decoder.counts
                progress?.update(
                    "\(runs) of \(total) runs, \(entries) history entries, \(BackupCommands.size(decoder.byteCount))")
            }
            return try decoder.finish()
        } catch let error as BackupError {
            if case .tooNew = error { throw CommandError("the fleet's backup \(error)") }
            throw Interruption(reason: "what the node sent \(error)")
        }
    }

    private func summary(of contents: BackupContents, since start: ContinuousClock.Instant) -> String {
        let (runs, tenths) = (contents.runCount, start.duration(to: .now).clampedNanoseconds / 100_000_000)
        return "Backed up \(runs) run\(runs == 1 ? "" : "s") to \(path == "-" ? "standard output" : path): "
            + "\(BackupCommands.size(contents.byteCount)) in \(tenths / 10).\(tenths % 10) s. Not included:\n"
            + contents.manifest.lacks.map { "  - \($0)\n" }.joined()
    }

    private func part(at location: String) async throws -> [UInt8]? {
        for read in 1... {
            try Task.checkCancellation()
            do {
                let (status, body) = try client.send("GET", location)
                return status == 204 ? nil : body
            } catch let error as CommandError {
                // The node answers 404 when a part is permanently lost.
                guard read < Self.readsMax, error.status != 404 else { throw Interruption(reason: "\(error)") }
                progress?.line("Retrying (\(read) of \(Self.readsMax - 1)): " + "\(error)".escapedForTerminals)
                try await Task.sleep(for: .seconds(1))
            }
        }
        return nil
    }
}
