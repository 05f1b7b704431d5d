import FlotillaIO
import Glibc

/// In seconds.
struct GraphTimes: Sendable {
    /// From the start of a graph to its result.
    var graph: Double
    /// From kill -9 of a worker's process until its task runs in another one.
    var kill: Double
}

/// `flotilla-bench tasks --graph`: many tasks side by side and one behind them all, then a task that kills its worker.
enum GraphBenchmark {
    static func run(_ count: Int, _ options: ParsedOptions) async throws {
        let rounds = try options.number("rounds", in: 1...1_000) ?? 3
        let peers = try PeerChoice.peers(options, of: Peer.tasks)
        let conditions = [
            "3 node processes and two workers in Python; ours finds a killed worker by its connection, the others by "
                + "the process on its machine that has started it"
        ]
        try await withReport(
            "graph", options, parameters: ["tasks": "\(count)"],
            conditions: conditions + peers.map { "\($0.name): \($0.conditions)" }
        ) { recorder in
            for round in 1...rounds {
                for peer in [nil] + peers.map(Optional.some) {
                    let name = peer?.name ?? Report.ours
                    recorder.progress.update("round \(round) of \(rounds): \(name)")
                    let times = try await withScratch("flotilla-graph", contents: "\(name)'s logs") { directory in
                        if let peer { return try await peer.graph(of: count, in: directory) }
                        return try await measure(count, HarnessOptions.executable(options), in: directory)
                    }
                    recorder.add(times.graph, "graph, s", of: name)
                    recorder.add(times.kill, "kill -9 until its task runs elsewhere, s", of: name)
                }
            }
        }
    }

    private static func measure(_ count: Int, _ executable: String, in directory: String) async throws -> GraphTimes {
        let cluster = Cluster(.init(executable: executable, directory: directory))
        do {
            try await cluster.start()
            let nodes = await cluster.running()
            let workers = try StepsContestant.startWorkers(64, nodes, in: directory)
            defer { for worker in workers { worker.send(signal: SIGKILL) } }
            _ = try await result(of: "empty", input: "0", nodes[0])
            let start = ContinuousClock.now
            let each = #""empty":{"queue":"benchmark","each":\#(Array(0..<count)),"input":{"$from":"item"}},"#
            guard try await result(of: "count", input: #"{"$from":"empty"}"#, behind: each, nodes[0]) == Double(count)
            else {
                throw BenchError("the graph has not done \(count) tasks")
            }
            let seconds = (ContinuousClock.now - start) / .seconds(1)
            let kill = try await result(of: "die_once", input: #""\#(directory)/killed""#, nodes[0])
            await cluster.killAll()
            return GraphTimes(graph: seconds, kill: kill)
        } catch {
            await cluster.killAll()
            throw error
        }
    }

    /// Runs a graph that ends in one task.
    private static func result(of task: String, input: String, behind others: String = "", _ node: NodeAPI) async throws
        -> Double
    {
        let answer = try await node.post(
            "/v1/graphs",
            #"{"id":"\#(task)","graph":{"tasks":{\#(others)"\#(task)":{"queue":"benchmark","input":\#(input)}}}}"#)
        guard answer.status == 201 else { throw BenchError("a graph was refused: \(answer.problem)") }
        guard let value = try await node.result(of: task, wait: .seconds(60), as: [String: Double].self)?[task] else {
            throw BenchError("the graph '\(task)' does not end")
        }
        return value
    }
}
