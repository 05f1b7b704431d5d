import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

extension SimulatedCluster {
    /// Polls until the worker gets a task.
    func take(_ tasks: String..., as worker: String = "w") async throws -> (work: TaskWork, token: TaskToken) {
        let worker = TaskWorker(id: worker, queue: "default", tasks: tasks, slots: 1)
        while true {
            let given = try await ask { try await $0.forWorkers.tasks(for: worker, wait: .seconds(5)) }
            if let work = given.first { return (work, try #require(TaskToken(work.token))) }
        }
    }

    func finish(_ token: TaskToken, _ outcome: TaskOutcome) async throws {
        try await ask { try await $0.forWorkers.finishTask(token, outcome) }
    }

    /// Sends a heartbeat, and returns whether the task is still wanted.
    @discardableResult
    func beat(_ token: TaskToken, progress: String? = nil) async throws -> Bool {
        let worker = TaskWorker(id: "w", queue: "default", tasks: ["a"], slots: 0)
        return try await ask {
            try await $0.forWorkers.workerGoesOn(worker, [(token, progress.map { Array($0.utf8) })])
        }
        .isEmpty
    }

    @discardableResult
    func startGraph(_ graph: String, id: String = "g") async throws -> HTTPResponse {
        let request = HTTPRequest("POST", "/v1/graphs", body: #"{"id": "\#(id)", "graph": \#(graph)}"#)
        return try await ask { await HTTPAPI(node: $0).respond(to: request) }
    }

    func graphTasks(_ id: String = "g") async throws -> [String: JSONValue] {
        let response = try await ask { await HTTPAPI(node: $0).respond(to: HTTPRequest("GET", "/v1/graphs/\(id)")) }
        let tasks = try #require(try JSONValue(parsing: response.body)["tasks"], "\(response.detail)").elements
        return Dictionary(uniqueKeysWithValues: tasks.map { ($0["name"]?.text ?? "", $0) })
    }

    func untilFinished(_ id: String = "g") async throws -> WorkflowDescription {
        try await wait(until: "\(id) has finished", within: .seconds(300)) {
            try await ask { try await $0.describe(id).info.status.isFinished }
        }
        return try await ask { try await $0.describe(id) }
    }
}

extension TaskOutcome {
    static func json(_ text: String) -> TaskOutcome { .done(Array(text.utf8)) }
    static let refused = TaskOutcome.failed(TaskFailure(type: "Refused", message: "no", isRetryable: false))
}
