import FlotillaValues

/// A change to the schedule of a recurring job. Only nodes from `FeatureLevel.release3` on know it.
package struct ScheduleAmendment: Codable, Hashable, Sendable {
    /// The revision that the change was computed from. The change is rejected if there is a newer one.
    package var revision: Int?
    package var schedule: Schedule
    /// The earliest firing, in nanoseconds since 1970.
    package var from: Int64?
    /// Whether the times have changed. Otherwise, no firing is moved or lost.
    package var isRescheduled: Bool

    package init(revision: Int?, schedule: Schedule, from: Int64?, isRescheduled: Bool) {
        (self.revision, self.schedule, self.from, self.isRescheduled) = (revision, schedule, from, isRescheduled)
    }
}

/// The input of a schedule's update. A command is encoded as itself, as released versions do.
package enum ScheduleRequest: Codable, Hashable, Sendable {
    case command(ScheduleCommand)
    case amend(ScheduleAmendment)

    private enum CodingKeys: CodingKey { case amend }

    package init(from decoder: any Decoder) throws {
        let members = try decoder.container(keyedBy: CodingKeys.self)
        let amendment = try members.decodeIfPresent(ScheduleAmendment.self, forKey: .amend)
        self = try amendment.map(Self.amend) ?? .command(ScheduleCommand(from: decoder))
    }

    package func encode(to encoder: any Encoder) throws {
        switch self {
        case .command(let command): try command.encode(to: encoder)
        case .amend(let amendment):
            var members = encoder.container(keyedBy: CodingKeys.self)
            try members.encode(amendment, forKey: .amend)
        }
    }
}

extension ScheduleState {
    /// A schedule that begins now, or at `from` if that is later. Intervals are counted from `from`, if it is given.
    package init(name: String, _ schedule: Schedule, from: Int64?, at now: Int64) {
        self.init(name: name, schedule: schedule, anchor: now, last: now)
        begin(from: from, at: now)
    }

    private mutating func begin(from: Int64?, at now: Int64) {
        (anchor, last, pauses) = (now, now, nil)
        guard let from else { return }
        // Firings are at whole seconds.
        let before = max(0, from - 1) / Schedule.second * Schedule.second
        last = max(now, before)
        if let seconds = schedule.everySeconds { anchor = before - Int64(seconds - 1) * Schedule.second }
    }

    /// - Parameter now: a whole second.
    package mutating func apply(_ amendment: ScheduleAmendment, at now: Int64) {
        adopt(amendment.schedule, at: now)
        if amendment.isRescheduled { begin(from: amendment.from, at: now) }
        revision = (revision ?? 0) + 1
    }

    /// Replaces the schedule, and keeps its rhythm.
    mutating func adopt(_ new: Schedule, at now: Int64) {
        // An end that is moved must not bring back the firings since the old end.
        if let until = schedule.until, until < now, new.until != until { leaveOut(after: until, through: now) }
        schedule = new
    }

    /// Earlier firings may be overdue, and stay so.
    private mutating func leaveOut(after start: Int64, through end: Int64) {
        guard isUpgraded == true, last < start else {
            last = max(last, end)
            return
        }
        let earlier = (pauses ?? []).filter { $0.start < start }
        if earlier.last?.end != .max {
            pauses = earlier + [Pause(start: start, end: max(end, pauses?.last?.end ?? end))]
        }
    }

    /// - Throws: `WorkflowError` with `invalidInput` if the schedule is invalid or would never fire.
    package static func check(_ schedule: Schedule, from: Int64?, at now: Int64) throws {
        var endless = schedule
        endless.until = nil
        try endless.checkTimes(at: now)
        let state = ScheduleState(name: "", schedule, from: from, at: now)
        guard try schedule.next(after: state.last, anchor: state.anchor) != nil else {
            throw WorkflowError(.invalidInput, "the schedule ends before its first firing")
        }
    }
}
