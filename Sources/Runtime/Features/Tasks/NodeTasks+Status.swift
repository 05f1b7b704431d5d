package import FlotillaAPI
import FlotillaActors
package import FlotillaFeatures
package import FlotillaFleet
import FlotillaIO
package import FlotillaRaft
import FlotillaRouting
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// What operators see and set.

extension NodeTasks {
    package var runsAllGraphs: Bool { router.core.featureLevel.agreed >= FeatureLevel.release3 }

    /// Sets the limits of a queue, for the whole fleet.
    package func limitQueue(_ queue: String, _ limits: QueueLimits) async throws {
        // A member of an earlier version would stop at the command.
        guard router.core.featureLevel.agreed >= FeatureLevel.release2 else {
            throw WorkflowError(
                .unavailable, "some nodes do not support queue limits: upgrade them, and try again")
        }
        if let problem = limits.problem(for: queue) { throw WorkflowError(.invalidInput, problem) }
        try await router.core.manage([.limitQueue(queue, limits)])
    }

    /// The queues and workers of the fleet.
    package func taskQueues() async -> TaskQueues {
        let nodes = router.directory.read { Array($0.nodes.keys) }
        let replies = await askAll(ListQueues(), of: nodes)
        var queues = TaskQueues(replies.compactMap(\.reply), limits: router.directory.read { $0.queueLimits })
        queues.unreachableNodes = replies.filter { $0.reply == nil }.map(\.node).sorted()
        return queues
    }

    package var continuingRuns: [String] { owned.runsWithUnattendedTasks + peers.runsWithAbandonedSteps }

    package func addFacts(to facts: inout FleetFacts, asking nodes: [NodeID]) async {
        facts.queues = TaskQueues(await listQueues(on: nodes), limits: [:]).loads
    }

    package func activity(ofGraph id: String) async throws -> GraphActivity {
        let run = try await router.perform(DescribeRun(id: id, isBrief: true), on: id)
        let now = loop.wallNow.nanoseconds
        return GraphActivity(
            status: run.info.status, queued: await queuedTasks(of: run.info, limit: TaskGraph.tasksMax),
            backoffs: run.waits.filter { $0.reason == .retry && $0.until ?? 0 > now })
    }

    private func listQueues(on nodes: [NodeID]) async -> [ListQueues.Reply] {
        await askAll(ListQueues(), of: nodes).compactMap(\.reply)
    }

    /// The tasks of a run that wait for a worker. Empty if its owner does not answer, or is of an earlier version.
    package func queuedTasks(of run: WorkflowInfo, limit: Int) async -> [QueuedTasks] {
        guard run.status == .running, let owner = run.owner,
            var tasks = try? await ask(ListQueuedTasks(id: run.workflowID, limit: limit), of: owner), !tasks.isEmpty
        else { return [] }
        let keepers = Set(Set(tasks.map(\.queue)).map(keeper)).sorted()
        let replies = await listQueues(on: keepers)
        guard replies.count == keepers.count else { return tasks }
        var served: [String: Set<String>] = [:]
        for known in replies.flatMap(\.workers) {
            served[known.worker.queue, default: []].formUnion(known.worker.tasks)
            if let suffix = known.worker.build.map(TaskWorker.suffix) {
                served[known.worker.queue]?.formUnion(known.worker.tasks.map { $0 + suffix })
            }
        }
        for (index, queued) in tasks.enumerated() {
            tasks[index].hasWorkers = served[queued.queue] != nil
            tasks[index].isKnown = queued.task.map { served[queued.queue]?.contains($0) == true }
        }
        return tasks
    }
}

extension NodeTasks: LiveWorkerSource {
    package func workflowWorkers() async -> (workers: [LiveWorker], unreachable: [NodeID]) {
        let queues = await taskQueues()
        let workers = queues.workers.filter { $0.isLive && $0.worker.runsWorkflows }.map(\.worker).map {
            LiveWorker(name: $0.name, queue: $0.queue, build: $0.build, workflows: $0.workflows)
        }
        return (workers, queues.unreachableNodes)
    }
}
