import FlotillaFleet
import FlotillaIO
import FlotillaRaft

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues

extension FakeNode: TaskOperations, QueuedTaskSource {
    /// What it knows of tasks: one that waits for whoever asks.
    static let work: TaskWork = {
        var work = TaskWork(
            token: TaskToken(workflowID: "photos", node: NodeID(7), secret: [UInt8](repeating: 2, count: 16)).text,
            task: "resize",
            input: Array(#"{"url":"u","exact":12345678901234567890.5}"#.utf8), idempotencyKey: "photos/resize/0",
            attempt: 2, needs: TaskNeeds(resources: ["gpu": 1]))
        work.progress = Array("0.5".utf8)
        return work
    }()

    func tasks(for worker: TaskWorker, wait: Duration) async throws -> [TaskWork] {
        calls.withLock { $0.changes.append("poll \(worker.id) \(worker.queue) \(worker.slots) \(wait)") }
        return [Self.work]
    }

    func workerGoesOn(
        _ worker: TaskWorker, _ beats: [(token: TaskToken, progress: [UInt8]?)]
    ) async throws -> [TaskToken] {
        calls.withLock { calls in
            calls.changes.append(
                "goes on \(worker.id) \(beats.map { String(decoding: $0.progress ?? [], as: UTF8.self) })")
        }
        return beats.map(\.token)
    }

    func finishTask(_ token: TaskToken, _ outcome: TaskOutcome?) async throws {
        let output = outcome?.output.map { String(decoding: $0, as: UTF8.self) }
        calls.withLock {
            $0.changes.append("finish \(token.workflowID) \(output ?? outcome?.failure?.description ?? "-")")
        }
        if token.node == NodeID(1) { throw WorkflowError(.conflict, "the task was given to another worker") }
    }

    func exchangeWithBody(_ token: TaskToken, _ request: BodyExchange) async throws -> [UInt8] {
        calls.withLock { $0.changes.append("body \(token.workflowID) \(request.offset)") }
        return [1]
    }

    func exchange(stream request: StreamBatch) async throws -> StreamBatch { request }

    func taskQueues() async -> TaskQueues {
        var worker = TaskWorker(id: "w", queue: "media", tasks: ["resize"], slots: 2)
        worker.name = "gpu-1"
        return TaskQueues(
            workers: [KeeperQueues.Known(worker: worker, silence: .seconds(1))], lengths: ["media": 3],
            limits: ["mail": QueueLimits(concurrency: 2, rate: 0.5)])
    }

    func queuedTasks(of run: WorkflowInfo, limit: Int) async -> [QueuedTasks] { [] }
    func activity(ofGraph id: String) async throws -> GraphActivity { GraphActivity(status: .running) }
    var runsAllGraphs: Bool { true }
    func abandonPolls(of worker: TaskWorker) {}

    func watch(
        _ worker: String, of queue: String, wait: Duration, window: Duration,
        _ interruption: Promise<HTTPOrigin.Interruption?>
    ) async throws {
        calls.withLock { $0.changes.append("watch \(worker) \(queue) \(wait)") }
    }

    func limitQueue(_ queue: String, _ limits: QueueLimits) async throws {
        calls.withLock { $0.changes.append("limit \(queue) \(limits.concurrency ?? 0) \(limits.rate ?? 0)") }
    }
}
