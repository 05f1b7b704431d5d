import FlotillaIO
import FlotillaRaft
import FlotillaSimulation

@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Workflow workers in a simulation. One that ends comes back under its name.
final class SimulatedBodyWorkers: Sendable {
    private struct Life {
        let end = Promise<Void>()
        var stream: StreamWorker?
        var releases: [Promise<Duration>] = []
        var trials = 1
    }

    /// The worker that the calling body runs on.
    @TaskLocal static var name: String?

    private let lives = Lock<[String: Life]>([:])
    /// While set, no request of any worker arrives.
    let isCutOff = Lock(false)
    /// The share of the requests that go to a node which hangs.
    let hanging = Lock(0.0)
    /// The bytes per second of each request and response; nil for no limit.
    let bandwidth = Lock<Int?>(nil)
    /// Why the fleet has refused a worker.
    let refusal = Lock<String?>(nil)

    func kill(_ name: String) { lives.withLock { $0[name] }?.end.fulfill(()) }
    func release(_ name: String) {
        let life = lives.withLock { $0[name] }
        life?.stream?.close()
        for release in life?.releases ?? [] { release.fulfill(.seconds(10)) }
    }

    subscript(name: String) -> StreamWorker? { lives.withLock { $0[name]?.stream } }

    /// Keeps workers running while `body` does, and kills them then.
    /// - Parameters:
    ///   - isOld: they use the routes of version 0.2.0.
    ///   - loss: the share of the requests, and of the responses, that a stream loses.
    func run(
        _ names: [String], _ workflows: [any RegisterableWorkflow], codec: PayloadCoding = .json,
        queue: String = "default", build: String? = nil, concurrency: Int = 100, isOld: Bool = false,
        loss: Double = 0.02,
        in simulation: SimulatedCluster, _ body: () async throws -> Void
    ) async throws {
        let process = simulation.world.process(of: NodeID(99)) ?? simulation.world.start(NodeID(99))
        var code = try BodyWorker(workflows, codec: codec, loop: process.makeLoop(), logger: .silent)
        code.random = { simulation.world.random(below: .max) }
        let transport = Transport(workers: self, simulation: simulation, loss: loss)
        try await withThrowingTaskGroup(of: Void.self) { [code] group in
            defer { group.cancelAll() }
            for name in names {
                group.addTask {
                    while true {
                        var worker = TaskWorker(id: "\(name)-\(code.random())", queue: queue, tasks: [], slots: 10)
                        (worker.name, worker.labels[TaskWorker.buildLabel]) = (name, build)
                        try await Self.$name.withValue(name) {
                            if isOld { return try await self.poll(code.profile(worker), code, simulation) }
                            await self.live(
                                name, StreamWorker(worker, code: code, concurrency: concurrency, transport: transport))
                        }
                        try await simulation.world.sleep(for: .seconds(1))
                    }
                }
            }
            try await body()
        }
        // The last sweep for slow steps is still scheduled.
        await simulation.advance(by: .seconds(2))
    }

    private func live(_ name: String, _ stream: StreamWorker) async {
        let life = Life(stream: stream)
        lives.withLock { $0[name] = life }
        async let _: Void = {
            do { try await stream.run() } catch is CancellationError {} catch { refusal.withLock { $0 = "\(error)" } }
            life.end.fulfill(())
        }()
        try? await life.end.wait()
    }

    /// A load balancer that picks a node for each request.
    private struct Transport: StreamTransport {
        let workers: SimulatedBodyWorkers
        let simulation: SimulatedCluster
        let loss: Double

        func tryNextNode() {}

        /// - Returns: false if the request times out.
        private func transfer(_ bytes: Int, until end: MonotonicTime) async throws -> Bool {
            guard let rate = workers.bandwidth.withLock({ $0 }) else { return true }
            let (time, left) = (Duration.seconds(bytes) / rate, max(.zero, simulation.world.now.duration(to: end)))
            try await simulation.world.sleep(for: min(time, left))
            return time < left
        }

