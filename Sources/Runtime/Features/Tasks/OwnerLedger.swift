import FlotillaIO
import FlotillaValues

/// The assignments of one step: workers hear that a result is taken once it is on record.
final class OwnerLedger: Sendable {
    private let open = Lock<[(assignment: TaskAssignment, digest: [UInt8], owned: OwnerTasks)]>([])

    func add(_ assignment: TaskAssignment, _ digest: [UInt8], _ owned: OwnerTasks) {
        open.withLock { $0.append((assignment, digest, owned)) }
    }

    func settle(isRecorded: Bool) {
        let settled = open.withLock { open in
            defer { open = [] }
            return open
        }
        for (assignment, digest, owned) in settled {
            owned.end(assignment, digest, isRecorded: isRecorded)
            assignment.isRecorded.succeed(isRecorded)
        }
    }
}
