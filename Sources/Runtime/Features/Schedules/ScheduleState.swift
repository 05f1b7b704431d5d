package import FlotillaIO
package import FlotillaValues
import FlotillaWorkflows

/// A schedule as its workflow carries it from one execution to the next.
package struct ScheduleState: Codable, Hashable, Sendable {
    package struct Running: Codable, Hashable, Sendable {
        package var child: StepKey
        package var workflowID: String
        package var isToEnd = false
    }

    /// Firings that wait; more are left out.
    package static let queueMax = 1_000
    package static let recentMax = 10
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
        /// Whether the time is checked again after the wait. Nil below `FeatureLevel.operations`, because it adds a step.
        package var checksDelay: Bool?

        /// Whether `due` is only the time to plan again. Older versions replay such a plan in the same way.
        var waitsForTimeZone: Bool { next == nil && due != nil }
    }

    /// What comes next as of a moment. A firing that is put off waits until it is due, whatever happens before.
    package func plan(at now: Int64) throws -> Plan {
        if schedule.lacksTimeZone {
            return Plan(next: nil, due: now + MissingTimeZones.retrySeconds * Schedule.second, last: last, missed: 0)
        }
        let patience = Int64(schedule.catchUpSeconds + schedule.jitterSeconds) * Schedule.second
        let time = max(last, now - patience)
        let next = try schedule.next(after: time, anchor: anchor)
        return Plan(
            next: next, due: try next.map { try schedule.dueTime(of: $0, name, anchor: anchor) }, last: time,
            missed: try schedule.count(after: last, through: time, anchor: anchor))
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

    package var description: ScheduleDescription {
        // First, so that a zone that is installed meanwhile cannot make the schedule look finished.
        let lacksTimeZone = schedule.lacksTimeZone
        let next = isPaused || lacksTimeZone ? [] : (try? firings(from: last + 1, to: .max, limit: 5)) ?? []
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
}
