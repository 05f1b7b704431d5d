import FlotillaIO
import FlotillaSimulation

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRaft
@testable import FlotillaValues

/// Receivers of jobs, which answer what the test says and remember what came. They outlive the nodes.
final class FakeReceivers: HTTPSender {
    struct Arrival: Sendable {
        var request: OutgoingRequest
        var time: MonotonicTime

        func header(_ name: String) -> String? {
            request.headers.first { $0.name.lowercased() == name.lowercased() }?.value
        }
    }

    typealias Answer = @Sendable (_ request: OutgoingRequest, _ count: Int) -> Result<OutgoingAnswer, OutgoingError>

    private struct State {
        var arrivals: [Arrival] = []
        var running = 0
        var runningMax = 0
        var counts: [String: Int] = [:]
        var answer: Answer
    }

    private let state: Lock<State>
    private let loop: any Loop
    private let takes: Duration

    /// - Parameters:
    ///   - loop: whose time it is.
    ///   - takes: how long each request takes.
    ///   - answer: is told how often its URL was asked before.
    init(on loop: any Loop, takes: Duration = .milliseconds(20), answer: @escaping Answer = { _, _ in .status(200) }) {
        self.loop = loop
        self.takes = takes
        state = Lock(State(answer: answer))
    }

    func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer {
        let result = state.withLock { state in
            state.arrivals.append(Arrival(request: request, time: loop.now))
            state.running += 1
            state.runningMax = max(state.runningMax, state.running)
            defer { state.counts[request.url, default: 0] += 1 }
            return state.answer(request, state.counts[request.url, default: 0])
        }
        defer { state.withLock { $0.running -= 1 } }
        do {
            try await loop.sleep(for: takes)
        } catch {
            throw OutgoingError(.failed, "the task was cancelled", mayHaveArrived: true)
        }
        return try result.get()
    }

    func answer(_ answer: @escaping Answer) { state.withLock { $0.answer = answer } }

    var arrivals: [Arrival] { state.withLock { $0.arrivals } }
    var running: Int { state.withLock { $0.running } }
    /// How many requests were under way at the same time.
    var runningMax: Int { state.withLock { $0.runningMax } }

    func arrivals(at url: String) -> [Arrival] { arrivals.filter { $0.request.url == url } }
}

extension Result where Success == OutgoingAnswer, Failure == OutgoingError {
    static func status(_ status: Int, _ body: String = "", headers: [(name: String, value: String)] = []) -> Self {
        .success(OutgoingAnswer(status: status, headers: headers, body: Array(body.utf8)))
    }

    static func error(_ code: OutgoingError.Code) -> Self {
        .failure(OutgoingError(code, "no answer", mayHaveArrived: false))
    }
}

extension JobUpdate {
    static func with(_ change: (inout JobUpdate) -> Void) -> JobUpdate {
        var update = JobUpdate()
        change(&update)
        return update
    }
}

extension Job {
    init(_ url: String, _ time: Time) {
        self.init(url)
        self.time = time
    }
}

/// The code of the error that `body` throws; nil if it succeeds.
func errorCode<Result>(_ body: () async throws -> Result) async throws -> WorkflowError.Code? {
    do {
        _ = try await body()
        return nil
    } catch let error as WorkflowError {
        return error.code
    }
}

extension SimulatedCluster {
    /// Waits until a job has ended, or stands so.
    func until(_ id: String, is status: JobStatus, within: Duration = .seconds(60)) async throws -> JobDescription {
        try await wait(until: "job \(id) is \(status)", within: within) {
            guard let number = runningNodes.first else { return false }
            return try await node(number).jobs.describe(id).status == status
        }
        return try await node(runningNodes[0]).jobs.describe(id)
    }

    /// By the clock of the first node.
    func time(in duration: Duration) async throws -> WallTime {
        let now = try await node(1).running().environment.loop.wallNow
        return WallTime(nanoseconds: now.nanoseconds + duration.clampedNanoseconds)
    }
}

/// Runs a scenario on nodes whose jobs go to fake receivers.
func withReceivers(
    seed: UInt64 = 1, nodes: Int = 3, takes: Duration = .milliseconds(20),
    limits: SimulationLimits = SimulationLimits(), configure: (@Sendable (inout NodeConfiguration) -> Void)? = nil,
    _ body: @escaping @Sendable (SimulatedCluster, FakeReceivers) async throws -> Void
) async throws {
    try await withSimulation(seed: seed, nodes: 0, workflows: [], limits: limits, configure: configure) { simulation in
        // Their time is that of a process which never ends.
        let receivers = FakeReceivers(on: simulation.world.start(NodeID(99)).loop, takes: takes)
        simulation.sender = receivers
        for _ in 0..<nodes { simulation.addNode(workflows: []) }
        try await simulation.untilFormed()
        try await body(simulation, receivers)
    }
}
