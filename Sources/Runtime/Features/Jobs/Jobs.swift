package import FlotillaAPI
public import FlotillaFeatures
import FlotillaIO
public import FlotillaRuns
public import FlotillaValues
import FlotillaWorkflows

/// Manages the fleet's jobs from any node.
///
/// ```swift
/// var job = Job("https://shop.example/hooks/paid", body: Array(#"{"order": 17}"#.utf8))
/// job.time = .after(.seconds(3_600))
/// try await node.jobs.create(job, id: "paid-17")
/// ```
public struct Jobs: Sendable {
    private let node: any NodeOperations

    package init(node: any NodeOperations) { self.node = node }

    /// Creates a job, or returns the existing job that has the same ID and parameters.
    ///
    /// This method returns after the job is durable on a quorum.
    /// - Parameter id: the job's ID, 1 to 190 bytes without "@". Nil generates an ID.
    /// - Throws: `WorkflowError` with `invalidInput` if the job is invalid, `conflict` if the ID belongs to a different
    ///   job or has already run (`WorkflowError.hasAlreadyRun`), or `tooManyWorkflows` if there are too many unfinished jobs.
    @discardableResult
    public func create(_ job: Job, id: String? = nil, trace: TraceContext? = nil) async throws -> JobDescription {
        try await node.jobOperations.createJob(job, id: id, trace: trace).job
    }

    /// Returns a job and its delivery attempts.
    /// - Throws: `WorkflowError` with `notFound`.
    public func describe(_ id: String) async throws -> JobDescription { try await node.jobOperations.job(id) }

    /// Returns a page of jobs, in creation order. Use `listRecurring` for recurring jobs.
    /// - Parameter after: the `next` cursor of the previous page. Nil starts at the oldest job.
    public func list(
        _ filter: JobFilter = JobFilter(), after: String? = nil, limit: Int = 100
    ) async throws -> JobPage {
        try await node.jobOperations.jobs(filter, isRecurring: false, after: after, limit: limit)
    }

    /// Returns a page of recurring jobs.
    public func listRecurring(after: String? = nil, limit: Int = 100) async throws -> JobPage {
        try await node.jobOperations.jobs(JobFilter(), isRecurring: true, after: after, limit: limit)
    }

    /// Returns a page of the recurring jobs that match a filter, which must not have `madeBy`.
    public func listRecurring(_ filter: JobFilter, after: String? = nil, limit: Int = 100) async throws -> JobPage {
        try await node.jobOperations.jobs(filter, isRecurring: true, after: after, limit: limit)
    }

    /// Changes a job's URL, headers, secrets, limits or times. The job keeps its status and its idempotency key.
    ///
    /// A request that is in flight is interrupted and sent again. For a recurring job, the new request also applies to
    /// all undelivered occurrences.
    /// - Throws: `WorkflowError` with `notFound` or `invalidInput`, or with `wrongState` if the job is delivered or
    ///   cancelled.
    @discardableResult
    public func update(_ id: String, _ update: JobUpdate) async throws -> JobDescription {
        try await node.jobOperations.updateJob(id, update, redelivers: false)
    }

    /// Sends a delivered or dead-lettered job again, with the same idempotency key.
    /// - Parameter update: changes to make first.
    /// - Throws: `WorkflowError` with `notFound` or `invalidInput`, or with `wrongState` if the job has another status.
    @discardableResult
    public func redeliver(_ id: String, with update: JobUpdate = JobUpdate()) async throws -> JobDescription {
        try await node.jobOperations.updateJob(id, update, redelivers: true)
    }

    /// Creates an occurrence of a recurring job now, even if the job is paused. The overlap policy applies.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the job is cancelled or not recurring.
    @discardableResult
    public func trigger(_ id: String) async throws -> JobDescription {
        try await node.jobOperations.changeJob(id, .trigger, reason: "")
    }

    /// Cancels a job that has not been delivered, or a recurring job and its open occurrences. A request that is in
    /// flight can still arrive.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the job has finished with another status.
    @discardableResult
    public func cancel(_ id: String, reason: String = "") async throws -> JobDescription {
        try await node.jobOperations.changeJob(id, .cancel, reason: reason)
    }

    /// Pauses a job, or a recurring job and its open occurrences. It sends no requests until it is resumed.
    @discardableResult
    public func pause(_ id: String, reason: String = "") async throws -> JobDescription {
        try await node.jobOperations.changeJob(id, .pause, reason: reason)
    }

    /// Resumes a paused job. If it became due while it was paused, it is due immediately.
    @discardableResult
    public func resume(_ id: String) async throws -> JobDescription {
        try await node.jobOperations.changeJob(id, .resume, reason: "")
    }

    /// Retries a dead-lettered job, and resets its attempt count.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the job's status is not `dead`.
    @discardableResult
    public func retry(_ id: String) async throws -> JobDescription {
        try await node.jobOperations.changeJob(id, .retry, reason: "")
    }

    /// Retries up to 1,000 dead-lettered jobs that match a filter.
    /// - Returns: the number of retried jobs, and the cursor for the next call. The cursor is nil after the last job.
    /// - Throws: `WorkflowError` with `unavailable` after the last job if a cluster did not respond.
    @discardableResult
    public func retryAll(
        _ filter: JobFilter = JobFilter(), after: String? = nil
    ) async throws -> (count: Int, next: String?) {
        let (count, next, unavailable) = try await node.jobOperations.retryJobs(filter, after: after, limit: 1_000)
        guard next != nil || unavailable.isEmpty else { throw WorkflowError.incomplete(without: unavailable) }
        return (count, next)
    }

    /// Starts a bulk operation on the one-time jobs and the occurrences that match a filter.
    /// - Parameters:
    ///   - action: `cancel`, `pause`, `resume`, `retry`, or `prune`, which deletes finished jobs.
    ///   - rate: the maximum number of jobs per second.
    /// - Returns: the operation, which you can follow with `Node.bulk`.
    @discardableResult
    public func startBulk(
        _ action: BulkAction, _ filter: JobFilter, reason: String = "", rate: Int = BulkRequest.rateDefault
    ) async throws -> BulkOperation {
        var request = try BulkRequest(action, jobs: filter)
        (request.reason, request.rate) = (reason, rate)
        return try await Bulk(node: node).start(request)
    }

    /// Deletes a job, and stops it first if it has not finished. Its ID can then be reused.
    public func delete(_ id: String) async throws { try await node.jobOperations.deleteJob(id) }

    /// Returns this node's view of each job destination, including its circuit breaker.
    public func destinations() async throws -> [JobDestination] {
        try await node.feature((any JobDestinationSource).self).jobDestinations
    }
}

extension BulkRequest {
    init(_ action: BulkAction, jobs filter: JobFilter) throws {
        self.init(action, try filter.normalized().runs)
        (subject, includesInternal) = (.jobs, true)
    }
}
