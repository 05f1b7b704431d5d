import FlotillaActors
package import FlotillaIO
import FlotillaValues

/// The runs of a timer backlog that were woken and have recorded nothing since. The leader wakes more only while they are few.
///
/// Replicas apply at their own pace. Without this, the leader would fill the log faster than a slower owner applies it, and
/// every request to that node would wait for the whole backlog.
package struct LateRuns: Sendable {
    /// A run that is in a long step stops counting after this time.
    private static let patience: Duration = .seconds(5)

    private var runs: [(key: RunKey, lastPlace: Int64, seenAt: MonotonicTime?)] = []

    mutating func add(_ keys: [RunKey], in state: WorkflowState) {
        for key in keys {
            guard let place = state.runs.read(key, { $0.status == .running ? $0.lastPlace : nil }) ?? nil else {
                continue
            }
            runs.append((key, place, nil))
        }
    }

    /// Forgets the runs that have made progress, and returns how many are left.
    package mutating func count(in state: WorkflowState, at now: MonotonicTime) -> Int {
        runs = runs.compactMap { key, lastPlace, seenAt in
            let seenAt = seenAt ?? now
            guard seenAt.duration(to: now) < Self.patience,
                let run = state.runs.resident(key), run.value.status == .running, run.value.lastPlace == lastPlace
            else { return nil }
            return (key, lastPlace, seenAt)
        }
        return runs.count
    }
}
