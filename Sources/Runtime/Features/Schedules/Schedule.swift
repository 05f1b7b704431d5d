import FlotillaIO
import FlotillaRuns
public import FlotillaValues

/// The overlap policy: what happens if a schedule fires while its previous run is still open.
public enum ScheduleOverlap: String, Codable, Sendable, CaseIterable {
    /// Skips the firing.
    case skip
    /// Starts the new run after the previous run has finished.
    case queue
    /// Cancels the previous run, and starts the new run after it has finished.
    case cancel
    /// Starts the new run immediately.
    case allow
}

/// A rule that starts a workflow on a cron expression or at an interval. See `Node.createSchedule`.
public struct Schedule: Codable, Hashable, Sendable {
    /// The name of the workflow to start.
    public var workflow: String
    /// The workflow's version. Nil uses the newest version at each firing.
    public var version: UInt32?
    /// The input of each run.
    public var input: JSONValue = .null {
        didSet { inputText = nil }
    }
    /// The input as a client wrote it, if that is not its canonical form.
    var inputText: String?
    /// The attributes of each run, by which you can filter lists.
    public var attributes: [String: String] = [:]
    /// A cron expression: minute, hour, day of the month, month and day of the week.
    ///
    /// Months and weekdays also have names, as in "0 9 * * MON-FRI". The shorthands @hourly, @daily, @weekly, @monthly
    /// and @yearly are accepted too. Set either this property or `everySeconds`.
    public var cron: String?
    /// The time zone of `cron`, as an IANA name such as "Europe/Berlin".
    public var timeZone = "UTC"
    /// The interval between firings in seconds, at most ten years.
    public var everySeconds: Int?
    /// The maximum jitter, in seconds, which keeps schedules with the same time from firing together.
    ///
    /// Each firing is delayed by a fraction of this value. The fraction is always the same for a given firing.
    public var jitterSeconds = 0
    /// What happens if the schedule fires while its previous run is still open.
    public var overlap = ScheduleOverlap.skip
    /// The catch-up window, in seconds. A firing that is later than this, for example after an outage, is skipped.
    public var catchUpSeconds = 3_600
    /// The latest time of a firing, in nanoseconds since 1970, or nil for no end.
    public var until: Int64?
    /// The queue, delay and timeout of each run. A queued run counts as open for `overlap`.
    public var options: StartOptions?

    /// Creates a cron schedule in a time zone. The schedule is validated when you submit it to a node.
    public init(_ workflow: String, cron: String, timeZone: String = "UTC", input: JSONValue = .null) {
        self.workflow = workflow
        self.cron = cron
        self.timeZone = timeZone
        self.input = input
    }

    /// Creates an interval schedule. The interval counts from the time when you submit the schedule to a node.
    public init(_ workflow: String, everySeconds: Int, input: JSONValue = .null) {
        self.workflow = workflow
        self.everySeconds = everySeconds
        self.input = input
    }
}

extension Schedule {
    package static let second: Int64 = 1_000_000_000
    /// Firings that are counted where many are left out at once.
    private static let countMax = 100_000

    /// - Throws: `WorkflowError` with `invalidInput`, naming what is wrong.
    package func check(at time: Int64) throws {
        guard !workflow.isEmpty, !workflow.hasPrefix("$") else {
            throw WorkflowError(.invalidInput, "a schedule cannot start the workflow '\(workflow)'")
        }
        try options?.check()
        try checkTimes(at: time)
    }

    /// The same for what other features start.
    package func checkTimes(at time: Int64) throws {
        guard (cron == nil) != (everySeconds == nil) else {
            throw WorkflowError(.invalidInput, "a schedule needs either a cron expression or an interval")
        }
        if let everySeconds, !(1...10 * 366 * 86_400).contains(everySeconds) {
            throw WorkflowError(
                .invalidInput, "the interval must be between a second and ten years, got \(everySeconds) s")
        }
        guard (0...86_400).contains(jitterSeconds), (0...366 * 86_400).contains(catchUpSeconds) else {
            throw WorkflowError(
                .invalidInput, "jitter must not exceed a day, and the catch-up window must not exceed a year")
        }
        guard LocalClock.named(timeZone) != nil else {
            throw WorkflowError(
                .invalidInput,
                "there is no time zone '\(timeZone)'; check that tzdata is installed, and that the name has the form "
                    + "Region/City")
        }
        _ = try RunAttributes(checking: attributes)
        if let field = try cron.flatMap({ try CronExpression($0).longStep }) {
            throw WorkflowError(
                .invalidInput,
                "the step of '\(field)' exceeds the field's range, so it matches only one value; use that value, or "
                    + "an interval instead")
        }
        guard try endlessNext(after: time, anchor: time) != nil else {
            throw WorkflowError(.invalidInput, "'\(cron ?? "")' matches no time within five years")
        }
        guard try next(after: time, anchor: time) != nil else {
            throw WorkflowError(.invalidInput, "the schedule ends before its first firing")
        }
    }

    /// Whether this node cannot compute the firing times.
    package var lacksTimeZone: Bool { cron != nil && LocalClock.named(timeZone) == nil }

    static let timeZoneProblemPrefix = "time zone '"

    var timeZoneProblem: String {
        Self.timeZoneProblemPrefix
            + "\(timeZone)' is missing or damaged on the node that runs this schedule; install tzdata on every node"
    }

