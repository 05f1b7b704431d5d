import FlotillaValues

/// The times of a run's outcomes that may have let its function continue.
struct OutcomeTimes {
    /// Sorted by when the function could use an outcome. `latest` covers that outcome and the earlier ones.
    private var entries: [(usableAt: Int64, latest: Int64)] = []

    init(of run: Run) {
        var outcomes: [(usableAt: Int64, time: Int64)] = []
        func note(_ time: Int64?, awaitedAt: Int64? = nil) {
            if let time { outcomes.append((max(time, awaitedAt ?? .min), time)) }
        }
        run.steps.visit { if !$0.isReplayState, !$0.isNote { note($1.recordedAt) } }
        run.attempts.visit { note($1.failedAt) }
        run.timers.visit { note($1.firedAt) }
        run.messages?.asks.visit { note($1.recordedAt, awaitedAt: run.messages?.answerTakenAt($0)) }
        for outcome in outcomes.sorted(by: { $0.usableAt < $1.usableAt }) {
            entries.append((outcome.usableAt, max(outcome.time, entries.last?.latest ?? .min)))
        }
    }

    /// Returns the time of the latest outcome that the function could use before a moment.
    func last(before moment: Int64) -> Int64 {
        let count = binarySearch(entries.count) { entries[$0].usableAt < moment }
        return count > 0 ? entries[count - 1].latest : .min
    }
}
