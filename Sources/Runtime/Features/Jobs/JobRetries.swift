import FlotillaIO
import FlotillaValues
package import FlotillaWorkflows

/// When a request is tried again.
package enum JobRetries {
    /// With the pauses between them about a day.
    package static let attemptsDefault = 12
    /// A job that finds no turn for so long, because its destination is down or too slow, is dead.
    package static let patience: Duration = .seconds(2 * 86_400)
    /// What is put off comes back after this at least.
    private static let putOffMin: Duration = .seconds(60)
    private static let putOffMax: Duration = .seconds(900)

    /// 5 s, 15 s, 45 s and so on up to 7 h, each up to a fifth shorter. How many attempts there are `JobFailure` says,
    /// which knows those that were put off from those that were made.
    package static let policy: RetryPolicy = {
        var policy = RetryPolicy(attempts: nil) { ($0 as? JobFailure)?.isFinal == false }
        policy.delay = .seconds(5)
        policy.factor = 3
        policy.delayMax = .seconds(7 * 3_600)
        policy.isCancelledWithRun = true
        // A delivery may still be waiting for its turn, and a paused job must not be sent.
        (policy.hasGracePeriod, policy.awaitsDispatch) = (false, true)
        policy.pauseFor = { error, usual in (error as? JobFailure)?.pause ?? usual }
        return policy
    }()

    /// The longer a job has waited, the longer is its pause: each coming back is recorded, and there may be many.
    package static func putOff(waited: Duration, chance: Double) -> Duration {
        min(max(putOffMin, waited / 4), putOffMax) * (1 + chance)
    }

    /// Statuses whose cause may pass by itself.
    package static func isPassing(_ status: Int) -> Bool { [408, 425, 429].contains(status) || status >= 500 }
}

/// Why an attempt at a job delivered nothing. It never holds what the request said.
package struct JobFailure: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    /// Until the next attempt; nil where there is none.
    package var pause: Duration?
    package var isFinal: Bool { pause == nil }

    package init(_ description: String, pause: Duration?) {
        self.description = description
        self.pause = pause
    }
}
