import FlotillaIO

/// `flotilla-bench queues`: queued workflows per second beside DBOS, and what a long backlog costs.
enum QueuesBenchmark {
    static let command = CommandDescription(
        "flotilla-bench queues",
        summary: "Measures queued workflows of one step, from enqueue to result, beside DBOS queues.",
        options: StepsBenchmark.options("workflows at a time (default: 16,64)", Peer.queues) + [
            .value("backlog", "N", "instead: memory and another key's latency with so many runs queued for one key")
        ])

    /// The limits of the queue whose throughput is measured. dbos-load.py has the same.
    static let limits = #"{"concurrency":50}"#

    static func run(_ options: ParsedOptions) async throws {
        guard let count = try options.number("backlog", in: 100...10_000_000) else {
            return try await StepsBenchmark.run(
                "queues", options,
                StepsContestant(counted: .queued, executable: try HarnessOptions.executable(options)),
                levels: [16, 64], Peer.queues)
        }
        try await withReport(
            "queue-backlog", options, parameters: ["backlog": "\(count)"],
            conditions: ["3 node processes with default settings, fsync on a majority; each kind in a new cluster"]
        ) { recorder in
            for isQueued in [true, false] {
                try await withCluster("queues", options: options) { cluster, _ in
                    let load = EngineLoad(cluster: cluster, recorder: recorder, name: isQueued ? "queued" : "sleeping")
                    try await fill(load, count, isQueued: isQueued)
                    if isQueued { try await probe(load) }
                }
            }
        }
    }

    private static func fill(_ load: EngineLoad, _ count: Int, isQueued: Bool) async throws {
        let nodes = await load.cluster.running()
        try await nodes[0].setQueue(#"{"concurrency":50,"perKey":3}"#)
        let input = String(decoding: EngineLoad.input(naps: 1, milliseconds: 3_600_000), as: UTF8.self)
        func start(_ numbers: StrideTo<Int>) async throws {
            try await EngineLoad.each(numbers, at: 64) { number in
                if number % 1_000 == 0 { load.recorder.progress.update("\(load.name): \(number) of \(count)") }
                try await nodes[number % nodes.count].start(
                    EngineLoad.type, id: "r\(number)", input: input, key: isQueued ? "busy" : nil)
            }
        }
        // Connections and buffers are not the runs' memory.
        let warm = min(1_000, count)
        try await start(stride(from: count, to: count + warm, by: 1))
        let before = try await settledMemory(load)
        try await start(stride(from: 0, to: count, by: 1))
        let bytes = (try await settledMemory(load) - before) * 1_048_576 / Double(count)
        load.recorder.add(bytes, "bytes per \(load.name) run and node")
    }

    /// The resident MiB per node, after sleeping runs have left memory.
    private static func settledMemory(_ load: EngineLoad) async throws -> Double {
        load.recorder.progress.update("\(load.name): sleeping runs leave memory")
        try await Task.sleep(for: .seconds(15))
        return try await load.residentPerNode()
    }

    /// A run's result comes after its start, so this is an upper bound of the start's latency.
    private static func probe(_ load: EngineLoad) async throws {
        let nodes = await load.cluster.running()
        var times: [Double] = []
        for number in 0..<100 {
            let begin = ContinuousClock.now
            try await nodes[number % nodes.count].runQueued(id: "probe-\(number)", key: "other")
            times.append((ContinuousClock.now - begin).milliseconds)
        }
        load.recorder.add(Statistics.median(times) ?? 0, "another key, enqueue to result, p50 ms")
        load.recorder.add(times.max() ?? 0, "another key, enqueue to result, slowest ms")
    }
}

extension NodeAPI {
    func setQueue(_ limits: String) async throws {
        let answer = try await put("/v1/workflow-queues/load", limits)
        guard answer.status == 200 else { throw BenchError("the queue was not set: \(answer.problem)") }
    }

    /// - Parameter key: nil starts the run without the queue.
    fileprivate func start(_ type: String, id: String, input: String, key: String?) async throws {
        let options = key.map { #","options":{"queue":"load","key":"\#($0)"}"# } ?? ""
        let answer = try await post("/v1/workflows", #"{"type":"\#(type)","id":"\#(id)","input":\#(input)\#(options)}"#)
        guard answer.status == 201 else { throw BenchError("a start failed: \(answer.problem)") }
    }

    /// Queues a workflow of one step, and waits for its result.
    func runQueued(id: String, key: String) async throws {
        struct Output: Decodable { var steps: Int }
        try await start("benchmark_steps", id: id, input: #"{"steps":1}"#, key: key)
        guard try await result(of: id, wait: .seconds(60), as: Output.self)?.steps == 1 else {
            throw BenchError("\(id) does not end")
        }
    }
}
