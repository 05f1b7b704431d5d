package import FlotillaAPI
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

/// Where a task of a graph stands.
package struct GraphTaskState: Codable, Hashable, Sendable {
    package enum Status: String, CaseIterable, Codable, Sendable {
        case waiting, running, done, failed
        case leftOut = "left out"
        /// Only `GraphActivity` sets these. Earlier versions could not decode them in a query's answer.
        case queued, retrying, paused, cancelled
    }

    package var name: String
    package var status: Status = .waiting
    /// Why it has its status.
    package var reason: String?
    /// On which it depends.
    package var after: [String]
    /// How many of a list are done, and of how many.
    package var done: Int?
    package var count: Int?
    /// How many of a list have failed permanently; nil if none has.
    package var failed: Int?
    /// How many of a running task's items wait for a worker, and in which queue.
    package var queued: Int?
    package var queue: String?
}

/// What a graph's run is doing now. A replay of its history cannot tell that.
package struct GraphActivity: Sendable {
    package var status: WorkflowStatus
    package var queued: [QueuedTasks] = []
    /// The steps that wait for their next attempt.
    package var backoffs: [WorkflowWait] = []

    /// Corrects the tasks that the history calls running or waiting.
    func apply(to tasks: inout [GraphTaskState]) {
        let queued = Dictionary(grouping: queued, by: \.step)
        let backoffs = Dictionary(grouping: backoffs) { OwnerTasks.withoutIndex($0.name) }
        let ending = status == .failed ? "the run has failed" : "the run was \(status)"
        for index in tasks.indices {
            var task = tasks[index]
            switch task.status {
            case .waiting where status.isFinished: (task.status, task.reason) = (.leftOut, ending)
            case .running where status.isFinished: (task.status, task.reason) = (.cancelled, ending)
            case .running where status == .paused: task.status = .paused
            case .running:
                let (waiting, retries) = (queued[task.name]?.first, backoffs[task.name] ?? [])
                (task.queued, task.queue) = (waiting?.count, waiting?.queue)
                let open = (task.count ?? 1) - (task.done ?? 0) - (task.failed ?? 0)
                if open > 0, (waiting?.count ?? 0) + retries.count >= open {
                    task.status = waiting == nil ? .retrying : .queued
                }
                let retry = retries.first?.description.cut(GraphBoard.reasonBytesMax)
                task.reason = waiting?.unknownTask ?? retry ?? task.reason
            default: break
            }
            tasks[index] = task
        }
    }
}

/// What there is to see of a graph that runs.
final class GraphBoard: Sendable {
    /// Keeps the state of the largest graph within one message between nodes.
    static let reasonBytesMax = 800

    private let state: Lock<[String: GraphTaskState]>

    init(_ graph: TaskGraph) {
        state = Lock(
            Dictionary(
                uniqueKeysWithValues: graph.dependencies.map { ($0, GraphTaskState(name: $0, after: $1.sorted())) }))
    }

    var tasks: [GraphTaskState] { state.withLock { $0.values.sorted { $0.name < $1.name } } }

    func begin(_ name: String, count: Int? = nil) {
        state.withLock { tasks in
            tasks[name]?.status = .running
            tasks[name]?.count = count
            tasks[name]?.done = count.map { _ in 0 }
        }
    }

    /// An element of `each` has ended.
    func advance(_ name: String, failure: String? = nil) {
        state.withLock { tasks in
            guard let failure else {
                tasks[name]?.done? += 1
                return
            }
            let known = tasks[name]
            tasks[name]?.failed = (known?.failed ?? 0) + 1
            tasks[name]?.reason = known?.reason ?? failure.cut(Self.reasonBytesMax)
        }
    }

    func end(_ name: String, _ outcome: GraphProgress.Outcome) {
        let (status, reason): (GraphTaskState.Status, String?) =
            switch outcome {
            case .done: (.done, nil)
            case .leftOut(let reason): (.leftOut, reason)
            case .blocked(let cause): (.leftOut, "\(cause) failed")
            case .failed(let reason): (.failed, reason)
            }
        state.withLock { tasks in
            tasks[name]?.status = status
            // Partial results keep their first failure.
            if let reason { tasks[name]?.reason = reason.cut(Self.reasonBytesMax) }
        }
    }
}
