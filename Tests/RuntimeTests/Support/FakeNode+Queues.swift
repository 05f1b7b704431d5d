import FlotillaIO

@testable import FlotillaFeatures
@testable import FlotillaRuns
@testable import FlotillaValues

extension FakeNode: QueueOperations {
    func setQueue(_ name: String, _ limits: WorkflowQueueLimits) async throws -> WorkflowQueue {
        try limits.check()
        calls.withLock { $0.changes.append("set queue \(name)") }
        return WorkflowQueue(name: name, limits: limits)
    }

    func queue(_ name: String) async throws -> WorkflowQueue {
        WorkflowQueue(name: name, limits: WorkflowQueueLimits(concurrency: 50, perKey: 3, rate: .init("100/m")))
    }

    func listQueues() async throws -> (queues: [WorkflowQueue], unavailable: [String]) {
        ([try await queue("imports")], [])
    }

    func deleteQueue(_ name: String, isForced: Bool) async throws {
        calls.withLock { $0.changes.append("delete queue \(name)") }
    }

    func requeue(_ id: String, priority: Int?, delay: Duration?) async throws -> WorkflowInfo {
        calls.withLock { $0.changes.append("requeue \(id)") }
        return WorkflowInfo(
            workflowID: id, runID: RunID(high: 1, low: 1), type: "order", version: 1, status: .running, startedAt: 0)
    }
}
