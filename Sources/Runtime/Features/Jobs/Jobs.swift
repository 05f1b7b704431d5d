package import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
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

    /// Cancels a job that has not been delivered. A request that is in flight can still arrive.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the job has finished with another status.
    @discardableResult
    public func cancel(_ id: String, reason: String = "") async throws -> JobDescription {
        try await node.jobOperations.changeJob(id, .cancel, reason: reason)
    }

    /// Pauses a job. It sends no requests until it is resumed.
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
    @discardableResult
    public func retryAll(
        _ filter: JobFilter = JobFilter(), after: String? = nil
    ) async throws -> (count: Int, next: String?) {
        try await node.jobOperations.retryJobs(filter, after: after, limit: 1_000)
    }

    /// Deletes a job, and stops it first if it has not finished. Its ID can then be reused.
    public func delete(_ id: String) async throws { try await node.jobOperations.deleteJob(id) }

    /// Returns this node's view of each job destination, including its circuit breaker.
    public func destinations() async throws -> [JobDestination] {
        try await node.feature((any JobDestinationSource).self).jobDestinations
    }
}
