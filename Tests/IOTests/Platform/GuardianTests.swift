import CPlatform
import Glibc
import Testing

@testable import FlotillaIO

@Suite("Guardians whose supervisor dies", .timeLimit(.minutes(10))) struct GuardianTests {
    /// Starts a script, and closes the control socket after its first output, as the supervisor's death would.
    /// - Returns: all output, once the last process that could write has exited.
    private func abandon(_ script: String, grace: Int64) async throws -> String {
        try await onThread("test-guardian") {
            var pipes = ProgramPipes(input: [])
            try pipes.open()
            let arguments = ["/bin/sh", "-c", script].map { (word: String) in strdup(word) } + [nil]
            defer { for pointer in arguments { free(pointer) } }
            let orders = flotilla_orders(stop_at: .max, kill_at: .max, grace: 0, orphan_grace: grace, linger: 0)
            let control = flotilla_guardian_start(arguments, [nil], nil, pipes.childEnds, orders)
            try #require(control >= 0)
            pipes.closeChildEnds()
            var output: [UInt8] = []
            func read() -> Bool {
                pipes.exchange(watching: -1, timeout: .milliseconds(5)) { if $0 == .output { output += $1 } }.hasRead
            }
            while !output.contains(10) { _ = read() }
            close(control)
            let pid = try #require(pid_t(String(decoding: output.prefix { $0 != 10 }, as: UTF8.self)))
            while kill(pid, 0) == 0 { _ = read() }
            while read() {}
            return String(decoding: output, as: UTF8.self)
        }
    }

    @Test("a daemon gets SIGTERM and its grace period")
    func grace() async throws {
        let daemon = #"trap "sleep 0.2; echo saved; exit" TERM; echo $$; while :; do sleep 0.01; done"#
        let output = try await abandon("setsid --fork sh -c '\(daemon)'; sleep 1000", grace: 1_000_000_000_000)
        #expect(output.hasSuffix("saved\n"))
    }

    @Test("a daemon that ignores SIGTERM is killed")
    func killing() async throws {
        _ = try await abandon(
            #"setsid --fork sh -c 'trap "" TERM; echo $$; exec sleep 1000'; sleep 1000"#, grace: 50_000_000)
    }
}
