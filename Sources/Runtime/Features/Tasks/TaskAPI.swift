package import FlotillaAPI
package import FlotillaFleet
import FlotillaIO
import FlotillaValues

extension Feature {
    /// Tasks that workers do for runs: processes without a replica, in any language.
    package static let tasks = Feature(
        routes: { TaskRoutes(node: $0).routes(for: $1) },
        access: TaskRoutes.access, commands: WorkerCommands.all)
}

package protocol TaskOperations: Sendable {
    /// - Returns: none where `wait` is over.
    func tasks(for worker: TaskWorker, wait: Duration) async throws -> [TaskWork]
    /// - Returns: the tasks that nobody waits for any more.
    func workerGoesOn(
        _ worker: TaskWorker, _ beats: [(token: TaskToken, progress: [UInt8]?)]
    ) async throws -> [TaskToken]
    /// - Parameter outcome: nil gives it back.
    func finishTask(_ token: TaskToken, _ outcome: TaskOutcome?) async throws
    /// - Returns: the owner's bytes, where the request asks for them.
    func exchangeWithBody(_ token: TaskToken, _ request: BodyExchange) async throws -> [UInt8]
    func taskQueues() async throws -> TaskQueues
    /// - Parameter limits: without any, the queue has none from now on.
    func limitQueue(_ queue: String, _ limits: QueueLimits) async throws
}

