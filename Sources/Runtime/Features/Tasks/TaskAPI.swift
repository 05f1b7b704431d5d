import FlotillaAPI
package import FlotillaFeatures
package import FlotillaFleet
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

extension Feature {
    /// Tasks that workers do for runs: processes without a replica, in any language.
    package static let tasks = Feature(
        routes: TaskRoutes.all, commands: WorkerCommands.all, start: { NodeTasks($0.router, logger: $0.logger) })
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
    func exchange(stream request: StreamBatch) async throws -> StreamBatch
    func taskQueues() async -> TaskQueues
    func activity(ofGraph id: String) async throws -> GraphActivity
    /// Whether all nodes know the timeouts and partial results of graphs.
    var runsAllGraphs: Bool { get }
    func abandonPolls(of worker: TaskWorker)
    func watch(
        _ worker: String, of queue: String, wait: Duration, window: Duration,
        _ interruption: Promise<HTTPOrigin.Interruption?>
    ) async throws
    /// - Parameter limits: without any, the queue has none from now on.
    func limitQueue(_ queue: String, _ limits: QueueLimits) async throws
}

extension Call {
    var tasks: any TaskOperations { get async throws { try await node.feature((any TaskOperations).self) } }
}

/// What workers ask over HTTP. Each call may be sent again.
enum TaskRoutes {

    /// How long a question for tasks waits if it does not say.
    private static let waitDefault: Duration = .seconds(20)
    /// How many tasks an answer has at most.
    private static let tasksMax = 100
    /// What a worker says of itself.
    private static let profile: [String: Schema] = [
        "name?": .text, "queue": .text, "tasks": .list(.text), "slots?": .whole, "running?": .whole,
        "labels?": .map(.text), "resources?": .map(.whole),
    ]

    static let all: [Route] = [
        Route(
            "GET /v1/workers", .reader, "listWorkers", "Lists workers and the backlog of each queue.",
            returns: [
                "workers": .list([
                    "id": .text, "name": .text, "queue": .text, "tasks": .list(.text), "running": .whole,
                    "free": .whole,
                    "build": .orNull(.text), "labels": .map(.text), "resources": .map(.whole),
                    "status": .choice(["active", "suspect"]),
                ]), "queues": .list(["name": .text, "waiting": .whole, "concurrency?": .whole, "rate?": .number]),
                "unreachableNodes?": .list(.whole),
            ], handler: list),
        Route(
            "PUT /v1/queues/{name}", .operator, "limitQueue", "Sets a queue's concurrency limit and rate limit.",
            body: ["concurrency?": .whole, "rate?": .number], traits: .needsBody, handler: limit),
        Route(
            "POST /v1/workers", .worker, "registerWorker",
            "Registers a worker. Returns its ID and its polling and heartbeat intervals.",
            body: profile + ["id?": .text],
            returns: ["id": .text, "pollSeconds": .whole, "heartbeatSeconds": .whole], handler: register),
        Route(
            "POST /v1/workers/{id}/poll", .worker, "pollTasks",
            "Polls for tasks. Returns immediately if any are available.",
            query: ["wait?": .duration], body: profile,
            returns: [
                "tasks": .list([
                    "token": .text, "task": .text, "attempt": .whole, "idempotencyKey": .text,
                    "resources": .map(.whole), "input": .any, "progress?": .any,
                ])
            ], handler: poll),
        Route(
            "POST /v1/workers/{id}/heartbeat", .worker, "heartbeatWorker",
            "Records heartbeats for tasks. 'cancel' lists the tasks that are no longer needed.",
            body: profile + ["assignments?": .list(["token": .text, "progress?": .any])],
            returns: ["cancel": .list(.text)], handler: beat),
        Route(
            "POST /v1/workers/{id}/watch", .worker, "watchWorker",
            "Waits. If the connection closes and the worker does not call again at once, its tasks are reassigned.",
            query: ["wait?": .duration, "window?": .duration], body: ["queue": .text], handler: watch),
        Route(
            "POST /v1/workers/{id}/stream", .worker, "exchangeStream",
            "Exchanges binary messages between a workflow worker and the nodes. Only Flotilla's library sends them.",
            traits: .parsesBody, answers: [200: .text([StreamBatch.mediaType])], handler: stream),
        Route(
            "POST /v1/tasks/{token}", .itsOwnToken, "finishTask", "Reports a task's result, or releases the task.",
            body: [
                "output?": .any, "failure?": ["message": .text, "type?": .text, "retryable?": .flag],
                "released?": .flag,
            ],
            traits: .needsBody, handler: finish),
        Route(
            "POST /v1/bodies/{token}", .itsOwnToken, "exchangeWithBody",
            "Exchanges messages between a workflow worker of version 0.2.0 or earlier and the run's owner.",
            body: ["offset": .whole, "bytes?": .text], returns: ["bytes": .text], handler: exchange),
    ]

