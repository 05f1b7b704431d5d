public import FlotillaFeatures
public import FlotillaIO
import FlotillaValues

/// Changes to an existing job. A property that is nil or empty changes nothing. See `Jobs.update`.
public struct JobUpdate: Hashable, Sendable {
    /// The new URL. If it has another scheme, host or port, each secret header must be set again or removed.
    public var url: String?
    /// Headers to add or replace. Other headers are kept.
    public var headers: [String: String] = [:]
    /// The names of headers to remove.
    public var removeHeaders: [String] = []
    /// The signing secrets that replace the current ones. An empty array stops the signing.
    public var secrets: [String]?
    /// The new priority, from 0 to 3.
    public var priority: Int?
    /// The new maximum number of attempts.
    public var attempts: Int?
    /// The new timeout of one request.
    public var timeout: Duration?
    /// The new maximum number of redirects.
    public var redirects: Int?

    /// The new due time of a one-time job. Its attempt count is reset.
    public var at: WallTime?
    /// The new due time of a one-time job, as a delay from now.
    public var delay: Duration?

    /// The new cron expression of a recurring job.
    public var cron: String?
    /// The new time zone of a recurring job's cron expression.
    public var timeZone: String?
    /// The new interval of a recurring job, in seconds.
    public var everySeconds: Int?
    /// The new start of a recurring job's schedule.
    public var from: WallTime?
    /// The new end of a recurring job's schedule.
    public var until: WallTime?
    /// Whether to remove the end of a recurring job's schedule.
    public var removesUntil = false
    /// The new overlap policy of a recurring job.
    public var overlap: ScheduleOverlap?
    /// The new catch-up window of a recurring job.
    public var catchUp: Duration?

    /// Creates an update that changes nothing.
    public init() {}
}

extension JobUpdate {
    var changesRequest: Bool {
        url != nil || !headers.isEmpty || !removeHeaders.isEmpty || secrets != nil || priority != nil || attempts != nil
            || timeout != nil || redirects != nil
    }

    var changesDueTime: Bool { at != nil || delay != nil }

    var changesSchedule: Bool {
        cron != nil || timeZone != nil || everySeconds != nil || from != nil || until != nil || removesUntil
            || overlap != nil || catchUp != nil
    }

    /// Checks what does not depend on the job.
    func check() throws {
        func require(_ isRight: Bool, _ message: String) throws {
            if !isRight { throw WorkflowError(.invalidInput, message) }
        }
        try require(at == nil || delay == nil, "at and delay are mutually exclusive: a job has one due time")
        try require(cron == nil || everySeconds == nil, "cron and every are mutually exclusive")
        try require(until == nil || !removesUntil, "an end time cannot be both set and removed")
        try require((.zero...DurationText.ageLimit).contains(delay ?? .zero), "delay must be from zero to ten years")
        try Job.check(from: from, catchUp: catchUp)
    }

    /// - Parameter id: the job's; for an occurrence, that of its recurring job.
    func applied(to order: JobOrder, id: String, codec: PayloadCoding, at now: WallTime) throws -> JobOrder {
        var next = changesRequest ? try request(from: order, id: id, codec: codec) : order
        (next.at, next.delay, next.after) = (order.at, order.delay, order.after)
        next.from = from?.nanoseconds ?? order.from
        if let due = at?.nanoseconds ?? delay.map({ now.nanoseconds + $0.clampedNanoseconds }) {
            (next.at, next.delay) = (due, nil)
        }
        return next
    }

    private func request(from order: JobOrder, id: String, codec: PayloadCoding) throws -> JobOrder {
        let hidden = try order.secrets(of: id, codec: codec)
        let replaced = Set((headers.keys + removeHeaders).map { $0.lowercased() })
        var job = Job(url ?? order.url, body: order.body)
        job.headers = (order.headers ?? [:]).merging(hidden.headers) { $1 }
            .filter { !replaced.contains($0.key.lowercased()) }
        // Otherwise, a caller who may update a job could have its secrets sent to their own server.
        if let kept = hidden.headers.keys.filter({ job.headers[$0] != nil }).min(),
            try JobAddress(job.url) != JobAddress(order.url)
        {
            throw WorkflowError(
                .invalidInput, "the secret header \(kept) is never sent to another server: set it again, or remove it")
        }
        job.headers.merge(headers) { $1 }
        (job.method, job.tenant, job.envelope) = (order.method ?? job.method, order.tenant ?? "", order.envelope)
        job.secrets = secrets ?? hidden.secrets
        job.priority = priority ?? order.priority ?? job.priority
        job.attempts = attempts ?? order.attempts ?? job.attempts
        job.timeout = timeout ?? order.timeout.map { .milliseconds($0) } ?? job.timeout
        job.redirects = redirects ?? order.redirects ?? job.redirects
        try job.check()
        return try JobOrder(job, id: id, codec: codec)
    }

    func applied(to schedule: Schedule) throws -> Schedule {
        var next = schedule
        if let cron { (next.cron, next.everySeconds) = (cron, nil) }
        if let everySeconds { (next.cron, next.timeZone, next.everySeconds) = (nil, "UTC", everySeconds) }
        guard timeZone == nil || next.cron != nil else { throw WorkflowError(.invalidInput, "timeZone requires cron") }
        next.timeZone = timeZone ?? next.timeZone
        next.until = removesUntil ? nil : until?.nanoseconds ?? next.until
        next.overlap = overlap ?? next.overlap
        next.catchUpSeconds = catchUp.map { Int($0.components.seconds) } ?? next.catchUpSeconds
        return next
    }
}
