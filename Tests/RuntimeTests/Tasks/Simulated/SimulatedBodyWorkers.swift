import FlotillaIO
import FlotillaRaft
import FlotillaSimulation

@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Workers of the queue "default" that run bodies in a simulation; one that ends comes back under its name.
final class SimulatedBodyWorkers: Sendable {
    private struct Life {
        let end = Promise<Void>()
        var releases: [Promise<Void>] = []
        var trials = 1
    }

    /// The worker that the calling body runs on.
    @TaskLocal static var name: String?

    private let lives = Lock<[String: Life]>([:])
    /// While set, no request of any worker arrives.
    let isCutOff = Lock(false)

    func kill(_ name: String) { lives.withLock { $0[name] }?.end.fulfill(()) }
    func release(_ name: String) { for body in lives.withLock({ $0[name]?.releases ?? [] }) { body.fulfill(()) } }

    /// Keeps workers running while `body` does.
    func run(
        _ names: [String], _ workflows: [any RegisterableWorkflow], codec: PayloadCoding = .json,
        in simulation: SimulatedCluster, _ body: () async throws -> Void
    ) async throws {
        let process = simulation.world.process(of: NodeID(99)) ?? simulation.world.start(NodeID(99))
        var worker = try BodyWorker(workflows, codec: codec, loop: process.makeLoop(), logger: .silent)
        worker.random = { simulation.world.random(below: .max) }
        try await withThrowingTaskGroup(of: Void.self) { [worker] group in
            defer { group.cancelAll() }
            for name in names {
                group.addTask {
                    while true {
                        try await Self.$name.withValue(name) { try await self.live(name, worker, simulation) }
                        try await simulation.world.sleep(for: .seconds(1))
                    }
                }
            }
            try await body()
        }
    }

    private func live(_ name: String, _ worker: BodyWorker, _ simulation: SimulatedCluster) async throws {
        let life = Life()
        lives.withLock { $0[name] = life }
        async let _: Void = withThrowingDiscardingTaskGroup { group in
            let id = "\(name)-\(simulation.world.random(below: .max))"
            while true {
                var asking = TaskWorker(id: id, queue: "default", tasks: worker.tasks, slots: 10)
                asking.labels = Dictionary(
                    uniqueKeysWithValues: [LentBody.semanticsLabel, LentBody.fingerprintsLabel].map {
                        ($0.name, $0.value)
                    })
                (asking.name, asking.resources) = (name, [LentBody.trial: lives.withLock { $0[name]?.trials ?? 0 }])
                let tasks = try await request(simulation) { [asking] in
                    try await $0.forWorkers.tasks(for: asking, wait: .seconds(1))
                }
                for task in tasks {
                    guard let token = TaskToken(task.token) else { continue }
                    let (release, trials) = (Promise<Void>(), task.needs.resources.count)
                    lives.withLock { lives in
                        lives[name]?.releases.append(release)
                        lives[name]?.trials -= trials
                    }
                    group.addTask {
                        await worker.run(until: release) { try await self.exchange($0, token, simulation) }
                        self.lives.withLock { $0[name]?.trials += trials }
                    }
                }
            }
        }
        try await life.end.wait()
    }

    /// One answer in five is lost, so that its request arrives twice.
    private func exchange(_ sent: BodyExchange, _ token: TaskToken, _ simulation: SimulatedCluster) async throws
        -> [UInt8]
    {
        if simulation.world.chance(0.2) {
            _ = try await request(simulation) { try await $0.forWorkers.exchangeWithBody(token, sent) }
        }
        return try await request(simulation) { try await $0.forWorkers.exchangeWithBody(token, sent) }
    }

    /// As an HTTP client would: nodes that crash say nothing.
    private func request<Answer: Sendable>(
        _ simulation: SimulatedCluster, _ question: @escaping @Sendable (Node) async throws -> Answer
    ) async throws -> Answer {
        while true {
            try await simulation.world.sleep(for: .milliseconds(1))
            let answer = try await withThrowingTaskGroup(of: Answer?.self) { group in
                if !isCutOff.withLock({ $0 }) { group.addTask { try await simulation.ask(question) } }
                group.addTask {
                    try await simulation.world.sleep(for: .seconds(3))
                    return nil
                }
                defer { group.cancelAll() }
                return try await group.next() ?? nil
            }
            if let answer { return answer }
        }
    }
}
