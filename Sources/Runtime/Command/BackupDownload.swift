import FlotillaAPI
import FlotillaIO
import FlotillaNode
import FlotillaValues

/// Fetches a backup over HTTP, and verifies it on the way.
struct BackupDownload {
    let client: APIClient
    /// "-" for standard output.
    let path: String
    private let progress = Progress(on: .error)

    /// How often a backup to a file starts over after a node has failed.
    private static let attemptsMax = 3
    /// How often one part is asked for.
    private static let readsMax = 5

    /// The backup had begun, and its rest cannot be read.
    private struct Interruption: Error {
        var reason: String
    }

    init(client: APIClient, path: String) { (self.client, self.path) = (client, path) }

    func run() async throws {
        let files = PosixFileSystem()
        guard path == "-" || !files.exists(path) else {
            throw CommandError("\(path) exists, and a backup replaces nothing: name a new file")
        }
        defer { progress.clear() }
        for attempt in 1... {
            do {
                let summary = path == "-" ? try await download(to: ByteStream(creating: path)) : try await save(files)
                progress.clear()
                return Terminal.write(summary, to: path == "-" ? .error : .output)
            } catch let error as Interruption {
                guard path != "-", attempt < Self.attemptsMax else {
                    throw CommandError("the backup was interrupted: \(error.reason). Run the command again")
                }
                progress.line("Starting over: \(error.reason)")
            }
        }
    }

    /// The file gets its name only when it is complete and durable.
    private func save(_ files: PosixFileSystem) async throws -> String {
        let partial = "\(path).\(String(UInt32.random(in: .min ... .max), radix: 16)).partial"
        let output = try ByteStream(creating: partial)
        do {
            let summary = try await download(to: output)
            try files.rename(partial, to: path)
            try files.syncDirectory(path.lastIndex(of: "/").map { String(path[...$0]) } ?? ".")
            return summary
        } catch {
            try? files.remove(partial)
            throw error
        }
    }

    /// - Returns: the summary for the user.
    private func download(to output: ByteStream) async throws -> String {
        let start = ContinuousClock.now
        let backup = try APIClient.parse(try client.send("POST", "/v1/backups").body)
        guard let id = backup["id"]?.text else { throw CommandError("the node's answer names no backup") }
        let location = "/v1/backups/" + PercentEncoding.encode(id)
        defer { _ = try? client.send("DELETE", location) }
        let total = String(decoding: backup["runs"]?.canonicalBytes ?? [], as: UTF8.self)
        var (reader, runs, entries) = (BackupReader(), 0, 0)
        do {
            for number in 0... {
                guard let bytes = try await part(at: "\(location)/parts/\(number)") else { break }
                for record in try reader.read(bytes) {
                    if record.kind == .state { runs += Int(record.count) } else { entries += Int(record.count) }
                }
                try output.write(bytes)
                guard start.duration(to: .now) > .milliseconds(300) else { continue }
                progress.update(
                    "\(runs) of \(total) runs, \(entries) history entries, \(BackupCommands.size(reader.byteCount))")
            }
            try reader.finish()
        } catch let error as BackupError {
            throw Interruption(reason: "what the node sent \(error)")
        }
        try output.sync()
        let tenths = start.duration(to: .now).clampedNanoseconds / 100_000_000
        let lacks = (backup["lacks"]?.elements ?? []).compactMap(\.text).map { "  - \($0)\n" }
        return "Backed up \(runs) run\(runs == 1 ? "" : "s") to \(path == "-" ? "standard output" : path): "
            + "\(BackupCommands.size(reader.byteCount)) in \(tenths / 10).\(tenths % 10) s. Not included:\n"
            + lacks.joined()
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
                try await Task.sleep(for: .seconds(1))
            }
        }
        return nil
    }
}
