import FlotillaAPI
import FlotillaIO
import FlotillaNode
import FlotillaRuns
import FlotillaSimulation
import FlotillaValues
import FlotillaWorkflows

/// The requests of a test: the HTTP API of the first running node, and faults under /host/simulation/.
struct SimulationRequests: RequestTarget {
    private static let prefix = "/host/simulation/"
    /// The latency of every request, so that time also passes for a test that polls.
    private static let latency: Duration = .milliseconds(10)
    /// How long a wait for a result simulates every moment before it looks for a deadline to skip to.
    private static let round: Duration = .seconds(2)
    /// After so much virtual time without a deadline, the run is taken to wait for something that the test never does.
    private static let patience: Duration = .minutes(10)

    /// Set before the first request is served.
    let cluster = Lock<SimulatedCluster?>(nil)
    private let hello: Hello
    private let skipsTime: Bool
    /// An undo step has no limit of attempts. After so many, it is taken to fail forever.
    private let undoAttemptsMax = Lock(100)

    init(_ hello: Hello, skipsTime: Bool) { (self.hello, self.skipsTime) = (hello, skipsTime) }

    private var simulation: SimulatedCluster {
        get throws {
            guard let cluster = cluster.withLock({ $0 }) else { throw CancellationError() }
            return cluster
        }
    }

    var elapsed: Duration { .nanoseconds((try? simulation.world.now.nanoseconds) ?? 0) }
    func random() -> UInt64 { (try? simulation.world.nextSeed()) ?? 0 }
    func sleep(for duration: Duration) async throws { try await simulation.world.sleep(for: duration) }

    private var node: Node {
        get throws {
            guard let number = try simulation.runningNodes.first else { throw NotSent(reason: "all nodes are down") }
            return try simulation.node(number)
        }
    }

    func respond(to request: HostRequest) async throws -> HTTPResponse {
        guard !request.target.hasPrefix(Self.prefix) else {
            return .json(try await perform(String(request.target.dropFirst(Self.prefix.count)), request.body))
        }
        let http = try request.http
        try await sleep(for: Self.latency)
        guard skipsTime, Self.waitsForRun(http) else { return try await node.respond(to: request) }
        return try await result(http)
    }

    // MARK: Skipping time

    /// Whether a request waits for a result, a checkpoint or the answer to an earlier update.
    private static func waitsForRun(_ request: HTTPRequest) -> Bool {
        let path = request.segments
        guard path.count >= 4, path[1] == "workflows", let wait = request.text("wait") else { return false }
        if path.count == 4 { return path[3] == "result" }
        return request.method == "GET" && DurationText.parse(wait, limit: DurationText.ageLimit) != .zero
    }

    private func result(_ request: HTTPRequest) async throws -> HTTPResponse {
        var (request, waited) = (request, Duration.zero)
        request.query = request.query.filter { $0.0 != "wait" } + [("wait", DurationText.text(Self.round))]
        while true {
            let response = await (try node).ownAPI.respond(to: request)
            guard response.status == 202 else { return response }
            waited = try await skipToNextDeadline() ? .zero : waited + Self.round
            guard waited >= Self.patience else { continue }
            let waits = try await node.describe(request.segments[2]).waits.map(\.description)
            throw WorkflowError(
                .timedOut,
                "workflow '\(request.segments[2])' has made no progress in \(DurationText.text(Self.patience)) of "
                    + "virtual time" + (waits.isEmpty ? "" : ": " + waits.joined(separator: "; ")))
        }
    }

    /// - Returns: whether any run has a deadline.
    private func skipToNextDeadline() async throws -> Bool {
        let (api, simulation) = (try node.ownAPI, try simulation)
        func get(_ target: String) async throws -> JSONValue? {
            try? JSONValue(parsing: await api.respond(to: try HostRequest("GET", target).http).body)
        }
        guard let page = try await get("/v1/workflows?status=running&internal=0&limit=1000") else { return false }
        var deadlines: [JSONValue?] = []
        for id in page["workflows"]?.elements.compactMap({ $0["id"]?.text }) ?? [] {
            let run = try await get("/v1/workflows/" + PercentEncoding.encode(id))
            var waits = run?["waits"]?.elements ?? []
            if waits.contains(where: { $0["attempts"] != nil }), await hasStuckUndo(id) {
                waits.removeAll { $0["attempts"] != nil }
            }
            deadlines += [run?["timeoutAt"]] + waits.map { $0["until"] }
            // The reason of a delayed run ends with the time.
            deadlines.append(run?["queue"]?["reason"]?.text?.split(separator: " ").last.map { .string(String($0)) })
        }
        guard let first = deadlines.compactMap({ $0?.text.flatMap(WallTime.init(rfc3339:)) }).min(),
            let now = simulation.wallNow
        else { return false }
        let gap = Duration.nanoseconds(first.nanoseconds) - .nanoseconds(now.nanoseconds)
        // A running step may be about to cancel that deadline.
        if gap > Self.round, !hello.link.activity.isWorking { try await skip(gap) }
        return true
    }