/// What workers ask over HTTP. Each call may be sent again.
package struct TaskRoutes: Sendable {
    package let node: any TaskOperations

    /// How long a question for tasks waits if it does not say, and at most.
    private static let waitDefault: Duration = .seconds(20)
    private static let waitMax: Duration = .seconds(60)
    /// How many tasks an answer has at most.
    private static let tasksMax = 100
    /// What a worker says of itself.
    private static let profile: [String: Schema] = [
        "name?": .text, "queue": .text, "tasks": .list(.text), "slots?": .whole, "running?": .whole,
        "labels?": .map(.text), "resources?": .map(.whole),
    ]
    private static let profileNames = Set(profile.keys.map(Schema.name))

    fileprivate static let access: [AccessRule] = [
        AccessRule("GET", "/v1/workers", .reader).says(
            "listWorkers", "Lists workers and the backlog of each queue.",
            [
                "workers": .list([
                    "id": .text, "name": .text, "queue": .text, "tasks": .list(.text), "running": .whole,
                    "free": .whole,
                    "labels": .map(.text), "resources": .map(.whole), "status": .choice(["active", "suspect"]),
                ]), "queues": .list(["name": .text, "waiting": .whole, "concurrency?": .whole, "rate?": .number]),
            ]),
        AccessRule("PUT", "/v1/queues/{name}", .operator).says(
            "limitQueue",
            "Sets a queue's concurrency limit and rate limit.",
            body: ["concurrency?": .whole, "rate?": .number], answers: [204: .nothing]
        ).needsBody(),
        AccessRule("POST", "/v1/workers", .worker).says(
            "registerWorker", "Registers a worker. Returns its ID and its polling and heartbeat intervals.",
            body: profile.merging(["id?": .text]) { $1 },
            ["id": .text, "pollSeconds": .whole, "heartbeatSeconds": .whole]),
        AccessRule("POST", "/v1/workers/{id}/poll", .worker).says(
            "pollTasks", "Polls for tasks. Returns immediately if any are available.", query: ["wait?": .duration],
            body: profile,
            [
                "tasks": .list([
                    "token": .text, "task": .text, "attempt": .whole, "idempotencyKey": .text,
                    "resources": .map(.whole), "input": .any, "progress?": .any,
                ])
            ]),
        AccessRule("POST", "/v1/workers/{id}/heartbeat", .worker).says(
            "heartbeatWorker", "Records heartbeats for tasks. 'cancel' lists the tasks that are no longer needed.",
            body: profile.merging(["assignments?": .list(["token": .text, "progress?": .any])]) { $1 },
            ["cancel": .list(.text)]),
        AccessRule("POST", "/v1/tasks/{token}", .itsOwnToken).says(
            "finishTask", "Reports a task's result, or releases the task.",
            body: [
                "output?": .any, "failure?": ["message": .text, "type?": .text, "retryable?": .flag],
                "released?": .flag,
            ], answers: [204: .nothing]
        ).needsBody(),
        AccessRule("POST", "/v1/bodies/{token}", .itsOwnToken).says(
            "exchangeWithBody",
            "Exchanges messages between a Swift workflow worker and the run's owner.",
            body: ["offset": .whole, "bytes?": .text], ["bytes": .text]),
    ]

    package func routes(for path: [String]) -> [HTTPAPI.Route]? {
        switch path.count {
        case 2 where path == ["v1", "workers"]: return [("GET", list), ("POST", register)]
        case 4 where path.starts(with: ["v1", "workers"]) && path[3] == "poll":
            return [("POST", { try await poll(path[2], $0) })]
        case 4 where path.starts(with: ["v1", "workers"]) && path[3] == "heartbeat":
            return [("POST", { try await beat(path[2], $0) })]
        case 3 where path.starts(with: ["v1", "queues"]): return [("PUT", { try await limit(path[2], $0) })]
        case 3 where path.starts(with: ["v1", "tasks"]): return [("POST", { try await finish(path[2], $0) })]
        case 3 where path.starts(with: ["v1", "bodies"]): return [("POST", { try await exchange(path[2], $0) })]
        default: return nil
        }
    }

    private func list(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let known = try await node.taskQueues()
        return .json(
            .object([
                "workers": .array(known.workers.map(TaskJSON.value)),
                "queues": .array(
                    Set(known.lengths.keys).union(known.limits.keys).sorted().map { queue in
                        var members: [String: JSONValue] = [
                            "name": .string(queue), "waiting": .integer(Int64(known.lengths[queue] ?? 0)),
                        ]
                        members["concurrency"] = (known.limits[queue]?.concurrency).map { .integer(Int64($0)) }
                        members["rate"] = (known.limits[queue]?.rate).map(JSONValue.number)
                        return .object(members)
                    }),
            ]))
    }

    private func limit(_ queue: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["concurrency", "rate"])
        var limits = QueueLimits(concurrency: try body.amount("concurrency"))
        switch body["rate"] {
        case nil, .null?: break
        case .integer(let number)?: limits.rate = Double(number)
        case .number(let number)?: limits.rate = number
        case _?: throw Problem.badRequest("rate must be a number of tasks per second, such as 0.5")
        }
        try await node.limitQueue(queue, limits)
        return HTTPResponse(status: 204)
    }

    /// Checks what the worker says of itself, and tells it the times that it has to keep.
    private func register(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: Self.profileNames.union(["id"]))
        let id = try body.string("id") ?? "worker-\(String(UInt64.random(in: .min ... .max), radix: 36))"
        let worker = try worker(id, body)
        _ = try await node.workerGoesOn(worker, [])
        return .json(
            .object([
                "id": .string(id), "pollSeconds": .integer(Self.waitDefault.components.seconds),
                "heartbeatSeconds": .integer(TaskDesk.beatInterval.components.seconds),
            ]))
    }

    private func poll(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("wait")
        var worker = try worker(id, try request.object(allowing: Self.profileNames))
        // An answer is whole in memory.
        worker.slots = min(worker.slots, Self.tasksMax)
        let wait = min(try request.duration("wait") ?? Self.waitDefault, Self.waitMax)
        let tasks = try await node.tasks(for: worker, wait: worker.slots > 0 ? wait : .zero)
        return .json(JSONText.object(["tasks": .array(tasks.map(TaskJSON.value))]).bytes)
    }

    private func beat(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: Self.profileNames.union(["assignments"]))
        let worker = try worker(id, body)
        var (beats, gone) = ([(token: TaskToken, progress: [UInt8]?)](), [String]())
        for assignment in body.documents["assignments"]?.elements ?? [] {
            let members = assignment.members
            guard let text = members["token"].flatMap({ try? $0.value.text }) else {
                throw Problem.badRequest("every element of assignments needs a token")
            }
            guard let token = TaskToken(text) else {
                gone.append(text)
                continue
            }
            beats.append((token, members["progress"]?.bytes))
        }
        gone += try await node.workerGoesOn(worker, beats).map(\.text)
        return .json(.object(["cancel": .array(gone.map(JSONValue.string))]))
    }

    private func finish(_ text: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        guard let token = TaskToken(text) else { throw Problem.notFound("'\(text.prefix(100))' is not a task token") }
        let body = try request.object(allowing: ["output", "failure", "released"])
        let named = ["output", "failure", "released"].filter { body.documents[$0] != nil }
        guard named.count == 1 else {
            throw Problem.badRequest(
                "specify exactly one of output, failure and released, not \(named.isEmpty ? "none" : "several")")
        }
        var outcome: TaskOutcome?
        if let output = body.documents["output"] {
            outcome = .done(output.bytes)
        } else if let failure = body.documents["failure"] {
            outcome = .failed(try TaskJSON.failure(failure))
        }
        try await node.finishTask(token, outcome)
        return HTTPResponse(status: 204)
    }

    private func exchange(_ text: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        guard let token = TaskToken(text) else {
            throw Problem.notFound("'\(text.prefix(100))' is not a workflow execution token")
        }
        let body = try request.object(allowing: ["offset", "bytes"])
        let sent = try body.string("bytes").map(Base64Text.decode)
        guard case .integer(let offset)? = body["offset"], sent != .some(nil) else {
            throw Problem.badRequest("specify an offset, and optionally bytes in base64")
        }
        let exchange = BodyExchange(offset: Int(offset), bytes: (sent ?? nil).map { LinkBytes($0) })
        let bytes = try await node.exchangeWithBody(token, exchange)
        return .json(try JSONCoding.encode(["bytes": LinkBytes(bytes)]))
    }

    private func worker(_ id: String, _ body: JSONObject) throws -> TaskWorker {
        let tasks = try body.names("tasks")
        guard let queue = try body.string("queue"), let tasks, !tasks.isEmpty else {
            throw Problem.badRequest("queue or tasks is missing: send {\"queue\": \"media\", \"tasks\": [\"resize\"]}")
        }
        guard Caller.current.mayTake(from: queue) else {
            throw Problem.forbidden("\(Caller.current.name) may not take tasks of the queue '\(queue)'")
        }
        var worker = TaskWorker(id: id, queue: queue, tasks: tasks, slots: try body.amount("slots") ?? 0)
        worker.name = try body.string("name") ?? id
        worker.running = try body.amount("running") ?? 0
        worker.labels = try body.texts("labels") ?? [:]
        worker.resources = try body.amounts("resources") ?? [:]
        return worker
    }
}

