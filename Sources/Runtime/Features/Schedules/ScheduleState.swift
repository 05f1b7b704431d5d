package import FlotillaIO
package import FlotillaValues
import FlotillaWorkflows

/// A schedule as its workflow carries it from one execution to the next.
package struct ScheduleState: Codable, Hashable, Sendable {
    package struct Running: Codable, Hashable, Sendable {
        package var child: StepKey
        package var workflowID: String
        package var isToEnd = false
        /// During a backfill, when the first firing queued behind it.
        var overdueAt: Int64?
        /// When the first firing was skipped or queued for it.
        var firstBlocked: Int64?
    }

    /// A pause that began while earlier firings were overdue. It leaves out only the firings in `(start, end]`.
    package struct Pause: Codable, Hashable, Sendable {
        package var start: Int64
        package var end: Int64
    }

    /// Firings that wait; more are left out.
    package static let queueMax = 1_000
    package static let recentMax = 10
    /// At this count, a new pause extends the last one, which also leaves out the firings between them.
    private static let pausesMax = 1_000
    private static let delayToleratedSeconds = 10

    package var name: String
    package var schedule: Schedule
    /// What intervals are counted from.
    package var anchor: Int64
    /// Firings up to here have been dealt with.
    package var last: Int64
    package var isPaused = false
    package var note = ""
    package var running: Running?
    package var queue: [Int64] = []
    package var fired = 0
    package var skipped = 0
    package var recent: [ScheduleDescription.Firing] = []
    package var problem: String?
    /// Counts the amendments; nil before the first.
    package var revision: Int?
    /// The pauses after `last`, in order. Nil if there are none.
    package var pauses: [Pause]?
    /// The problem that the fleet's status shows.
    var reported: String?
    /// Set from `FeatureLevel.release4` on, as are the next five. A paused schedule has no plan that would say so.
    var isUpgraded: Bool?
    /// The last firing that a backfill has queued.
    var lastBackfilled: Int64?
    /// Whether a pause keeps the queued firings from starting. A later backfill releases them.
    var holdsQueue: Bool?
    /// When to try the first queued firing again, which waits for an admission limit or for one of `watched`.
    var retryAt: Int64?
    /// The latest runs that may be open although they are not `running`, because they can be retried.
    var watched: [String]?
    /// Whether runs that began under `allow` may still be open.
    var hasUntrackedRuns: Bool?

    var isBackfilling: Bool {
        lastBackfilled.map { queue.contains($0) || running?.workflowID == workflowID(of: $0) } ?? false
    }

    /// The workflow id of a firing: the same whoever decides about it, so that it is started once.
    package func workflowID(of firing: Int64) -> String {
        let text = WallTime(nanoseconds: firing).rfc3339
        // Whole seconds, mostly.
        let short = text.hasSuffix(".000000Z") ? String(text.dropLast(8)) + "Z" : text
        return "\(name)@\(short)"
    }

    /// The firings from a moment on, and before another one, also from before the schedule was made. There are none before
    /// 1970.
    package func firings(from start: Int64, to end: Int64, limit: Int) throws -> [Int64] {
        var firings: [Int64] = []
        var time = max(start, 0) - 1
        let anchor = schedule.anchor(anchor, before: time)
        while firings.count < limit, let next = try schedule.next(after: time, anchor: anchor), next < end {
            firings.append(next)
            time = next
        }
        return firings
    }

    /// What comes next.
    package struct Plan: Codable, Hashable, Sendable {
        /// Nil where there is none.
        package var next: Int64?
        /// When that is due; nil in what versions before 2 have recorded.
        package var due: Int64?
        /// Firings up to here fire no more.
        package var last: Int64
        /// How many of those have not fired.
        package var missed: Int
        /// Whether the time is checked again after the wait. Nil below `FeatureLevel.release3`, because it adds a step.
        package var checksDelay: Bool?
        /// Whether a pause keeps overdue firings. Nil below `FeatureLevel.release4`, because it adds a step.
        package var keepsOverdue: Bool?
        /// Whether a blocked firing waits from when it is handled, rather than from its nominal time.
        var timesBlocking: Bool?

        /// Whether `due` is only the time to plan again. Older versions replay such a plan in the same way.
        var waitsForTimeZone: Bool { next == nil && due != nil }
    }

    /// What comes next as of a moment. A firing that is put off waits until it is due, whatever happens before.
    package func plan(at now: Int64) throws -> Plan {
        if schedule.lacksTimeZone {
            return Plan(next: nil, due: now + MissingTimeZones.retrySeconds * Schedule.second, last: last, missed: 0)
        }
        let patience =
            Int64(max(schedule.catchUpSeconds + schedule.jitterSeconds, Self.delayToleratedSeconds)) * Schedule.second
        var (time, missed) = (last, 0)
        func advance(to end: Int64) throws -> Int64? {
            missed += try schedule.count(after: time, through: max(time, end), anchor: anchor)
            time = max(time, end)
            return try schedule.next(after: time, anchor: anchor)
        }
        func plan(_ next: Int64?) throws -> Plan {
            Plan(
                next: next, due: try next.map { try schedule.dueTime(of: $0, name, anchor: anchor) }, last: time,
                missed: missed)
        }
        for pause in pauses ?? [] {
            if let next = try advance(to: min(now - patience, pause.start)), next <= pause.start {
                return try plan(next)
            }
            time = max(time, pause.end)
        }
        return try plan(advance(to: now - patience))
    }

    /// Marks the firings up to `time` as dealt with.
    package mutating func advance(to time: Int64) {
        last = time
        pauses?.removeAll { $0.end <= time }
        if pauses?.isEmpty == true { pauses = nil }
    }

    /// The time up to which firings are due, if one of those has not fired. Without the time zone, any may be overdue.
    package func overdueTime(at now: Int64) throws -> Int64? {
        let time = try dueTime(by: now)
        guard !schedule.lacksTimeZone else { return time }
        return try schedule.next(after: last, anchor: anchor).map { $0 <= time } == true ? time : nil
    }

    /// The number of firings that are due and have not fired. It is 0 without the time zone.
    func overdueCount(at now: Int64) throws -> Int {
        guard !schedule.lacksTimeZone, !isPaused || pauses?.last?.end == .max else { return 0 }
        var (time, count) = (last, 0)
        for pause in (pauses ?? []) + (isPaused ? [] : [Pause(start: now, end: now)]) {
            if time < pause.start { count += try schedule.count(after: time, through: pause.start, anchor: anchor) }
            time = max(time, pause.end)
        }
        return count
    }

    /// Keeps the firings up to `time` for after the resume.
    package mutating func beginPause(at time: Int64) {
        var known = pauses ?? []
        let start = known.count < Self.pausesMax ? time : known.removeLast().start
        pauses = known + [Pause(start: start, end: .max)]
    }

    /// Leaves out the firings of the pause that ends at `time`.
    package mutating func endPause(at time: Int64) {
        guard var known = pauses, let open = known.popLast(), open.end == .max else { return advance(to: time) }
        pauses = known + [Pause(start: open.start, end: time)]
    }

    /// Leaves out overdue firings that a backfill has handled. Their IDs may be forgotten by the time of the catch-up.
    mutating func settle(from first: Int64, through end: Int64) {
        var known = pauses ?? []
        let end = min(end, known.last { $0.end == .max }?.start ?? .max)
        guard first <= end, last < end, known.count < Self.pausesMax else { return }
        known.insert(Pause(start: first - 1, end: end), at: known.firstIndex { $0.start >= first } ?? known.count)
        pauses = known
    }

    /// The next firings that no pause has left out.
    private func upcoming(limit: Int) throws -> [Int64] {
        var (found, time): ([Int64], Int64) = ([], last)
        for pause in pauses ?? [] where pause.end < .max {
            found += try firings(from: time + 1, to: pause.start + 1, limit: limit - found.count)
            time = max(time, pause.end)
        }
        return try found + firings(from: time + 1, to: .max, limit: limit - found.count)
    }

    /// Whether a firing that was waited for has left the catch-up window. A failover alone must not skip it.
    package func isTooLate(due: Int64, at now: Int64) -> Bool {
        now - due > Int64(max(schedule.catchUpSeconds, Self.delayToleratedSeconds)) * Schedule.second
    }

    /// Up to where firings have been due by a moment. Without the time zone, jitter is ignored.
    package func dueTime(by now: Int64) throws -> Int64 {
        guard schedule.jitterSeconds > 0, !schedule.lacksTimeZone else { return max(last, now) }
        var time = max(last, now - Int64(schedule.jitterSeconds) * Schedule.second)
        while let next = try schedule.next(after: time, anchor: anchor),
            try schedule.dueTime(of: next, name, anchor: anchor) <= now
        {
            time = next
        }
        return time
    }

    static let omittedInput = "the input is too large to be shown; firings still get it"

    /// The description, without an input that would make it too large for a message.
    var reply: ScheduleDescription {
        var reply = description
        guard (try? JSONCoding.encode(reply).count) ?? 0 > WorkflowLimits.messageBytesMax - 1_024 else { return reply }
        (reply.schedule.input, reply.note) = (.null, String(note.unicodeScalars.prefix(1_000)))
        reply.problem = Self.omittedInput
        return reply
    }

    package var description: ScheduleDescription {
        // First, so that a zone that is installed meanwhile cannot make the schedule look finished.
        let lacksTimeZone = schedule.lacksTimeZone
        let next = isPaused || lacksTimeZone ? [] : (try? upcoming(limit: 5)) ?? []
        return ScheduleDescription(
            name: name, schedule: schedule, isPaused: isPaused, note: note,
            next: next.map { (try? schedule.dueTime(of: $0, name, anchor: anchor)) ?? $0 },
            running: running?.workflowID, queued: queue.count,
            fired: fired, skipped: skipped, recent: recent, problem: lacksTimeZone ? schedule.timeZoneProblem : problem,
            revision: revision, lacksTimeZone: lacksTimeZone ? true : nil)
    }
}

extension Schedule {
    /// What intervals are counted from has no fraction of a second, so that the ids of firings have none.
    package static func wholeSeconds(_ time: WallTime) -> Int64 { time.nanoseconds / 1_000_000_000 * 1_000_000_000 }

    /// Compares the interval, the cron fields and the zone. It reads no zone file, so all nodes get the same result.
    package func hasSameTimes(as other: Schedule) -> Bool {
        // An invalid expression differs from the stored one, which is valid.
        let fields = [cron, other.cron].map { $0.map { try? CronExpression($0).canonical } }
        let zones = [timeZone, other.timeZone].map { ["Etc/UTC", "GMT", "Etc/GMT"].contains($0) ? "UTC" : $0 }
        return everySeconds == other.everySeconds && fields[0] == fields[1] && zones[0] == zones[1]
    }
}
