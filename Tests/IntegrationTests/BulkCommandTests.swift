import FlotillaIO
import Testing

@testable import FlotillaBenchmarks
@testable import FlotillaValues

@Suite("Bulk operations on the command line", .timeLimit(.minutes(10)))
struct BulkCommandTests {
    @Test("a command shows the count and asks first, and an empty filter value changes nothing")
    func asks() async throws {
        try await CommandDesk.with("bulk", nodeArguments: ["--audit-log", "{}/audit.log"]) { desk in
            for id in ["a-1", "a-2", "b-1"] { try await desk.start(id, ["signal"]) }
            let cancel = ["workflow", "cancel", "--all", "--id-prefix", "a-"]
            #expect(try await desk.run(cancel + ["--dry-run"]).output == "This would cancel 2 workflows.\n")
            for answer in [nil, "n\n", "\n"] {
                let outcome = try await desk.run(cancel, input: answer)
                #expect(outcome.code == .exited(1) && outcome.errors.contains("cancel 2 workflows. Continue?"))
            }
            for words in [
                ["--all", "--type", ""], ["--all", "--attributes", ""], ["--all", "--status", "running,"],
                ["--all", "--attribute-prefixes", "a=b,"], ["--all", "a-1"], ["--type", "sample_words"], [],
            ] {
                #expect(try await desk.run(["workflow", "cancel", "--yes"] + words).code == .exited(64), "\(words)")
            }
            #expect(try await desk.refused("workflow", "cancel", "--all", "--attributes", "a=").contains("empty"))
            try await desk.refused("workflow", "prune", "--all", "--yes", "--keep", "1", code: 64)
            #expect(try await desk.json("bulk", "list", "--json")["operations"]?.items == [])

            let outcome = try await desk.run(cancel, input: "y\n")
            #expect(outcome.code == .exited(0) && outcome.output.hasSuffix("2 of 2 done, 0 skipped, 0 failed.\n"))
            try await desk.wait("a-2", says: "cancelled")
            try await desk.flotilla(
                "workflow", "signal", "--all", "word", "--value", #""hi""#, "--yes", "--id-prefix", "b")
            #expect(try await desk.flotilla("workflow", "result", "b-1") == "[\"hi\"]\n")
            let listed = try await desk.json(
                "workflow", "list", "--status", "completed,cancelled", "--since", "1h", "--order", "newest",
                "--no-internal", "--json")
            #expect(listed["workflows"]?.items.map { $0["id"] } == ["b-1", "a-2", "a-1"])
            let audit = try readText("\(desk.directory)/audit.log").split(separator: "\n")
            #expect(audit.count { $0.contains("cancel") } == 1, "\(audit)")
        }
    }

    @Test("retrying failed runs by filter survives the kill of the node that was asked")
    func kill() async throws {
        let count = 200
        try await CommandDesk.with("bulk-kill", environment: ["FLOTILLA_SAMPLE_TRAPS": "1"]) { desk in
            let (asked, other) = (await desk.cluster.api(1), await desk.cluster.api(2))
            let input = #"["need:\#(desk.directory)/stock"]"#
            for number in 0..<count { _ = try await asked.start(type: "sample_words", id: "r\(number)", input: input) }
            func wait(untilAll status: String) async throws {
                let deadline = ContinuousClock.now + CommandDesk.patience
                let path = "/v1/workflow-count?internal=0&status=\(status)"
                while try await JSONDocument.read(other.get(path, limit: CommandDesk.patience).text)["count"]
                    != .integer(Int64(count))
                {
                    try #require(ContinuousClock.now < deadline, "not all runs are \(status)")
                    try await Task.sleep(for: .milliseconds(100))
                }
            }
            try await wait(untilAll: "failed")
            try write("", to: "\(desk.directory)/stock")
            let started = try await desk.json(
                "workflow", "retry", "--all", "--yes", "--rate", "50", "--detach", "--json", "--http", asked.address)
            await desk.cluster.kill(1)
            try await wait(untilAll: "completed")
            let id = try #require(started["id"]?.text)
            let outcome = try await desk.run(["bulk", "describe", id, "--wait", "--http", other.address])
            #expect(outcome.output == "\(count) of \(count) done, 0 skipped, 0 failed.\n", "\(outcome)")
        }
    }
}