extension Caller {
    /// Whoever may do everything may do that as well.
    fileprivate func mayTake(from queue: String) -> Bool { role != .worker || queues.contains(queue) }
}

/// Tasks and workers as JSON.
enum TaskJSON {
    static func value(_ work: TaskWork) -> JSONText {
        var documents = ["input": WorkflowJSON.document(work.input)]
        if let progress = work.progress { documents["progress"] = WorkflowJSON.document(progress) }
        return .object(
            [
                "token": .string(work.token), "task": .string(work.task), "attempt": .integer(Int64(work.attempt)),
                "idempotencyKey": .string(work.idempotencyKey),
                "resources": .object(work.needs.resources.mapValues { .integer(Int64($0)) }),
            ], documents)
    }

    static func value(_ known: TaskBroker.Known) -> JSONValue {
        let worker = known.worker
        let silence = known.silence
        return .object([
            "id": .string(worker.id), "name": .string(worker.name), "queue": .string(worker.queue),
            "tasks": .array(worker.tasks.map(JSONValue.string)), "running": .integer(Int64(worker.running)),
            "free": .integer(Int64(worker.slots)), "labels": .object(worker.labels.mapValues(JSONValue.string)),
            "resources": .object(worker.resources.mapValues { .integer(Int64($0)) }),
            // A question for tasks may wait for a minute.
            "status": .string(silence < .seconds(30) || worker.running == 0 ? "active" : "suspect"),
        ])
    }

    static func failure(_ document: JSONText) throws -> TaskFailure {
        let members = document.members
        func text(_ name: String) throws -> String? {
            switch try members[name]?.value {
            case nil, .null?: return nil
            case .string(let text)?: return text
            case _?: throw Problem.badRequest("\(name) in failure is not a string")
            }
        }
        guard let message = try text("message") else {
            throw Problem.badRequest(
                "failure must be an object with a message, such as {\"message\": \"no such photo\"}")
        }
        let isRetryable = try members["retryable"]?.value != .bool(false)
        return TaskFailure(type: try text("type") ?? "", message: message, isRetryable: isRetryable)
    }
}

extension JSONObject {
    /// A list of strings; nil where the member is missing.
    fileprivate func names(_ name: String) throws(Problem) -> [String]? {
        guard let value = self[name], value != .null else { return nil }
        guard case .array(let elements) = value else { throw .badRequest("\(name) is not a list of strings") }
        var names: [String] = []
        for element in elements {
            guard case .string(let text) = element else {
                throw .badRequest("\(name) contains a value that is not a string")
            }
            names.append(text)
        }
        return names
    }

    fileprivate func amount(_ name: String) throws(Problem) -> Int? {
        switch self[name] {
        case nil, .null?: return nil
        case .integer(let number)? where (0...1_000_000).contains(number): return Int(number)
        case _?: throw .badRequest("\(name) must be a non-negative integer")
        }
    }

    /// An object of whole numbers; nil where the member is missing.
    fileprivate func amounts(_ name: String) throws(Problem) -> [String: Int]? {
        guard let value = self[name], value != .null else { return nil }
        guard case .object(let object) = value else {
            throw .badRequest("\(name) is not an object of numbers, such as {\"gpu\": 1}")
        }
        var amounts: [String: Int] = [:]
        for (key, value) in object {
            guard case .integer(let number) = value, number >= 0 else {
                throw .badRequest("\(key) in \(name) must be a non-negative integer")
            }
            amounts[key] = Int(number)
        }
        return amounts
    }
}