        func exchange(_ request: StreamBatch) async throws -> StreamBatch? {
            let world = simulation.world
            try await world.sleep(for: world.random(in: .microseconds(100) ... .milliseconds(3)))
            if case let share = workers.hanging.withLock({ $0 }), share > 0, world.chance(share) {
                try await world.sleep(for: .seconds(4))
                return nil
            }
            let end = world.now.advanced(by: .seconds(4))
            guard try await transfer(request.size, until: end) else { return nil }
            let nodes = simulation.runningNodes
            guard !nodes.isEmpty, !world.chance(loss), !workers.isCutOff.withLock({ $0 }) else { return nil }
            let node = try simulation.node(nodes[Int(world.random(below: UInt64(nodes.count)))])
            let answer = Promise<[UInt8]?>()
            // Not a child, because a node that has crashed never answers.
            let task = Task {
                answer.fulfill(
                    try? await node.forWorkers.exchange(stream: StreamBatch(decoding: request.encoded)).encoded)
            }
            defer { task.cancel() }
            async let _: Void = {
                try? await world.sleep(for: .seconds(4))
                answer.fulfill(nil)
            }()
            guard let bytes = try await answer.wait(), !world.chance(loss), try await transfer(bytes.count, until: end)
            else { return nil }
            try await world.sleep(for: world.random(in: .microseconds(100) ... .milliseconds(3)))
            return try StreamBatch(decoding: bytes)
        }
    }

    // MARK: Workers of version 0.2.0

    private func execute(
        _ token: TaskToken, _ code: BodyWorker, _ release: Promise<Duration>, _ simulation: SimulatedCluster
    ) async {
        let link = BodyLink<BodyNews, BodyCall>(on: code.loop)
        await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await link.untilSilent() }
            group.addTask {
                var messages = link.messages.makeAsyncIterator()
                guard case .terms(let terms)? = await messages.next() else { return }
                let execution = try WorkerExecution(terms, code)
                execution.owner.attach { link.send($0) }
                async let _ = execution.report(await execution.run())
                async let _ = execution.release.fulfill(try await release.wait())
                defer { execution.stop(.lost) }
                while let news = await messages.next() { code.loop.execute { try? execution.hear(news) } }
            }
            group.addTask {
                var offset = 0
                while true {
                    let bytes = try await self.exchange(BodyExchange(offset: offset), token, simulation)
                    link.noteContact()
                    try link.receive(bytes, at: offset)
                    offset += bytes.count
                }
            }
            group.addTask {
                var offset = 0
                while true {
                    let bytes = try await link.outgoing(from: offset)
                    if !bytes.isEmpty {
                        _ = try await self.exchange(
                            BodyExchange(offset: offset, bytes: LinkBytes(bytes)), token, simulation)
                    }
                    offset += bytes.count
                }
            }
            _ = await group.nextResult()
            group.cancelAll()
        }
    }

    private func poll(_ worker: TaskWorker, _ code: BodyWorker, _ simulation: SimulatedCluster) async throws {
        let (name, life) = (worker.name, Life())
        lives.withLock { $0[name] = life }
        async let _: Void = withThrowingDiscardingTaskGroup { group in
            while true {
                var asking = worker
                asking.resources = [LentBody.trial: lives.withLock { $0[name]?.trials ?? 0 }]
                let tasks = try await request(simulation) { [asking] in
                    try await $0.forWorkers.tasks(for: asking, wait: .seconds(1))
                }
                for task in tasks {
                    guard let token = TaskToken(task.token) else { continue }
                    let (release, trials) = (Promise<Duration>(), task.needs.resources.count)
                    lives.withLock { lives in
                        lives[name]?.releases.append(release)
                        lives[name]?.trials -= trials
                    }
                    group.addTask {
                        await self.execute(token, code, release, simulation)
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
