import Flotilla
import FlotillaIO

/// Checks the promises of queues by what the runs' steps report. Touched on the simulation's thread only.
///
/// A run counts from its first report to the moment before it may end. That lies within the time in which it holds its
/// slot, whatever stale owners do, so a limit that is exceeded here was exceeded in the fleet.
final class QueueOracle: @unchecked Sendable {
    // Unchecked: see above.
    struct Job: Codable, Hashable, Sendable {
        enum Kind: String, Codable, CaseIterable, Sendable {
            case plain, failsFirst, continues, timesOut
        }

        var queue: String
        var key: String
        /// Rises with each start.
        var number: Int
        var kind = Kind.plain
        var milliseconds = 0

        var id: String { "\(queue)-\(key)-\(number)" }
    }

    /// Queue "fair" has one slot and no disturbances, so the order of its starts is exact.
    static let limits = [
        "fair": WorkflowQueueLimits(concurrency: 1), "ordered": WorkflowQueueLimits(concurrency: 2, perKey: 1),
        "wide": WorkflowQueueLimits(concurrency: 3, perKey: 2, rate: .init(5, per: .seconds(1))),
    ]

    private(set) var failure: ScenarioFailure?
    private(set) var begun: Set<String> = []
    private(set) var disturbed: Set<String> = []
    var retried: Set<String> = []
    private var ended: Set<String> = []
    private var running: [Job] = []
    /// Acknowledged runs that have not begun, in the order of their starts.
    private var waiting: [Job] = []
    /// How often each key has had a turn since a run became the first of its own key.
    private var overtakings: [String: [String: Int]] = [:]

    func acknowledge(_ job: Job) {
        if !begun.contains(job.id), job.kind != .failsFirst { waiting.append(job) }
    }

    /// A client is about to pause, cancel or terminate a run.
    func disturb(_ job: Job, mayEnd: Bool) {
        disturbed.insert(job.id)
        waiting.removeAll { $0.id == job.id }
        if mayEnd { end(job) }
    }

    func begin(_ job: Job) {
        guard begun.insert(job.id).inserted else { return }
        waiting.removeAll { $0.id == job.id }
        guard !ended.contains(job.id), let limits = Self.limits[job.queue] else { return }
        running.append(job)
        let others = running.filter { $0.queue == job.queue }
        if others.count > limits.concurrency ?? .max
            || others.count(where: { $0.key == job.key }) > limits.perKey ?? .max
        {
            fail("queue '\(job.queue)' exceeds its limits with \(others.map(\.id))")
        }
        guard job.queue != "wide" else { return }
        var keys: Set<String> = []
        for first in waiting where first.queue == job.queue && keys.insert(first.key).inserted {
            if first.key == job.key, first.number < job.number { fail("\(job.id) began before \(first.id)") }
            guard job.queue == "fair", first.key != job.key else { continue }
            // Its first turn may have been given before the waiting run arrived.
            overtakings[first.id, default: [:]][job.key, default: 0] += 1
            let mayWaitForOwnKey = overtakings[first.id]?[job.key] ?? 0 <= 3
            if !mayWaitForOwnKey { fail("\(first.id) starves: key '\(job.key)' has had four turns meanwhile") }
        }
    }

    func end(_ job: Job) {
        ended.insert(job.id)
        running.removeAll { $0.id == job.id }
    }

    private func fail(_ message: String) { failure = failure ?? ScenarioFailure(message) }

    var workflow: Workflow<Job, Int> {
        struct NotYet: Error {}
        return Workflow("queued", version: 1) { [self] job, context in
            if job.kind == .failsFirst {
                try await context.step("fail") { _ in if !self.retried.contains(job.id) { throw NotYet() } }
            }
            do {
                try await context.step("begin") { _ in self.begin(job) }
                try await context.sleep(for: job.kind == .timesOut ? .seconds(3_600) : .milliseconds(job.milliseconds))
            } catch let error as WorkflowError where error.code == .cancelled {
                try await context.step("undo") { _ in
                    self.begin(job)
                    self.end(job)
                }
                throw error
            }
            if job.kind == .continues {
                var next = job
                next.kind = .plain
                try await context.continueAsNew(next)
            }
            try await context.step("end") { _ in self.end(job) }
            return job.number
        }
    }
}
