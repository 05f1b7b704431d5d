import FlotillaAPI
package import FlotillaFeatures
package import FlotillaFleet
import FlotillaRouting
import FlotillaRuns
import FlotillaWorkflows

// Tasks, for workers that ask this node.

extension Node {
    private var exchange: TaskExchange { get async throws { try await running().tasks } }

    package func tasks(for worker: TaskWorker, wait: Duration) async throws -> [TaskWork] {
        try await exchange.tasks(for: worker, wait: wait)
    }

    package func workerGoesOn(
        _ worker: TaskWorker, _ beats: [(token: TaskToken, progress: [UInt8]?)]
    ) async throws -> [TaskToken] {
        try await exchange.hear(from: worker, beats)
    }

    package func finishTask(_ token: TaskToken, _ outcome: TaskOutcome?) async throws {
        try await exchange.finish(token, outcome)
    }

    package func exchangeWithBody(_ token: TaskToken, _ request: BodyExchange) async throws -> [UInt8] {
        try await exchange.exchange(request, token)
    }

    package func taskQueues() async throws -> TaskQueues { try await exchange.queues() }

    func queuedTasks(of run: WorkflowInfo, limit: Int) async throws -> [QueuedTasks] {
        try await exchange.queuedTasks(of: run, limit: limit)
    }

    func queuedTasks(ofGraph id: String) async throws -> [QueuedTasks] {
        let run = try await router.perform(DescribeRun(id: id, isBrief: true), on: id)
        return try await queuedTasks(of: run.info, limit: TaskGraph.tasksMax)
    }

    package func limitQueue(_ queue: String, _ limits: QueueLimits) async throws {
        try await exchange.limit(queue, limits)
    }
}
