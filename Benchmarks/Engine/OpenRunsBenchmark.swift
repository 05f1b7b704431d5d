import FlotillaClients
import FlotillaIO
import FlotillaValues

/// `flotilla-bench open-runs`: what a fleet with very many sleeping runs feels of filling, searching, failing and waking.
enum OpenRunsBenchmark {
    static let command = CommandDescription(
        "flotilla-bench open-runs",
        summary:
            "Fills three nodes with sleeping runs, then measures lists, a failover, a restart of all nodes and the "
            + "backlog when all runs are due.",
        options: [
            .value("workflows", "N", "how many runs sleep (default: 100000)"),
            .value("runs", "N", "how often, each time with a new cluster (default: 1)"),
            reportOption,
        ] + HarnessOptions.all)

    static func run(_ options: ParsedOptions) async throws {
        let count = try options.number("workflows", in: 100...10_000_000) ?? 100_000
        let runs = try options.number("runs", in: 1...100) ?? 1
        try await withReport(
            "open-runs", options, parameters: ["workflows": "\(count)"],
            conditions: ["3 node processes with default settings, fsync on a majority; 96 callers start the runs"]
        ) { recorder in
            for number in 1...runs {
                try await withCluster("open-runs", options: options) { cluster, _ in
                    let load = EngineLoad(cluster: cluster, recorder: recorder, name: "run \(number) of \(runs)")
                    try await OpenRuns(load: load, count: count).measure()
                }
            }
        }
    }
}

private struct OpenRuns {
    let load: EngineLoad
    let count: Int
    /// When all runs are due. It leaves time for a fill at 1,200 starts a second and for the other measurements.
    private let due: ContinuousClock.Instant

    private var cluster: Cluster { load.cluster }
    private var recorder: Recorder { load.recorder }

    init(load: EngineLoad, count: Int) {
        (self.load, self.count) = (load, count)
        due = .now + .seconds(60 + count / 1_200)
    }

    func measure() async throws {
        try await fill()
        recorder.progress.update("\(load.name): the runs leave memory")
        try await Task.sleep(for: .seconds(15))
        recorder.add(try await load.residentPerNode(), "resident MiB per node")
        try await list("attribute=customer%3Dc\(count / 10 - 1)", "list by attribute, ms")
        try await list("idPrefix=r\(count / 10 - 1)-", "list by ID prefix, ms")
        try await failOver()
        try await restartAll()
        try await drainBacklog()
    }

    private func fill() async throws {
        let slowest = Lock(Duration.zero)
        let begin = ContinuousClock.now
        var addresses: [String] = []
        for node in cluster.nodes { addresses.append(await cluster.clientAddress(node)) }
        try await withThrowingDiscardingTaskGroup { nodes in
            for (first, address) in addresses.enumerated() {
                nodes.addTask {
                    try await withFlotillaClient([address]) { client in
                        try await EngineLoad.each(stride(from: first, to: count, by: 3), at: 32) { number in
                            if number % 1_000 == 0 { recorder.progress.update("\(load.name): \(number) of \(count)") }
                            let begin = ContinuousClock.now
                            _ = try await client.start(
                                type: EngineLoad.type, id: "r\(number / 10)-\(number % 10)",
                                input: EngineLoad.input(naps: 1, milliseconds: max(0, Int((due - begin).milliseconds))),
                                attributes: ["customer": "c\(number / 10)"])
                            slowest.withLock { $0 = max($0, .now - begin) }
                        }
                    }
                }
            }
        }
        recorder.add(
            Double(count) / (ContinuousClock.now - begin).milliseconds * 1_000, "starts/s", isBetterHigher: true)
        recorder.add(slowest.withLock { $0 }.milliseconds, "slowest start, ms")
    }

    private func list(_ query: String, _ figure: String) async throws {
        var times: [Double] = []
        for _ in 0..<11 {
            let begin = ContinuousClock.now
            let page = try await cluster.api(2).get("/v1/workflows?\(query)").decode(WorkflowPage.self)
            times.append((ContinuousClock.now - begin).milliseconds)
            guard page.workflows.count == 10 else {
                throw BenchError("\(query) lists \(page.workflows.count) of 10 runs")
            }
        }
        recorder.add(Statistics.median(times) ?? 0, figure)
    }

    private func failOver() async throws {
        recorder.progress.update("\(load.name): node 1 is killed")
        await cluster.kill(1)
        let end = ContinuousClock.now + .seconds(10)
        let times = try await probe("failover") { ContinuousClock.now < end }
        recorder.add(times.max() ?? 0, "slowest new workflow after a kill, ms")
    }

    private func restartAll() async throws {
        recorder.progress.update("\(load.name): all nodes restart")
        for node in cluster.nodes { await cluster.kill(node) }
        let begin = ContinuousClock.now
        for node in cluster.nodes { try await cluster.spawn(node) }
        for node in cluster.nodes { try await cluster.waitUntilReady(node, limit: .seconds(600)) }
        _ = try await probe("restart") { false }
        recorder.add((ContinuousClock.now - begin).milliseconds / 1_000, "restart of all until a workflow completes, s")
    }

    private func drainBacklog() async throws {
        guard ContinuousClock.now < due else {
            throw BenchError("the runs were due before the other measurements had ended; name fewer --workflows")
        }
        while ContinuousClock.now < due {
            recorder.progress.update("\(load.name): all runs are due in \((due - .now).short)")
            try await Task.sleep(until: min(due, .now + .seconds(1)))
        }
        struct Count: Decodable { var count: Int }
        let times = try await probe("backlog") {
            let path = "/v1/workflow-count?status=running&type=\(EngineLoad.type)"
            let left = try await cluster.api(2).get(path).decode(Count.self).count
            recorder.progress.update("\(load.name): \(left) runs are due")
            return left > 0
        }
        recorder.add(
            Double(count) / (ContinuousClock.now - due).milliseconds * 1_000, "due runs completed/s",
            isBetterHigher: true)
        recorder.add(Statistics.median(times) ?? 0, "new workflow during the backlog, p50 ms")
        recorder.add(times.max() ?? 0, "slowest new workflow during the backlog, ms")
    }

    /// Runs one-step workflows through node 2, at least one.
    /// - Returns: the milliseconds from each one's start to its result.
    private func probe(_ prefix: String, while goesOn: () async throws -> Bool) async throws -> [Double] {
        let api = await cluster.api(2)
        var times: [Double] = []
        repeat {
            let (id, begin) = ("\(prefix)-\(times.count)", ContinuousClock.now)
            while true {
                // A start may time out during an election. Repeating it starts nothing twice.
                let status = try? await api.start(type: "benchmark_steps", id: id, input: #"{"steps":1}"#).status
                if status == 200 || status == 201,
                    (try? await api.result(of: id, wait: .seconds(10), as: JSONValue.self)) != nil
                {
                    break
                }
                guard ContinuousClock.now - begin < .seconds(120) else { throw BenchError("\(id) does not complete") }
                try await Task.sleep(for: .milliseconds(20))
            }
            times.append((ContinuousClock.now - begin).milliseconds)
            try await Task.sleep(for: .milliseconds(100))
        } while try await goesOn()
        return times
    }
}
