import Flotilla
import FlotillaClients
import FlotillaIO
import Glibc

/// Workflows of ours on three node processes. What is counted are steps, tasks that workers do, or workflows of one step from
/// start to result.
struct StepsContestant: Contestant {
    enum Counted: Sendable {
        case steps
        case tasks
        case workflows
        /// Workflows that pass through a queue.
        case queued
    }

    var counted: Counted
    let executable: String
    /// Nodes and clients speak TLS.
    var isEncrypted = false

    var name: String { isEncrypted ? "\(Report.ours)-tls" : Report.ours }
    var conditions: String {
        guard counted != .queued else {
            return "3 node processes, fsync on a majority; callers enqueue workflows and wait for their results over "
                + "HTTP, from a process of their own; the queue's limits are \(QueuesBenchmark.limits)"
        }
        return "3 node processes, fsync on a majority before a step counts as recorded; "
            + (counted != .workflows
                ? "callers are workflows on all nodes"
                    + (counted == .tasks ? ", whose tasks two worker processes in Python do" : "")
                : "callers start workflows by FlotillaClient and wait for their results, from a process of their own, "
                    + "with a connection to each node")
            + (isEncrypted ? ", all connections with TLS 1.3" : "")
    }
    var obstacle: String? { nil }
    private static let worker = "Benchmarks/Peers/Programs/flotilla-worker.py"

    /// How many steps a workflow has while steps are counted. Enough that its start does not count.
    private static let stepsPerWorkflow = 500

    /// What `benchmark_steps` returns. The moments are the machine's monotonic clock, in nanoseconds.
    private struct Output: Decodable, Sendable {
        var steps: Int
        var startedAt: UInt64
        var endedAt: UInt64
        var latencyP50: UInt64
        var latencyP99: UInt64
    }

    func measure(_ load: GroupLoad, in directory: String) async throws -> LoadSample {
        var settings = Cluster.Settings(executable: executable, directory: directory, fsyncDelay: load.fsyncDelay)
        var certificates: ClientCertificates?
        if isEncrypted {
            let made = try MeasuredCertificates(in: directory, nodes: settings.nodeCount)
            certificates = made.client
            // What watches the nodes asks them over plain HTTP.
            settings.nodeArguments = ["--certs", made.folder, "--accept-plain"]
        }
        let cluster = Cluster(settings)
        do {
            try await cluster.start()
            let nodes = await cluster.running()
            var roots: [pid_t] = []
            for node in cluster.nodes { if let process = await cluster.process(node) { roots.append(process.pid) } }
            let workers = counted == .tasks ? try Self.startWorkers(load.callers, nodes, in: directory) : []
            roots += workers.map(\.pid)
            defer { for worker in workers { worker.send(signal: SIGKILL) } }
            // Those that make the load count as well.
            if counted == .workflows || counted == .queued { roots = [getpid()] }
            if counted == .queued { try await nodes[0].setQueue(QueuesBenchmark.limits) }
            var addresses: [String] = []
            for node in cluster.nodes { addresses.append(await cluster.clientAddress(node)) }
            async let result = work(load, nodes, addresses, certificates)
            try await Task.sleep(for: load.warmup)
            let before = ProcessTreeUsage.now(roots)
            try await Task.sleep(for: load.length)
            let after = ProcessTreeUsage.now(roots)
            let sample = LoadSample(result: try await result, usage: after.since(before))
            await cluster.killAll()
            return sample
        } catch {
            await cluster.killAll()
            throw error
        }
    }

    static func startWorkers(_ concurrency: Int, _ nodes: [NodeAPI], in directory: String) throws -> [ChildProcess] {
        try (1...2).map { number in
            try ChildProcess(
                path: "/usr/bin/env",
                arguments: ["python3", worker, "\(concurrency)"] + nodes.map { "http://\($0.address)" },
                environment: ["PYTHONPATH": "Workers/python"], log: "\(directory)/worker-\(number).log")
        }
    }

    private func work(
        _ load: GroupLoad, _ nodes: [NodeAPI], _ clients: [String], _ certificates: ClientCertificates?
    ) async throws -> LoadResult {
        switch counted {
        case .steps, .tasks: return try await steps(load, nodes)
        case .queued:
            return try await load.run { caller in
                try await nodes[caller % nodes.count].runQueued(id: "one-\(UInt64.random(in: 0 ... .max))", key: "all")
            }
        case .workflows:
            return try await withMeasuredClient(clients[0], certificates) { first in
                try await withMeasuredClient(clients[1], certificates) { second in
                    try await withMeasuredClient(clients[2], certificates) { third in
                        let clients = [first, second, third]
                        return try await load.run { caller in
                            try await Self.runOneStep(by: clients[caller % clients.count])
                        }
                    }
                }
            }
        }
    }

    private static func runOneStep(by client: FlotillaClient) async throws {
        let id = "one-\(UInt64.random(in: 0 ... .max))"
        _ = try await client.start(type: "benchmark_steps", id: id, input: Array("{\"steps\":1}".utf8))
        guard try await client.result(of: id, as: Output.self).steps == 1 else { throw BenchError("\(id) ran no step") }
    }

    /// One workflow after the other for each caller; steps count by the workflows that began and ended in time.
    private func steps(_ load: GroupLoad, _ nodes: [NodeAPI]) async throws -> LoadResult {
        let begin = monotonicNanoseconds() + UInt64(load.warmupMilliseconds) * 1_000_000
        let end = begin + UInt64(load.milliseconds) * 1_000_000
        let outputs = try await withThrowingTaskGroup(of: [Output].self) { tasks in
            for caller in 0..<load.callers {
                tasks.addTask {
                    var outputs: [Output] = []
                    var number = 0
                    while monotonicNanoseconds() < end {
                        number += 1
                        let steps = max(10, Self.stepsPerWorkflow / max(1, load.callers / 16))
                        outputs.append(
                            try await runOne(
                                "steps-\(caller)-\(number)", steps: steps, nodes[caller % nodes.count]))
                    }
                    return outputs
                }
            }
            return try await tasks.reduce(into: []) { $0 += $1 }
        }
        let counted = outputs.map { output in
            Self.share(output.startedAt, output.endedAt, of: begin, end) * Double(output.steps)
        }
        var result = LoadResult(nanoseconds: [], length: load.length)
        result.operations = Int(counted.reduce(0, +))
        result.p50 = Double(Statistics.median(outputs.map(\.latencyP50)) ?? 0) / 1_000
        result.p99 = Double(Statistics.percentile(99, of: outputs.map(\.latencyP99)) ?? 0) / 1_000
        (result.p999, result.most) = (result.p99, result.p99)
        return result
    }

    /// How much of a stretch of time lies in another one.
    static func share(_ start: UInt64, _ end: UInt64, of begin: UInt64, _ limit: UInt64) -> Double {
        guard end > start else { return 0 }
        let (first, last) = (max(start, begin), min(end, limit))
        return last > first ? Double(last - first) / Double(end - start) : 0
    }

    private func runOne(_ id: String, steps: Int, _ node: NodeAPI) async throws -> Output {
        let answer = try await node.start(
            type: counted == .tasks ? "benchmark_tasks" : "benchmark_steps", id: id, input: "{\"steps\":\(steps)}")
        guard answer.status == 201 else { throw BenchError("a start failed: \(answer.problem)") }
        guard let output = try await node.result(of: id, wait: .seconds(60), as: Output.self) else {
            throw BenchError("\(id) does not end")
        }
        guard output.steps == steps else { throw BenchError("\(id) ran \(output.steps) of \(steps) steps") }
        return output
    }
}