    private static func list(_ call: Call) async throws -> HTTPResponse {
        let known = try await call.tasks.taskQueues()
        var answer: [String: JSONValue] = [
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
        ]
        if !known.unreachableNodes.isEmpty {
            answer["unreachableNodes"] = .array(known.unreachableNodes.map { .integer(Int64(clamping: $0.rawValue)) })
        }
        return .json(.object(answer))
    }

    private static func limit(_ call: Call) async throws -> HTTPResponse {
        let queue = call[0]
        let body = call.body
        var limits = QueueLimits(concurrency: try body.amount("concurrency"))
        switch body["rate"] {
        case nil: break
        case .integer(let number)?: limits.rate = Double(number)
        case .number(let number)?: limits.rate = number
        case _?: throw Problem.badRequest("rate must be a number of tasks per second, such as 0.5")
        }
        try await call.tasks.limitQueue(queue, limits)
        return .done
    }

    /// Checks what the worker says of itself, and tells it the times that it has to keep.
    private static func register(_ call: Call) async throws -> HTTPResponse {
        let body = call.body
        let id = try body.string("id") ?? "worker-\(String(UInt64.random(in: .min ... .max), radix: 36))"
        let worker = try worker(id, body)
        _ = try await call.tasks.workerGoesOn(worker, [])
        return .json(
            .object([
                "id": .string(id), "pollSeconds": .integer(waitDefault.components.seconds),
                "heartbeatSeconds": .integer(OwnerTasks.beatInterval.components.seconds),
            ]))
    }

    private static func poll(_ call: Call) async throws -> HTTPResponse {
        let id = call[0]
        var worker = try worker(id, call.body)
        if let text = call.request.header(PollNumbers.header.lowercased()) {
            worker.polls = PollNumbers(text)
            guard worker.polls != nil else {
                throw Problem.badRequest(
                    "\(PollNumbers.header) needs this poll's number and the lower one of the last answered poll")
            }
        }
        // An answer is whole in memory.
        worker.slots = min(worker.slots, tasksMax)
        let wait = try call.wait(default: waitDefault)
        let (node, hasLeft) = (try await call.tasks, Lock(false))
        call.request.origin?.onInterruption { [worker] reason in
            hasLeft.withLock { $0 = reason == .clientLeft }
            node.abandonPolls(of: worker)
        }
        var tasks = try await node.tasks(for: worker, wait: worker.slots > 0 ? wait : .zero)
        if hasLeft.withLock({ $0 }) {
            for token in tasks.compactMap({ TaskToken($0.token) }) { try? await node.finishTask(token, nil) }
            tasks = []
        }
        return .json(JSONText.object(["tasks": .array(tasks.map(TaskJSON.value))]).bytes)
    }

    private static func watch(_ call: Call) async throws -> HTTPResponse {
        guard let queue = try call.body.string("queue") else { throw Problem.badRequest("queue is missing") }
        try Caller.current.checkMayTake(from: queue)
        let wait = try call.wait(default: WorkerWatches.waitDefault)
        let window = min(try call.request.duration("window") ?? .zero, OwnerTasks.silenceMax)
        let interruption = Promise<HTTPOrigin.Interruption?>()
        call.request.origin?.onInterruption { interruption.fulfill($0) }
        try await call.tasks.watch(call[0], of: queue, wait: wait, window: window, interruption)
        return .done
    }

    private static func stream(_ call: Call) async throws -> HTTPResponse {
        guard var request = try? StreamBatch(decoding: call.request.body),
            [call[0], request.key.queue].allSatisfy({ (1...TaskOffer.nameBytesMax).contains($0.utf8.count) })
        else { throw Problem.badRequest("the body is not part of a workflow worker's stream") }
        request.key.worker = call[0]
        try Caller.current.checkMayTake(from: request.key.queue)
        let response = try await call.tasks.exchange(stream: request)
        return HTTPResponse(status: 200, headers: [("Content-Type", StreamBatch.mediaType)], body: response.encoded)
    }

