import Glibc
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

/// `flotilla proxy` as a process of its own, asked by the other commands.
@Suite("flotilla proxy", .timeLimit(.minutes(4)))
struct ProxyCommandTests {
    @Test("commands work by a proxy while a node is killed behind it, and it ends when it is asked to")
    func proxy() async throws {
        try await CommandDesk.with("proxy") { desk in
            var nodes: [String] = []
            for node in desk.cluster.nodes { nodes.append("http://\(await desk.cluster.api(node).address)") }
            let log = "\(desk.directory)/proxy.log"
            let process = try ChildProcess(
                path: try nodeExecutable(),
                arguments: [
                    "proxy", "--listen", "127.0.0.1:0", "--shard", "a=\(nodes.joined(separator: ","))", "--previous",
                    "a",
                ], environment: [:], log: log)
            defer { process.send(signal: SIGKILL) }
            let address = try await address(of: process, log)

            let input = #"["step:one"]"#
            for number in 0..<6 {
                if number == 3 { _ = await desk.cluster.kill(1) }
                let words = ["workflow", "start", "sample_words", "--id", "run-\(number)", "--input", input, "--wait"]
                let outcome = try await desk.run(words + ["--http", address])
                #expect(outcome.code == .exited(0) && outcome.output == "[\"one\"]\n", "\(outcome)")
            }
            let listed = try await desk.json("workflow", "list", "--http", address, "--json")
            #expect(listed["workflows"]?.items.count == 6)
            #expect(try await desk.flotilla("node", "list", "--http", "http://\(address)/shards/a").contains("voter"))
            let prune = ["workflow", "prune", "--all", "--yes", "--id-prefix", "run-", "--http"]
            let refusal = try await desk.run(prune + [address])
            #expect(refusal.code == .exited(1) && refusal.errors.contains("/shards/NAME"), "\(refusal)")
            let counted = try await desk.run(prune + ["http://\(address)/shards/a", "--dry-run"])
            #expect(counted.output == "This would delete 6 workflows.\n", "\(counted)")
            let moves = try await desk.flotilla("proxy", "moves", "--http", address)
            #expect(moves.contains("Every run is in its current shard"), "\(moves)")

            process.send(signal: SIGTERM)
            let end = await process.wait(limit: CommandDesk.patience)
            let said = try readText(log)
            #expect(end == .exited(0), "\(said)")
        }
    }

    @Test("lists, counts and bulk changes print their partial result, name the missing shard, and fail")
    func partial() async throws {
        try await CommandDesk.with("proxy-partial") { desk in
            let node = await desk.cluster.api(1).address
            // A node of the same fleet stands in for the shard that is down.
            let lost = await desk.cluster.api(3).address
            let log = "\(desk.directory)/proxy.log"
            let process = try ChildProcess(
                path: try nodeExecutable(),
                arguments: [
                    "proxy", "--listen", "127.0.0.1:0", "--shard", "a=http://\(node)", "--shard", "lost=http://\(lost)",
                ], environment: [:], log: log)
            defer { process.send(signal: SIGKILL) }
            let address = try await address(of: process, log)
            _ = await desk.cluster.kill(3)
            for line in [
                "workflow list", "workflow list --json", "workflow count", "workflow versions", "schedule list",
                "workflow prune --finished", "job list", "job retry --all", "job destinations",
            ] {
                let outcome = try await desk.run(line.split(separator: " ").map(String.init) + ["--http", address])
                #expect(outcome.code == .exited(1) && !outcome.output.isEmpty, "\(line): \(outcome)")
                #expect(outcome.errors.contains("lost"), "\(line): \(outcome)")
            }
            #expect(try await desk.refused("workflow", "describe", "", "--http", address, code: 64).contains("empty"))
        }
    }

    /// As its log says.
    private func address(of process: ChildProcess, _ log: String) async throws -> String {
        let deadline = ContinuousClock.now + CommandDesk.patience
        while true {
            let text = try readText(log)
            if let found = text.firstMatch(of: #/the proxy has started address=(\S+)/#) { return String(found.1) }
            try #require(process.poll() == nil && ContinuousClock.now < deadline, "\(text)")
            try await Task.sleep(for: .milliseconds(20))
        }
    }
}
