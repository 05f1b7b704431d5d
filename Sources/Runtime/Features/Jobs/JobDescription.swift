public import FlotillaFeatures
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

/// The status of a job.
public enum JobStatus: String, Codable, Sendable, CaseIterable {
    /// The job is waiting for its due time or for a retry, or a request is in flight.
    case open
    /// The job sends no requests until it is resumed.
    case paused
    /// The receiver responded with a 2xx status. A recurring job has ended, and none of its occurrences is dead.
    case delivered
    /// The job is dead-lettered: it has no attempts left, or its failure is not retryable. You can retry it manually.
    case dead
    /// The job was cancelled before it was delivered.
    case cancelled
}

/// A job and its delivery status, without its secrets. Times are in nanoseconds since 1970.
public struct JobDescription: Hashable, Sendable {
    /// The schedule and the occurrences of a recurring job.
    public struct Recurrence: Hashable, Sendable {
        /// The schedule, including its end time.
        public var schedule: Schedule
        /// The next five due times.
        public var next: [Int64]
        /// The IDs of the last ten occurrences. Each occurrence is a separate job.
        public var recent: [String]
        /// The number of occurrences so far, or nil if the recurring job was cancelled.
        public var made: Int?
        /// The number of occurrences that the overlap policy or the catch-up window has skipped, or nil if the recurring
        /// job was cancelled.
        public var skipped: Int?
        /// The number of occurrences that wait for the previous one.
        public var queued = 0
        /// The start of the schedule, if it was given.
        public var from: Int64?
    }

    /// The job's ID.
    public var id: String
    /// The job's status.
    public var status: JobStatus
    /// The job's URL. In lists, it contains only the scheme, host and port.
    public var url: String
    /// The job's due time.
    public var due: Int64?
    /// The time when the job was created.
    public var createdAt: Int64
    /// The time when the job was delivered, dead-lettered or cancelled.
    public var finishedAt: Int64?
    /// Keys and values by which you can filter lists.
    public var attributes: [String: String] = [:]
    /// The job's tenant, or an empty string if it has none.
    public var tenant = ""

    // What lists leave out.

    /// The HTTP method: GET, POST, PUT, PATCH or DELETE.
    public var method: String?
    /// The last 100 attempts at most, oldest first.
    public var attempts: [JobAttempt] = []
    /// The time of the next retry.
    public var nextAttemptAt: Int64?
    /// The reason why the last attempt failed, or what the job is waiting for.
    public var problem: String?
    /// The reason that was given for cancelling or pausing the job.
    public var reason: String?
    /// The request body.
    public var body: [UInt8] = []
    /// The recurrence, or nil for a one-time job.
    public var recurrence: Recurrence?
}

/// A page of jobs, in creation order.
public struct JobPage: Hashable, Sendable {
    /// The jobs on this page.
    public var jobs: [JobDescription]
    /// The cursor for the next page, or nil on the last page.
    public var next: String?
    /// The clusters that did not respond. Their jobs are missing from the page.
    public var unavailable: [String] = []
}

/// A filter for job lists. A job must match all conditions.
public struct JobFilter: Hashable, Sendable {
    /// Matches jobs with this status. Nil matches any status.
    public var status: JobStatus?
    /// Matches jobs with this scheme, host and port, such as https://shop.example. Nil matches any destination.
    public var destination: String?
    /// Matches the occurrences of the recurring job with this ID.
    public var madeBy: String?
    /// Matches the jobs of this tenant.
    public var tenant: String?
    /// Matches jobs that have all of these attribute values.
    public var attributes: [String: String] = [:]

    /// Creates a filter. Without arguments, it matches all jobs.
    public init(status: JobStatus? = nil, destination: String? = nil, attributes: [String: String] = [:]) {
        self.status = status
        self.destination = destination
        self.attributes = attributes
    }

    init(madeBy: String) { self.madeBy = madeBy }

    /// With the destination as jobs are indexed by it.
    /// - Throws: `WorkflowError` with `invalidInput` if it is more or less than a scheme, host and port.
    func normalized() throws -> JobFilter {
        guard let destination else { return self }
        var filter = self
        filter.destination = try JobAttribute.destination(of: destination)
        guard destination.split(separator: "/").count == 2, !destination.contains(where: "?#".contains) else {
            throw WorkflowError(.invalidInput, "a destination has no path; use \(filter.destination ?? "")")
        }
        return filter
    }

