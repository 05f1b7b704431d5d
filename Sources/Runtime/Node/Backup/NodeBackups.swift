public import FlotillaAPI
import FlotillaFleet
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

extension Node {
    /// Backs up the whole fleet while it runs. `flotilla backup restore` makes a new fleet from the bytes.
    ///
    /// The backup holds the state of one instant, with everything that was acknowledged before this call.
    /// - Parameter write: receives the backup in order, in parts of about a megabyte at most.
    /// - Throws: `WorkflowError` if a group has no leader, a leader fails during the backup, or the backup would be
    ///   incomplete; any error of `write`. Discard the bytes then, and try again.
    @discardableResult
    public func backUp(_ write: ([UInt8]) async throws -> Void) async throws -> BackupManifest {
        let (id, manifest) = try await beginBackup()
        do {
            for number in 0... {
                guard let bytes = try await backupPart(number, of: id) else { break }
                try await write(bytes)
            }
        } catch {
            // A cancelled task could not send the request.
            await Task { try? await endBackup(id) }.value
            throw error
        }
        try? await endBackup(id)
        return manifest
    }

    /// The ID names this node, so that any node can serve the parts.
    package func beginBackup() async throws -> (id: String, manifest: BackupManifest) {
        let (number, manifest) = try await running().beginBackup()
        return ("\(id.rawValue)-\(String(number, radix: 16))", manifest)
    }

    package func backupPart(_ number: Int, of id: String) async throws -> [UInt8]? {
        let bytes = try await ask(forPart: number, ofBackup: id)
        return bytes.isEmpty ? nil : bytes
    }

    package func endBackup(_ id: String) async throws { _ = try await ask(forPart: nil, ofBackup: id) }

    private func ask(forPart part: Int?, ofBackup id: String) async throws -> [UInt8] {
        let (services, words) = (try await running(), id.split(separator: "-"))
        guard words.count == 2, let node = UInt64(words[0]).map(NodeID.init), let backup = UInt64(words[1], radix: 16),
            services.directory.read({ $0.nodes[node] != nil })
        else { throw WorkflowError(.notFound, "there is no such backup") }
        return try await services.ask(ReadBackup(backup: backup, part: part), of: node).bytes
    }
}
