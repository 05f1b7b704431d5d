import FlotillaActors
import FlotillaRaft
import FlotillaValues

/// Tells which runs the commands after a snapshot may have removed, without applying them.
struct LogTail {
    private var subjects: Set<ByteText> = []
    private var removesRuns = false
    private var movesRuns = false

    init() {}

    /// Blocks.
    init(_ group: RecoveredLog.Group, _ stored: StoredEntries) throws(LogError) {
        var next = (group.snapshot?.index ?? .zero).next
        while case let page = try stored(group.replica, next), let last = page.last {
            for entry in page where entry.kind == .command {
                for operation in (try? Command(decoding: entry.payload))?.operations ?? [] {
                    if let known = try? WorkflowOperation(operation) { note(known) }
                }
            }
            next = last.index.next
        }
    }

    private mutating func note(_ operation: WorkflowOperation) {
        if let subject = operation.subject { subjects.insert(ByteText(subject)) }
        switch operation {
        case .pruneRun, .pruneFinished, .applyRetention, .reviseRun, .composition(.continueRun): removesRuns = true
        case .startRun(let start) where start.options != nil: removesRuns = true
        case .transfer: movesRuns = true
        default: break
        }
    }

    /// A timeout, a debounce or a relative can end a run that no command names.
    func mayRemove(_ run: Run, _ key: RunKey) -> Bool {
        let mayHaveEnded = run.status.isEndOfBody || run.status.isFinished || run.gate != nil || run.relations != nil
        return movesRuns || removesRuns && (mayHaveEnded || subjects.contains(key.workflowID))
    }
}