    package var runs: WorkflowFilter {
        var filter = WorkflowFilter(status: status?.run, type: JobWorkflow.typeName, attributes: attributes)
        if let destination { filter.attributes[JobAttribute.destination] = destination }
        if let madeBy { filter.attributes[JobAttribute.madeBy] = madeBy }
        if let tenant { filter.attributes[JobAttribute.tenant] = tenant }
        return filter
    }
}

/// What lists of jobs show, among the attributes of their runs.
package enum JobAttribute {
    package static let destination = "job.destination"
    package static let due = "job.due"
    package static let madeBy = "job.madeBy"
    package static let tenant = "job.tenant"
    /// Of the schedules that jobs are.
    package static let recurs = "job.recurs"
    package static let yes = "yes"
    package static let prefix = "job."

    static func destination(of url: String) throws -> String {
        try JobAddress(url).destination.cut(WorkflowLimits.attributeValueBytesMax - 10)
    }
}

extension JobStatus {
    /// Of a run.
    package init(_ status: WorkflowStatus) {
        switch status {
        case .running, .parked, .continued: self = .open
        case .paused: self = .paused
        case .completed: self = .delivered
        case .failed: self = .dead
        case .cancelled, .terminated: self = .cancelled
        }
    }

    package var run: WorkflowStatus {
        switch self {
        case .open: .running
        case .paused: .paused
        case .delivered: .completed
        case .dead: .failed
        // As `JobCalls` ends them.
        case .cancelled: .terminated
        }
    }
}

extension JobDescription {
    /// What a list knows.
    package init(_ info: WorkflowInfo) {
        self.init(
            id: JobID.job(info.workflowID) ?? info.workflowID, status: JobStatus(info.status),
            url: info.attributes[JobAttribute.destination] ?? "",
            due: JobID.time(info.workflowID)
                ?? info.attributes[JobAttribute.due].flatMap { WallTime(rfc3339: $0)?.nanoseconds } ?? info.startedAt,
            createdAt: info.startedAt, finishedAt: info.finishedAt)
        attributes = info.attributes.filter { !$0.key.hasPrefix(JobAttribute.prefix) }
        tenant = info.attributes[JobAttribute.tenant] ?? ""
    }

    /// All that is recorded.
    package init(_ run: WorkflowDescription) throws {
        self.init(run.info)
        let order = try run.jobOrder
        (url, method, body) = (order.url, order.method ?? "POST", order.body)
        reason = run.info.reason.flatMap { $0.isEmpty ? nil : $0 }
        let value =
            run.steps.first { $0.name == JobWorkflow.step }?.value
            ?? run.progress.first { $0.name == JobWorkflow.step }?.value
        attempts = try value.map { try JSONCoding.decode(DeliveryLog.self, from: $0).attempts } ?? []
        guard status != .delivered, let failed = run.failedSteps.max(by: { $0.failedAt < $1.failedAt }) else { return }
        problem = failed.failure.message
        nextAttemptAt = status == .open ? failed.nextAt : nil
    }

    /// Of a job that is due again and again.
    package init(_ known: ScheduleDescription, order: JobOrder, run: WorkflowInfo) {
        let id = JobID.job(known.name) ?? known.name
        self.init(
            id: id,
            status: run.status.isFinished ? .cancelled : known.isPaused || run.status == .paused ? .paused : .open,
            url: order.url,
            due: run.status.isFinished ? nil : known.next.first, createdAt: run.startedAt, finishedAt: run.finishedAt)
        // Later executions keep the run ID, which has the time of the creation.
        if run.execution > 1 { createdAt = Int64(run.runID.high >> 16) * 1_000_000 }
        reason = (run.status.isFinished ? run.reason : known.note).flatMap { $0.isEmpty ? nil : $0 }
        attributes = known.schedule.attributes.filter { !$0.key.hasPrefix(JobAttribute.prefix) }
        tenant = order.tenant ?? ""
        (method, body) = (order.method ?? "POST", order.body)
        problem = known.problem
        recurrence = Recurrence(
            schedule: known.schedule, next: run.status.isFinished ? [] : known.next,
            recent: known.recent.map { JobID.job($0.workflowID) ?? $0.workflowID },
            made: run.status.isFinished ? nil : known.fired, skipped: run.status.isFinished ? nil : known.skipped,
            queued: run.status.isFinished ? 0 : known.queued, from: order.from)
    }
}
