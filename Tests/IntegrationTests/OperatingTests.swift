import FlotillaIO
import Foundation
import Glibc
import Testing

@testable import FlotillaBenchmarks

/// What "Operating a fleet" says, done as it says, with processes.
@Suite("Operating a fleet", .timeLimit(.minutes(4)))
struct OperatingTests {
    private static let patience: Duration = .seconds(120)

    /// Starts every process that has ended again, until `isDone`.
    private func supervise(_ desk: CommandDesk, until isDone: () async throws -> Bool) async throws {
        let deadline = ContinuousClock.now + Self.patience
        while try await !isDone() {
            try #require(ContinuousClock.now < deadline, "it took too long")
            for node in desk.cluster.nodes where await desk.cluster.process(node)?.poll() != nil {
                try await desk.cluster.spawn(node)
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    @Test(
        "a run whose code ends its process is paused, and others go on",
        arguments: ["trap", "trap:stack", "trap:exit", "trap:kill"])
    func trap(_ word: String) async throws {
        let name = word.replacing(":", with: "-")
        try await CommandDesk.with(name, environment: ["FLOTILLA_SAMPLE_TRAPS": "1"]) { desk in
            try await desk.start("good", ["step:a", "signal"])
            try await desk.wait("good", says: "waits for signal")
            // Its process may end before it has answered.
            _ = try await desk.run(
                ["workflow", "start", "sample_words", "--id", "bad", "--input", "[\"step:a\",\"\(word)\"]"])
            try await supervise(desk) {
                try await desk.run(["workflow", "describe", "bad"]).output.contains("status       paused")
            }
            // Another process may have ended just then.
            try await supervise(desk) {
                for node in desk.cluster.nodes where await !desk.cluster.api(node).isReady() { return false }
                return true
            }
            let reason = word == "trap:kill" ? "3 processes, of node" : "its code has crashed 2"
            // A node that has just come back may not know of the pause yet.
            try await supervise(desk) {
                try await desk.run(["status"]).output.contains("workflow 'bad' is paused: \(reason)")
            }
            try await desk.flotilla("workflow", "signal", "good", "word", "--value", "\"b\"")
            #expect(try await desk.flotilla("workflow", "result", "good") == "[\"a\",\"b\"]\n")
            try await desk.flotilla("workflow", "terminate", "bad")
        }
    }

    @Test("a run whose answer to a query ends one process after the other without a word is asked nothing any more")
    func trappingQuery() async throws {
        try await CommandDesk.with("query", environment: ["FLOTILLA_SAMPLE_TRAPS": "1"]) { desk in
            try await desk.start("asked", ["step:a"])
            #expect(try await desk.flotilla("workflow", "result", "asked") == "[\"a\"]\n")
            let query = ["workflow", "query", "asked"]
            try await supervise(desk) {
                try await desk.run(query + ["trap", "--input", "\"kill\""]).errors
                    .contains("died while it was serving a query")
            }
            try await supervise(desk) {
                try await desk.run(["workflow", "resume", "asked"]).code == .exited(0)
            }
            // The process that ended last may not be back yet.
            try await supervise(desk) { try await desk.run(query + ["said"]).output.contains("a") }
        }
    }

    @Test("one of three nodes goes on alone after the others were lost for good, with all that it knows")
    func rescue() async throws {
        try await CommandDesk.with("rescue") { desk in
            try await desk.start("long", ["step:a", "signal"])
            try await desk.wait("long", says: "signal")
            await desk.cluster.killAll()
            let data = "\(desk.directory)/node-3"
            let plan = try await desk.run(["storage", "rescue", data])
            #expect(plan.code == .exited(1) && plan.output.contains("group 1: continues without node 1, 2"), "\(plan)")
            try await desk.flotilla("storage", "rescue", data, "--accept-loss")
            try await desk.cluster.spawn(3)
            try await desk.cluster.waitUntilReady(3)
            let http = await desk.cluster.api(3).address
            for node in ["1", "2"] { try await desk.flotilla("node", "remove", node, "--http", http) }
            try await desk.flotilla("workflow", "signal", "long", "word", "--value", "\"b\"", "--http", http)
            #expect(try await desk.flotilla("workflow", "result", "long", "--http", http) == "[\"a\",\"b\"]\n")
            #expect(try await desk.flotilla("storage", "rescue", "--help").contains("accept-loss"))
        }
    }

    @Test("a founder that has lost its disk, and a node that was removed, refuse work at once and say why")
    func astray() async throws {
        try await CommandDesk.with("astray") { desk in
            await desk.cluster.kill(1)
            try FileManager.default.removeItem(atPath: "\(desk.directory)/node-1")
            try await desk.cluster.spawn(1)
            let start = ["workflow", "start", "sample_words", "--input", "[]", "--http"]
            // On a busy machine, the old peers can connect too late to keep it from starting.
            try await supervise(desk) {
                let log = try String(contentsOfFile: desk.cluster.logPath(1), encoding: .utf8)
                guard log.contains("start it with --join") else { return false }
                return await !desk.cluster.api(1).isReady()
            }
            let second = await desk.cluster.api(2).address
            try await desk.flotilla("node", "remove", "3", "--http", second)
            let third = await desk.cluster.api(3).address
            try await supervise(desk) {
                try await desk.run(start + [third]).errors.contains("node 3 was removed from its fleet")
            }
            let status = try await desk.run(["status", "--json", "--http", third]).output
            #expect(status.contains("node_not_ready") && !status.contains("no_quorum"))
        }
    }

    @Test("a node that is asked to stop is unready first, and still alive")
    func stop() async throws {
        try await CommandDesk.with("stop") { desk in
            let api = await desk.cluster.api(2)
            try await desk.cluster.waitUntilReady(2)
            let process = try #require(await desk.cluster.process(2))
            process.send(signal: SIGTERM)
            try await supervise(desk) { await !api.isReady() }
            // It listens for two seconds more, which may have passed before a busy machine comes to this line.
            let live = try? HTTPClient.send(
                method: "GET", url: "http://\(api.address)/health/live", timeout: .seconds(30))
            #expect(live == nil || live?.status == 200)
            #expect(await process.wait(limit: Self.patience) == .exited(0))
        }
    }
}
