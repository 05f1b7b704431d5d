import FlotillaIO

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaValues

/// Jobs of a node that answers what the test says: "known" is the one that there is.
extension FakeNode: JobOperations, JobDestinationSource {
    func createJob(
        _ job: Job, id: String?, trace: TraceContext?
    ) async throws -> (job: JobDescription, isNew: Bool) {
        try job.check()
        calls.withLock { $0.jobs.append((job, id)) }
        if id == "full" { throw WorkflowError(.tooManyWorkflows, "too many") }
        if id == "other" { throw WorkflowError(.conflict, "it says something else") }
        return (Self.job(id ?? "made"), id != "known")
    }

    static func job(_ id: String, _ status: JobStatus = .dead) -> JobDescription {
        var job = JobDescription(
            id: id, status: status, url: "https://shop.example/paid", due: 2_000_000_000, createdAt: 1_000_000_000,
            finishedAt: 9_000_000_000)
        (job.method, job.body) = ("POST", Array(#"{"order":17}"#.utf8))
        job.attempts = [
            JobAttempt(time: 2_000_000_000, milliseconds: 1_500, node: 7, status: 500, answer: "no"),
            JobAttempt(time: 5_000_000_000, milliseconds: 3, node: 8, error: "connectFailed: nobody listens"),
        ]
        return job
    }

    func job(_ id: String) async throws -> JobDescription {
        guard id == "known" else { throw WorkflowError(.notFound, "there is no job '\(id)'") }
        return Self.job(id)
    }

    func jobs(_ filter: JobFilter, isRecurring: Bool, after: String?, limit: Int) async throws -> JobPage {
        calls.withLock { $0.changes.append("list \(filter) \(isRecurring) \(after ?? "-") \(limit)") }
        return JobPage(
            jobs: [Self.job("known", filter.status ?? .open)], next: "9",
            unavailable: filter.tenant == "partial" ? ["c2"] : [])
    }

    func changeJob(_ id: String, _ action: JobAction, reason: String) async throws -> JobDescription {
        calls.withLock { $0.changes.append("\(action) \(id) \(reason)") }
        return Self.job(try await job(id).id, action == .cancel ? .cancelled : .open)
    }

    func updateJob(_ id: String, _ update: JobUpdate, redelivers: Bool) async throws -> JobDescription {
        calls.withLock { $0.changes.append("\(redelivers ? "redeliver" : "update") \(id) \(update)") }
        return Self.job(try await job(id).id, .open)
    }

    func retryJobs(_ filter: JobFilter, after: String?, limit: Int) async throws -> RetriedJobs {
        calls.withLock { $0.changes.append("retry all of \(filter.destination ?? "-")") }
        return (3, nil, filter.tenant == "partial" ? ["c2"] : [])
    }

    func deleteJob(_ id: String) async throws { calls.withLock { $0.changes.append("delete job \(id)") } }

    var jobDestinations: [JobDestination] {
        [
            JobDestination(
                destination: "https://a.example", isDown: true, failures: 6, running: 1, waiting: 2, triesInSeconds: 9)
        ]
    }

    var deliveryFigures: DeliveryFigures {
        var figures = DeliveryFigures()
        figures.lateness.add(.milliseconds(70))
        figures.lateness.add(.seconds(7_200))
        (figures.delivered, figures.waiting, figures.oldest) = (5, 2, .seconds(3))
        return figures
    }
}