    /// Returns the schedule to validate when this one replaces `old`. A zone that is kept was validated before, so on a node that
    /// lacks it, the rest is validated in UTC.
    package func checkable(replacing old: Schedule) -> Schedule {
        guard timeZone == old.timeZone, lacksTimeZone else { return self }
        var schedule = self
        (schedule.timeZone, schedule.until) = ("UTC", nil)
        return schedule
    }

    /// The first firing behind a moment, without its jitter; nil where there is none. In nanoseconds since 1970.
    /// - Parameter anchor: what intervals are counted from.
    package func next(after time: Int64, anchor: Int64) throws -> Int64? {
        let next = try endlessNext(after: time, anchor: anchor)
        return next.flatMap { $0 <= until ?? .max ? $0 : nil }
    }

    private func endlessNext(after time: Int64, anchor: Int64) throws -> Int64? {
        if let everySeconds {
            let interval = Int64(everySeconds) * Self.second
            let time = max(time, anchor)
            let (next, isTooFar) = (time - (time - anchor) % interval).addingReportingOverflow(interval)
            return isTooFar ? nil : next
        }
        guard let clock = LocalClock.named(timeZone) else { throw WorkflowError(.invalidInput, timeZoneProblem) }
        let next = try CronExpression(cron ?? "").next(after: time / Self.second, offset: clock.offset(at:))
        let (time, isTooFar) = (next ?? 0).multipliedReportingOverflow(by: Self.second)
        return next == nil || isTooFar ? nil : time
    }

    /// The same anchor, so many intervals earlier that it does not lie behind a moment of 1970 or later.
    package func anchor(_ anchor: Int64, before time: Int64) -> Int64 {
        guard let everySeconds, time < anchor else { return anchor }
        let interval = Int64(everySeconds) * Self.second
        return anchor - ((anchor - time - 1) / interval + 1) * interval
    }

    /// How many firings there are behind a moment, up to another one.
    /// - Returns: of a cron expression 100,000 at most.
    package func count(after start: Int64, through end: Int64, anchor: Int64) throws -> Int {
        if let everySeconds {
            let interval = Int64(everySeconds) * Self.second
            let end = min(end, until ?? .max)
            return Int(max(0, (end - anchor) / interval - max(0, start - anchor) / interval))
        }
        var (count, time) = (0, start)
        while count < Self.countMax, let next = try next(after: time, anchor: anchor), next <= end {
            (count, time) = (count + 1, next)
        }
        return count
    }

    /// When a firing is due. It is put off by its jitter, though not beyond the firing that follows: two would otherwise
    /// come together, and the second find the first one's workflow at work.
    package func dueTime(of firing: Int64, _ name: String, anchor: Int64) throws -> Int64 {
        guard jitterSeconds > 0 else { return firing }
        let delay = jitter(of: firing, name)
        guard let next = try next(after: firing, anchor: anchor), next - firing <= Int64(jitterSeconds) * Self.second
        else { return firing + delay }
        return firing + delay % (next - firing)
    }

    /// By how much a firing is put off where the next one is far, in nanoseconds.
    package func jitter(of firing: Int64, _ name: String) -> Int64 {
        guard jitterSeconds > 0 else { return 0 }
        let hash = StableHash.hash(Array("\(name)/\(firing)".utf8))
        return Int64((hash >> 8) % UInt64(Int64(jitterSeconds) * Self.second))
    }
}

/// An operation on a schedule.
public enum ScheduleCommand: Codable, Hashable, Sendable {
    /// Stops the schedule from firing until it is resumed.
    case pause(note: String)
    /// Resumes the schedule. Firings that were due while it was paused are skipped.
    case resume
    /// Replaces the times or the workflow. The counts of started and skipped firings are kept. An equal schedule changes nothing.
    case replace(Schedule)
    /// Fires once now, in addition to the regular firings.
    case trigger
    /// Fires for every scheduled time in a range, given in nanoseconds since 1970. The runs start one after another
    /// unless overlaps are allowed.
    case backfill(from: Int64, to: Int64)
}

/// A schedule and its status. Times are in nanoseconds since 1970.
public struct ScheduleDescription: Codable, Hashable, Sendable {
    /// A firing that has started a workflow.
    public struct Firing: Codable, Hashable, Sendable {
        /// The scheduled time, without jitter.
        public var time: Int64
        /// The workflow ID of the run that it started.
        public var workflowID: String
    }

    /// The schedule's name.
    public var name: String
    /// The schedule's definition.
    public var schedule: Schedule
    /// Whether the schedule is paused.
    public var isPaused: Bool
    /// The reason for the pause, or an empty string if none was given.
    public var note: String
    /// The next five firing times, including jitter. Empty while the schedule is paused or waits for its time zone.
    public var next: [Int64]
    /// The workflow ID of the last firing's run. Nil if that run has finished, or if overlaps are allowed.
    public var running: String?
    /// The number of queued firings.
    public var queued: Int
    /// The number of runs that the schedule has started.
    public var fired: Int
    /// The number of skipped firings.
    public var skipped: Int
    /// The last ten firings.
    public var recent: [Firing]
    /// The reason why the schedule cannot fire, or why the last firing failed to start a run.
    public var problem: String?
    package var revision: Int?
    /// True if `next` is unknown because the time zone is missing. Otherwise nil.
    package var lacksTimeZone: Bool?
}
