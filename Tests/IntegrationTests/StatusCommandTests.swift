import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

@Suite("flotilla status as a health check", .timeLimit(.minutes(4)))
struct StatusCommandTests {
    /// Runs the check against node 1 until it reports these codes.
    /// - Returns: its exit status, or nil if the disk of the machine that runs the tests is low too.
    private func check(_ desk: CommandDesk, reports codes: Set<String>) async throws -> ChildProcess.End? {
        let words = ["status", "--check", "--json", "--http", await desk.cluster.api(1).address]
        let deadline = ContinuousClock.now + CommandDesk.patience
        while true {
            let outcome = try await desk.run(words)
            let found = Set(
                try JSONDocument.read(outcome.output)["problems"]?.items.compactMap { $0["code"]?.text } ?? [])
            if found.subtracting(["disk_low"]) == codes { return found == codes ? outcome.code : nil }
            try #require(ContinuousClock.now < deadline, "\(outcome)")
            try await Task.sleep(for: .milliseconds(50))
        }
    }

    @Test("--check exits with 0, 1, 2 and 3 as the nodes go, and plain status keeps its exit statuses")
    func exitStatuses() async throws {
        try await CommandDesk.with("check") { desk in
            let address = await desk.cluster.api(1).address
            #expect([.exited(0), nil].contains(try await check(desk, reports: [])))
            await desk.cluster.kill(3)
            #expect([.exited(1), nil].contains(try await check(desk, reports: ["node_unreachable"])))
            await desk.cluster.kill(2)
            let text = try await desk.flotilla("status", "--http", address)
            #expect(text.contains("CRITICAL  the execution cluster has no quorum"), "\(text)")
            #expect(text.contains("runbooks.md#a-majority-is-unreachable"))
            try await desk.refused("status", "--check", "--http", address, code: 2)
            await desk.cluster.kill(1)
            try await desk.refused("status", "--check", "--http", address, code: 3)
            try await desk.refused("status", "--http", address, code: 1)
        }
    }
}
