import FlotillaIO

/// `flotilla-bench tenth-node`: what the change from one cluster to two tiers costs a fleet with the default policy.
enum TenthNodeBenchmark {
    static let command = CommandDescription(
        "flotilla-bench tenth-node",
        summary:
            "Fills nine nodes with sleeping runs, adds a tenth, and measures the start rate and the spread of the load.",
        options: [
            .value("runs", "N", "sleeping runs before the tenth node joins (default: 20000)"),
            .value("seconds", "N", "from the join to the last measurement (default: 120)"), reportOption,
        ] + HarnessOptions.all)

    private static let callers = 36

    private struct Status: Decodable {
        struct Fleet: Decodable {
            struct Node: Decodable { var load: Double }
            struct Cluster: Decodable { var slots: Int }
            var nodes: [Node]
            var clusters: [Cluster]
        }
        var fleet: Fleet
    }

    static func run(_ options: ParsedOptions) async throws {
        let runs = try options.number("runs", in: 100...10_000_000) ?? 20_000
        let seconds = try options.number("seconds", in: 1...3_600) ?? 120
        try await withReport(
            "tenth-node", options, parameters: ["runs": "\(runs)", "seconds": "\(seconds)"],
            conditions: [
                "node processes with the default policy; \(callers) callers start runs with IDs of their own over HTTP, on "
                    + "the first nine nodes; each run records one step and then sleeps; a failed start ends the benchmark"
            ]
        ) { recorder in
            try await withCluster("tenth-node", options: options, nodeCount: 9, spareCount: 1) { cluster, _ in
                let nodes = await cluster.running()
                func measure(_ phase: String) async throws -> Double {
                    recorder.progress.update(phase)
                    let (rate, slowest) = try await start(runs, named: phase, on: nodes)
                    recorder.add(rate, "starts/s", phase, isBetterHigher: true)
                    recorder.add(slowest, "slowest start, ms", phase)
                    return rate
                }
                let before = try await measure("nine nodes")
                let end = ContinuousClock.now + .seconds(seconds)
                try await cluster.spawn(10)
                try await cluster.waitUntilReady(10)
                let during = try await measure("during the change")
                recorder.progress.update("waiting for the fleet to settle")
                try await Task.sleep(until: end)
                try await recordSpread(nodes[0], recorder)
                let after = try await measure("ten nodes")
                for (rate, phase) in [(during, "during the change"), (after, "ten nodes")] {
                    recorder.add(rate / before, "share of the rate of nine nodes", phase, isBetterHigher: true)
                }
            }
        }
    }

    /// - Returns: starts per second, and the slowest start in milliseconds.
    private static func start(_ count: Int, named name: String, on nodes: [NodeAPI]) async throws -> (Double, Double) {
        let began = ContinuousClock.now
        let slowest = try await withThrowingTaskGroup(of: Duration.self) { group in
            for caller in 0..<callers {
                group.addTask {
                    var slowest = Duration.zero
                    for number in stride(from: caller, to: count, by: callers) {
                        try Task.checkCancellation()
                        let sent = ContinuousClock.now
                        let answer = try await nodes[caller % nodes.count].start(
                            type: "sample_words", id: "\(name) \(number)", input: #"["step:a","sleep:864000000"]"#)
                        guard answer.status == 201 else {
                            throw BenchError("\(name): a start failed: \(answer.problem)")
                        }
                        slowest = max(slowest, ContinuousClock.now - sent)
                    }
                    return slowest
                }
            }
            var slowest = Duration.zero
            for try await duration in group { slowest = max(slowest, duration) }
            return slowest
        }
        return (Double(count) / ((ContinuousClock.now - began) / .seconds(1)), slowest.milliseconds)
    }

    private static func recordSpread(_ node: NodeAPI, _ recorder: Recorder) async throws {
        let fleet = try await node.get("/v1/status?fleet=1").decode(Status.self).fleet
        let loads = fleet.nodes.map(\.load)
        let mean = loads.reduce(0, +) / Double(loads.count)
        let deviation = loads.map { abs($0 / mean - 1) }.max() ?? 0
        recorder.add(Double(fleet.clusters.count), "clusters", "ten nodes")
        recorder.add(Double(fleet.clusters.map(\.slots).max() ?? 0), "most slots in one cluster", "ten nodes")
        recorder.add(100 * deviation, "largest deviation from the mean load, %", "ten nodes")
    }
}
