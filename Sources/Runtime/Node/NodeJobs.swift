import FlotillaAPI
public import FlotillaFeatures
import FlotillaIO
public import FlotillaValues
import FlotillaWorkflows

extension Node {
    /// The API for webhook jobs: scheduled HTTP requests that the fleet retries until they are delivered.
    public var jobs: Jobs { Jobs(node: self) }
}

/// Manages the fleet's jobs from any node.
///
/// ```swift
/// var job = Job("https://shop.example/hooks/paid", body: Array(#"{"order": 17}"#.utf8))
/// job.time = .after(.seconds(3_600))
/// try await node.jobs.create(job, id: "paid-17")
/// ```
public struct Jobs: Sendable {
    let node: Node

    /// Creates a job, or returns the existing job that has the same ID and parameters.
    ///
    /// This method returns after the job is durable on a quorum.
    /// - Parameter id: the job's ID, 1 to 190 bytes without "@". Nil generates an ID.
    /// - Throws: `WorkflowError` with `invalidInput` if the job is invalid, `conflict` if the ID belongs to a different
    ///   job or has already run (`WorkflowError.hasAlreadyRun`), or `tooManyWorkflows` if there are too many unfinished jobs.
    @discardableResult
    public func create(_ job: Job, id: String? = nil, trace: TraceContext? = nil) async throws -> JobDescription {
        try await node.createJob(job, id: id, trace: trace).job
    }

    /// Returns a job and its delivery attempts.
    /// - Throws: `WorkflowError` with `notFound`.
    public func describe(_ id: String) async throws -> JobDescription { try await node.job(id) }

    /// Returns a page of jobs, in creation order. Use `listRecurring` for recurring jobs.
    /// - Parameter after: the `next` cursor of the previous page. Nil starts at the oldest job.
    public func list(
        _ filter: JobFilter = JobFilter(), after: String? = nil, limit: Int = 100
    ) async throws -> JobPage {
        try await node.jobs(filter, isRecurring: false, after: after, limit: limit)
    }

    /// Returns a page of recurring jobs.
    public func listRecurring(after: String? = nil, limit: Int = 100) async throws -> JobPage {
        try await node.jobs(JobFilter(), isRecurring: true, after: after, limit: limit)
    }

    /// Cancels a job that has not been delivered. A request that is in flight can still arrive.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the job has finished with another status.
    @discardableResult
    public func cancel(_ id: String, reason: String = "") async throws -> JobDescription {
        try await node.changeJob(id, .cancel, reason: reason)
    }

    /// Pauses a job. It sends no requests until it is resumed.
    @discardableResult
    public func pause(_ id: String, reason: String = "") async throws -> JobDescription {
        try await node.changeJob(id, .pause, reason: reason)
    }

    /// Resumes a paused job. If it became due while it was paused, it is due immediately.
    @discardableResult
    public func resume(_ id: String) async throws -> JobDescription {
        try await node.changeJob(id, .resume, reason: "")
    }

    /// Retries a dead-lettered job, and resets its attempt count.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the job's status is not `dead`.
    @discardableResult
    public func retry(_ id: String) async throws -> JobDescription {
        try await node.changeJob(id, .retry, reason: "")
    }

    /// Retries up to 1,000 dead-lettered jobs that match a filter.
    /// - Returns: the number of retried jobs, and the cursor for the next call. The cursor is nil after the last job.
    @discardableResult
    public func retryAll(
        _ filter: JobFilter = JobFilter(), after: String? = nil
    ) async throws -> (count: Int, next: String?) {
        try await node.retryJobs(filter, after: after, limit: 1_000)
    }

    /// Deletes a job, and stops it first if it has not finished. Its ID can then be reused.
    public func delete(_ id: String) async throws { try await node.deleteJob(id) }

    /// Returns this node's view of each job destination, including its circuit breaker.
    public func destinations() async throws -> [JobDestination] { try await node.jobDestinations() }
}

// MARK: For the HTTP interface

extension Node {
    func createJob(
        _ job: Job, id: String?, trace: TraceContext?
    ) async throws -> (job: JobDescription, isNew: Bool) {
        try await router.createJob(job, id: id, trace: trace)
    }

    func job(_ id: String) async throws -> JobDescription { try await router.job(id) }

    func jobs(_ filter: JobFilter, isRecurring: Bool, after: String?, limit: Int) async throws -> JobPage {
        guard isRecurring else { return try await router.jobs(filter, after: after, limit: limit) }
        return try await router.recurringJobs(after: after, limit: limit)
    }

    func changeJob(_ id: String, _ action: JobAction, reason: String) async throws -> JobDescription {
        try await router.changeJob(id, action, reason: reason)
    }

    func retryJobs(
        _ filter: JobFilter, after: String?, limit: Int
    ) async throws -> (count: Int, next: String?) {
        try await router.retryJobs(filter, after: after, limit: limit)
    }

    func deleteJob(_ id: String) async throws { try await router.deleteJob(id) }

    func jobDestinations() async throws -> [JobDestination] { try await running().deliveries.destinations }

    func deliveryFigures() async throws -> DeliveryFigures { try await running().deliveries.figures }
}