    private func hasStuckUndo(_ id: String) async -> Bool {
        let (waits, limit) = ((try? await node.describe(id).waits) ?? [], undoAttemptsMax.withLock { $0 })
        return waits.contains { $0.isUndo == true && ($0.attempts ?? 0) >= limit }
    }

    private func skip(_ duration: Duration) async throws {
        let end = Duration.nanoseconds(try simulation.wallNow?.nanoseconds ?? 0) + duration
        guard end < .days(365 * 230) else { throw FrameOptions.invalid("the simulated clock ends in the year 2199") }
        await (try simulation).skip(duration)
    }

    // MARK: Faults

    private func perform(_ action: String, _ body: [UInt8]) async throws -> JSONValue {
        let simulation = try simulation
        let options = try FrameOptions(
            body,
            allowing: [
                "duration", "node", "powerLoss", "workflows", "side", "other", "step", "workflowId", "times",
                "afterEffect", "error",
            ])
        switch action {
        case "skip": try await skip(try options.required("duration", options.duration))
        case "advance": try await sleep(for: try options.required("duration", options.duration))
        case "crash":
            simulation.crash(try number(options, isRunning: true), dropUnsynced: try options.flag("powerLoss") ?? false)
        case "stop": await simulation.stop(try number(options, isRunning: true))
        case "restart": simulation.restart(try number(options, isRunning: false), workflows: try workflows(options))
        case "addNode":
            let added = simulation.addNode(
                workflows: try workflows(options) ?? hello.workflows, services: hello.services)
            return ["node": .integer(Int64(added))]
        case "partition": try partition(options)
        case "heal": simulation.heal()
        case "failStep":
            let name = try options.required("step", options.text)
            let error = options["error"] ?? ["type": "InjectedFailure", "message": .string("step '\(name)' fails")]
            let times = try options.whole("times", in: 1...Int.max) ?? 1
            undoAttemptsMax.withLock { $0 += min(times, Int.max - $0) }
            simulation.failStep(
                name, of: try options.text("workflowId"), times: times,
                afterItsEffect: try options.flag("afterEffect") ?? false,
                throwing: ErrorJSON.error(error.canonicalBytes))
        case "state":
            return [
                "nodes": .array(simulation.nodes.map { .integer(Int64($0)) }),
                "running": .array(simulation.runningNodes.map { .integer(Int64($0)) }),
                "now": simulation.wallNow.map { .time($0.nanoseconds) } ?? .null, "log": .string(simulation.eventLog),
            ]
        default: throw FrameOptions.invalid("a simulation has no action '\(action.cut(100))'")
        }
        return [:]
    }

    private func number(_ options: FrameOptions, isRunning: Bool) throws -> Int {
        let simulation = try simulation
        let number = try options.required("node") { try options.whole($0, in: 1...simulation.nodes.count) }
        guard simulation.runningNodes.contains(number) == isRunning else {
            throw WorkflowError(.wrongState, "node \(number) is \(isRunning ? "down" : "running")")
        }
        return number
    }

    /// Some of the host's workflows, which is how a test simulates a deployment.
    private func workflows(_ options: FrameOptions) throws -> [WorkflowDefinition]? {
        try options.list("workflows")?.map { value in
            let wanted = try FrameOptions(value, allowing: ["name", "version"])
            let type = WorkflowType(
                try wanted.required("name", wanted.text), version: try wanted.required("version", wanted.version))
            guard let workflow = hello.workflows.first(where: { $0.type == type }) else {
                throw WorkflowError(.unknownWorkflow, "\(type) was not given to the simulation")
            }
            return workflow
        }
    }

    private func partition(_ options: FrameOptions) throws {
        let side: [Int] = try options.required("side") { try options.decoded($0, "a list of nodes") }
        let other: [Int] = try options.required("other") { try options.decoded($0, "a list of nodes") }
        guard Set(side + other).isSubset(of: try simulation.nodes), Set(side).isDisjoint(with: other) else {
            throw FrameOptions.invalid("a partition needs two separate lists of nodes, got \(side) and \(other)")
        }
        try simulation.partition(side, from: other)
    }
}