    private static func beat(_ call: Call) async throws -> HTTPResponse {
        let id = call[0]
        let body = call.body
        let worker = try worker(id, body)
        var (beats, gone) = ([(token: TaskToken, progress: [UInt8]?)](), [String]())
        let assignments = body.documents["assignments"] ?? .array([])
        guard assignments.bytes.first == UInt8(ascii: "[") else {
            throw Problem.badRequest("assignments is not a list")
        }
        for assignment in assignments.elements {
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
        gone += try await call.tasks.workerGoesOn(worker, beats).map(\.text)
        return .json(.object(["cancel": .array(gone.map(JSONValue.string))]))
    }

    private static func finish(_ call: Call) async throws -> HTTPResponse {
        let text = call[0]
        guard let token = TaskToken(text) else { throw Problem.notFound("'\(text.prefix(100))' is not a task token") }
        let body = call.body
        let named = body.given(of: "output", "failure", "released")
        guard named.count == 1 else {
            throw Problem.badRequest(
                "specify exactly one of output, failure and released, not \(named.isEmpty ? "none" : "several")")
        }
        var outcome: TaskOutcome?
        if named == ["output"] {
            outcome = .done(body.document("output").bytes)
        } else if let failure = body.documents["failure"] {
            outcome = .failed(try TaskJSON.failure(failure))
        } else if body["released"] != .bool(true) {
            throw Problem.badRequest("released must be true; to finish the task, send output or failure")
        }
        try await call.tasks.finishTask(token, outcome)
        return .done
    }

    private static func exchange(_ call: Call) async throws -> HTTPResponse {
        let text = call[0]
        guard let token = TaskToken(text) else {
            throw Problem.notFound("'\(text.prefix(100))' is not a workflow execution token")
        }
        let body = call.body
        let sent = try body.string("bytes").map(Base64Text.decode)
        guard case .integer(let offset)? = body["offset"], sent != .some(nil) else {
            throw Problem.badRequest("specify an offset, and optionally bytes in base64")
        }
        let exchange = BodyExchange(offset: Int(offset), bytes: (sent ?? nil).map { LinkBytes($0) })
        let bytes = try await call.tasks.exchangeWithBody(token, exchange)
        return .json(try JSONCoding.encode(["bytes": LinkBytes(bytes)]))
    }

    private static func worker(_ id: String, _ body: JSONObject) throws -> TaskWorker {
        let tasks = try body.list("tasks")
        guard let queue = try body.string("queue"), let tasks, !tasks.isEmpty else {
            throw Problem.badRequest("queue or tasks is missing: send {\"queue\": \"media\", \"tasks\": [\"resize\"]}")
        }
        try Caller.current.checkMayTake(from: queue)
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
    fileprivate func checkMayTake(from queue: String) throws(Problem) {
        guard role != .worker || queues.contains(queue) else {
            throw .forbidden("\(name) may not take tasks of the queue '\(queue)'")
        }
    }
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

    static func value(_ known: KeeperQueues.Known) -> JSONValue {
        let worker = known.worker
        let silence = known.silence
        return .object([
            "id": .string(worker.id), "name": .string(worker.name), "queue": .string(worker.queue),
            "tasks": .array(worker.tasks.map(JSONValue.string)), "running": .integer(Int64(worker.running)),
            "free": .integer(Int64(worker.slots)), "labels": .object(worker.labels.mapValues(JSONValue.string)),
            "resources": .object(worker.resources.mapValues { .integer(Int64($0)) }),
            "build": worker.build.map(JSONValue.string) ?? .null,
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
        guard [nil, .null, .bool(true), .bool(false)].contains(members["retryable"]) else {
            throw Problem.badRequest("retryable in failure must be true or false")
        }
        let isRetryable = members["retryable"] != .bool(false)
        return TaskFailure(type: try text("type") ?? "", message: message, isRetryable: isRetryable)
    }
}

extension JSONObject {

    fileprivate func amount(_ name: String) throws(Problem) -> Int? {
        switch self[name] {
        case nil: return nil
        case .integer(let number)? where (0...1_000_000).contains(number): return Int(number)
        case _?: throw .badRequest("\(name) must be a non-negative integer")
        }
    }

    /// An object of whole numbers; nil where the member is missing.
    fileprivate func amounts(_ name: String) throws(Problem) -> [String: Int]? {
        guard let value = self[name] else { return nil }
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
