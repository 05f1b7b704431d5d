import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

/// The records of a node's captured groups that have not been read yet.
struct CaptureStream {
    private let journal: CheckpointJournal
    private var management: ManagementState?
    private var managementBytes: ArraySlice<UInt8> = []
    private var states: [(group: GroupID, pieces: SnapshotPieces)] = []
    private var scans: [(key: GroupID, value: HistoryScan)]
    private var history = ExpectedHistory()
    /// After an error the position is unknown, so no read may follow.
    private var failure: (any Error)?
    private var last: (number: Int, records: [BackupRecord]) = (-1, [])

    init(_ captures: [GroupPause.Capture], _ scans: [GroupID: HistoryScan], _ journal: CheckpointJournal) {
        self.journal = journal
        for capture in captures {
            if let state = capture.view as? ManagementState { management = state }
            if let snapshot = capture.view as? WorkflowSnapshot {
                states.append((capture.group.identity.group, SnapshotPieces(snapshot)))
            }
        }
        self.scans = scans.sorted { $0.key > $1.key }
    }

    /// Blocks.
    mutating func read(_ request: ReadCapture) throws -> [BackupRecord] {
        if let failure { throw failure }
        if request.number == last.number { return last.records }
        guard request.number == last.number + 1 else {
            throw WorkflowError(.conflict, "read \(request.number) of a backup does not follow read \(last.number)")
        }
        var (records, size) = ([BackupRecord](), 0)
        do {
            while size < BackupRecord.targetSize, let record = try next(request.kind) {
                records.append(record)
                size += Int(record.size)
            }
        } catch {
            if let error = error as? LogError, error.code == .damaged { journal.noteDamage(error) }
            let known = (error as? LogError).map { WorkflowError(.notFound, "the backup is incomplete: \($0.message)") }
            failure = known ?? error
            throw failure ?? error
        }
        last = (request.number, records)
        return records
    }

    private mutating func next(_ kind: BackupRecord.Kind) throws -> BackupRecord? {
        let size = BackupRecord.targetSize
        switch kind {
        case .management:
            if let state = management.take() { managementBytes = state.serialize()[...] }
            defer { managementBytes = managementBytes.dropFirst(size) }
            return managementBytes.isEmpty ? nil : BackupRecord(kind, Array(managementBytes.prefix(size)))
        case .state:
            while let group = states.last?.group {
                let piece = try states[states.count - 1].pieces.next(bytesMax: size, of: group, expecting: &history)
                if let (bytes, count) = piece {
                    return BackupRecord(kind, group: group.rawValue, count: count, bytes)
                }
                states.removeLast()
            }
        case .history:
            while let (group, scan) = scans.last {
                let changes = try scan.next(bytesMax: size)
                var writer = ProtobufWriter()
                for change in changes {
                    writer.bytes(1, change.encoded)
                    history.note(change)
                }
                if !changes.isEmpty {
                    return BackupRecord(kind, group: group.rawValue, count: changes.count, writer.bytes)
                }
                scans.removeLast()
            }
        case .end:
            if let text = BackupError.text(ofIncompleteRuns: history.incompleteRuns) {
                throw LogError(.damaged, text)
            }
        case .manifest: break
        }
        return nil
    }
}
