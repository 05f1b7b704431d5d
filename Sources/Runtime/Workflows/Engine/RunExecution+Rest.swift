import FlotillaActors
package import FlotillaIO
import FlotillaValues

// A body that only waits is taken out of memory, and replayed when there is something to go on with. To the body it
// looks like a takeover.

extension RunExecution {
    /// Whether the body goes on.
    package struct Activity {
        /// The last time that it asked for something, or was told something.
        package var last: MonotonicTime
        /// What this owner has had recorded.
        package var recordCount: UInt64 = 0
        /// What is on its way into the record. A body that rested meanwhile would not hear of it, and the next life not be
        /// woken by it.
        package var openCommands = 0
        /// The body has been put to rest.
        package var rests = false
        /// The body wanted something after it had been put to rest: a branch of it did not wait.
        package var isDisturbed = false
        /// The log has named it for never having nothing to do.
        package var isNamed = false
    }

    /// What is replayed grows with the record, so a run with a long one has to have waited for longer.
    private static let restPerRecord: Duration = .milliseconds(1)

    /// So short that nothing is gained, and so long that it is for ever, without an overflow of a sum.
    package static let restPauses: ClosedRange<Duration> = .milliseconds(10) ... .seconds(365 * 86_400)

    /// Something has happened to the run, of which its body will hear.
    package func touch() {
        let now = environment.loop.now
        progress.withLock { $0.activity.last = now }
    }

    /// Puts the run to rest if its body has done nothing but wait for a while. Its context records nothing from then
    /// on.
    /// - Returns: nil where it goes on, else when it is to wake by itself.
    package func rest(after pause: Duration) -> Int64?? {
        let (now, wallNow) = (environment.loop.now, environment.loop.wallNow.nanoseconds)
        return progress.withLock { progress -> Int64?? in
            guard !progress.isOver, progress.openReceipts == 0, progress.activity.openCommands == 0 else { return nil }
            guard !progress.isTelling, progress.gate?.isOpen != false else { return nil }
            let records = Int64(clamping: recordedCount + progress.activity.recordCount)
            let pause = min(max(pause, Self.restPerRecord * records), Self.restPauses.upperBound)
            guard progress.activity.last.advanced(by: pause) <= now else { return nil }
            let (isWaiting, end) = progress.journal.rest
            guard isWaiting else { return nil }
            // Not worth it.
            let (worthIt, isTooLarge) = wallNow.addingReportingOverflow(pause.clampedNanoseconds)
            if let end, !isTooLarge, end < worthIt { return nil }
            progress.isOver = true
            progress.activity.rests = true
            return .some(end)
        }
    }

    package var isDisturbed: Bool { progress.withLock { $0.activity.isDisturbed } }
}
