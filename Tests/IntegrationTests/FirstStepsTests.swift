import Glibc
import Testing

@testable import FlotillaBenchmarks

/// `flotilla dev` and shell completion, as a new user meets them.
@Suite("The first steps with the executable", .timeLimit(.minutes(4)))
struct FirstStepsTests {
    private func output(of shell: String, _ script: String, in directory: String) async throws -> String {
        let log = "\(directory)/shell-\(UInt64.random(in: 0 ... .max))"
        let process = try ChildProcess(
            path: "/usr/bin/\(shell)", arguments: ["-c", script], environment: [:], log: log)
        let end = await process.wait(limit: CommandDesk.patience)
        let text = try readText(log)
        #expect(end == .exited(0), "\(script): \(text)")
        return text
    }

    @Test("dev prints a command that works as it is, and SIGINT stops the node in order")
    func dev() async throws {
        try await withScratch("flotilla-dev", contents: "What flotilla dev left") { directory in
            let node = try ChildProcess(
                path: try nodeExecutable(),
                arguments: ["dev", "--http", "127.0.0.1:0", "--listen", "127.0.0.1:0", "--data", "\(directory)/data"],
                environment: [:], log: "\(directory)/out", errors: "\(directory)/errors")
            let deadline = ContinuousClock.now + CommandDesk.patience
            var command: Substring?
            while command == nil, ContinuousClock.now < deadline {
                try await Task.sleep(for: .milliseconds(20))
                command = (try? readText("\(directory)/out"))?.split(separator: "\n").first { $0.contains("--wait") }
            }
            let result = try? await output(of: "bash", String(command ?? "false"), in: directory)
            node.send(signal: SIGINT)
            #expect(await node.wait(limit: CommandDesk.patience) == .exited(0))
            #expect(result == "[\"hello\",\"world\"]\n")
            #expect(try readText("\(directory)/out").contains("Dashboard  http://127.0.0.1:"))
        }
    }

    @Test(
        "bash completes commands, options and fixed values",
        arguments: [
            ("flotilla wor", "workflow worker"), ("flotilla workflow si", "signal"),
            ("flotilla graph show x --d", "--dot"), ("flotilla node run --role ''", "voter learner"),
            ("flotilla proxy ''", "moves"), ("flotilla workflow list --names", ""),
        ])
    func bash(line: String, expected: String) async throws {
        try await withScratch("flotilla-completion", contents: "What the completion left") { directory in
            let script =
                "source <('\(try nodeExecutable())' completion bash); COMP_WORDS=(\(line)); "
                + "COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _flotilla; echo \"${COMPREPLY[*]}\""
            #expect(try await output(of: "bash", script, in: directory) == expected + "\n")
        }
    }
}
