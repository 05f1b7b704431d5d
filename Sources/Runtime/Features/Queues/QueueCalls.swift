import FlotillaActors
import FlotillaIO
package import FlotillaRouting
package import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

package protocol QueueOperations: Sendable {
    func setQueue(_ name: String, _ limits: WorkflowQueueLimits) async throws -> WorkflowQueue
    func queue(_ name: String) async throws -> WorkflowQueue
    func listQueues() async throws -> (queues: [WorkflowQueue], unavailable: [String])
    func deleteQueue(_ name: String, isForced: Bool) async throws
    func requeue(_ id: String, priority: Int?, delay: Duration?) async throws -> WorkflowInfo
}

extension WorkflowRouter: QueueOperations {
    package func setQueue(_ name: String, _ limits: WorkflowQueueLimits) async throws -> WorkflowQueue {
        try limits.check()
        _ = try await ask(SetQueue(name, runID: newRunID(), limits: limits), aboutQueue: name)
        return try await queue(name)
    }

    package func queue(_ name: String) async throws -> WorkflowQueue {
        try await ask(DescribeQueue(name), aboutQueue: name).queue
    }

    package func deleteQueue(_ name: String, isForced: Bool) async throws {
        _ = try await ask(SetQueue(name, runID: newRunID(), limits: nil, isForced: isForced), aboutQueue: name)
    }

    package func requeue(_ id: String, priority: Int?, delay: Duration?) async throws -> WorkflowInfo {
        guard priority != nil || delay != nil else { throw WorkflowError(.invalidInput, "give a priority or a delay") }
        try StartOptions(queue: "any", priority: priority ?? 0, delay: delay).check()
        try await requireRelease4(for: "changing a queued run")
        return try await perform(RequeueRun(id: id, priority: priority, delay: delay), on: id)
    }

    /// - Throws: `WorkflowError` with `unavailable` if a cluster does not respond.
    package func queues() async throws -> [WorkflowQueue] {
        let (queues, unavailable) = try await listQueues()
        guard unavailable.isEmpty else { throw WorkflowError.incomplete(without: unavailable) }
        return queues
    }

    package func listQueues() async throws -> (queues: [WorkflowQueue], unavailable: [String]) {
        var (names, unavailable) = (Set<String>(), Set<String>())
        var after: String?
        repeat {
            let page = try await list(WorkflowFilter(type: queueTypeName), after: after, limit: 100)
            names.formUnion(page.runs.map { String($0.workflowID.dropFirst(InternalID.queuePrefix.count)) })
            unavailable.formUnion(page.unavailable)
            after = page.next
        } while after != nil
        var found: [WorkflowQueue] = []
        for name in names.sorted() {
            do {
                found.append(try await queue(name))
            } catch let error as WorkflowError where error.code == .notFound {
                // Deleted meanwhile.
            }
        }
        return (found, unavailable.sorted())
    }

    private func ask<Request: RunRequest>(_ request: Request, aboutQueue name: String) async throws -> Request.Reply {
        try WorkflowQueueLimits.checkName(name)
        try core.featureLevel.requireStartOptions()
        do {
            return try await perform(request, on: InternalID.queue(name))
        } catch let error as WorkflowError where error.code == .notFound {
            throw WorkflowError(.notFound, "there is no queue '\(name)'")
        }
    }
}
