import Testing

@testable import FlotillaBenchmarks

@Suite("Shell completion", .timeLimit(.minutes(2)))
struct CompletionCommandTests {
    @Test(
        "bash completes commands, options and values, also after an equals sign and under set -u",
        arguments: [
            ("workf", "workflow"), ("certs rev", "revoke"), ("node run --boot", "--bootstrap"),
            ("node run --role v", "voter"), ("node run --role = v", "voter"), ("node run --role =", "voter learner"),
        ])
    func bash(words: String, expected: String) async throws {
        let script = """
            set -u
            source <("$0" completion bash)
            COMP_WORDS=(flotilla \(words))
            COMP_CWORD=$((${#COMP_WORDS[@]} - 1))
            _flotilla
            echo "${COMPREPLY[*]}"
            """
        let executable = try nodeExecutable()
        try await withScratch("flotilla-completion", contents: "What bash printed") { directory in
            let process = try ChildProcess(
                path: "/bin/bash", arguments: ["-c", script, executable], environment: [:], log: "\(directory)/output")
            #expect(await process.wait(limit: CommandDesk.patience) == .exited(0))
            #expect(try readText("\(directory)/output") == expected + "\n")
        }
    }
}
