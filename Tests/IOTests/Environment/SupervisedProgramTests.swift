import Glibc
import Testing

@testable import FlotillaIO

@Suite("Programs that run until they are ended", .timeLimit(.minutes(10))) struct SupervisedProgramTests {
    private struct Said: Sendable {
        let lines = Lock<[String]>([])
        func add(_ line: String) { lines.withLock { $0.append(line) } }
        var all: [String] { lines.withLock { $0 } }

        func until(_ isEnough: ([String]) -> Bool) async throws {
            while !isEnough(all) { try await Task.sleep(for: .milliseconds(2)) }
        }
    }

    private func shell(
        _ command: String, _ said: Said, patience: Duration = .seconds(60)
    ) async throws -> (status: Int32?, signal: Int32?) {
        try await SupervisedProgram.run(["/bin/sh", "-c", command], grace: { patience }, output: said.add)
    }

    @Test("its lines come one by one, from both outputs, and how it ended is told")
    func lines() async throws {
        let said = Said()
        let end = try await shell("echo one; printf 'two\\r\\nthree'; echo four >&2; exit 3", said)
        #expect(end.status == 3 && end.signal == nil)
        #expect(said.all.sorted() == ["four", "one", "three", "two"])
        #expect(try await shell("kill -9 $$", said).signal == SIGKILL)
    }

    @Test("it runs in its working directory, and does not start without it")
    func directory() async throws {
        let said = Said()
        _ = try await SupervisedProgram.run(["./pwd"], directory: "/usr/bin", grace: { .zero }, output: said.add)
        #expect(said.all == ["/usr/bin"])
        for path in ["/missing", "/usr/bin/pwd"] {
            let error = await #expect(throws: ChildProgramError.self) {
                try await SupervisedProgram.run(["pwd"], directory: path, grace: { .zero }, output: said.add)
            }
            #expect(error?.message.contains("the working directory \(path)") == true)
        }
    }

    @Test("long lines come in parts, and bytes in any portions make the same lines")
    func splitting() {
        var splitter = LineSplitter()
        let said = Said()
        for byte in Array("a\n\nbc\n".utf8) { splitter.add([byte], said.add) }
        splitter.add([UInt8](repeating: UInt8(ascii: "x"), count: SupervisedProgram.lineBytesMax + 1), said.add)
        splitter.finish(said.add)
        #expect(said.all.prefix(2) == ["a", "bc"])
        #expect(said.all.dropFirst(2).map(\.utf8.count) == [SupervisedProgram.lineBytesMax, 1])
    }

    @Test("a cancelled one is asked to end, and says its last words")
    func ending() async throws {
        let said = Said()
        let task = Task { try await shell("trap 'echo bye; exit 0' TERM; echo up; while :; do sleep 0.01; done", said) }
        try await said.until { $0.contains("up") }
        task.cancel()
        #expect(try await task.value.status == 0)
        // Some shells tell as well what became of the sleep.
        #expect(said.all.contains("bye"))
    }

    @Test("one that does not end in time is killed, with all that it has started")
    func killing() async throws {
        let said = Said()
        let task = Task {
            try await shell(
                "trap '' TERM; (trap '' TERM; sleep 1000) & echo $!; wait; sleep 1000", said,
                patience: .milliseconds(50))
        }
        try await said.until { !$0.isEmpty }
        let child = try #require(pid_t(said.all[0]))
        task.cancel()
        #expect(try await task.value.signal == SIGKILL)
        #expect(kill(child, 0) != 0)
    }

    @Test("one that takes more memory than it may is ended, and says so")
    func memory() async throws {
        let greedy = "(head -c 200000000 /dev/zero; sleep 1000) | tail >/dev/null"
        let error = await #expect(throws: ChildProgramError.self) {
            try await SupervisedProgram.run(
                ["/bin/sh", "-c", greedy], memory: 50_000_000, grace: { .zero }, output: { _ in })
        }
        #expect(error.map { "\($0)".contains("memory limit of 50000000 bytes") } == true)
    }

    @Test("what it has started ends with it, though it holds the output open")
    func children() async throws {
        let said = Said()
        #expect(try await shell("sleep 1000 & echo $!", said).status == 0)
        let child = try #require(pid_t(said.all[0]))
        #expect(kill(child, 0) != 0)
    }

    @Test("a server keeps its grace period after its start script has exited", arguments: ["", "setsid"])
    func graceOfChildren(prefix: String) async throws {
        let said = Said()
        let server = "trap 'sleep 0.2; echo saved; exit' TERM; echo up; while :; do sleep 0.01; done"
        let task = Task { try await shell("\(prefix) sh -c \"\(server)\"; true", said) }
        try await said.until { $0.contains("up") }
        task.cancel()
        #expect(try await task.value.signal == SIGTERM)
        #expect(said.all.contains("saved"))
    }

    @Test("a grace period that shrinks during a stop ends it early")
    func shrinkingGrace() async throws {
        let (said, grace) = (Said(), Lock(Duration.seconds(1_000)))
        let task = Task {
            try await SupervisedProgram.run(
                ["/bin/sh", "-c", "trap 'echo asked' TERM; echo up; while :; do sleep 0.01; done"],
                grace: { grace.withLock { $0 } }, output: said.add)
        }
        try await said.until { $0.contains("up") }
        task.cancel()
        try await said.until { $0.contains("asked") }
        grace.withLock { $0 = .zero }
        #expect(try await task.value.signal == SIGKILL)
    }

    @Test("a program is killed when its lease expires, although its supervisor is stuck")
    func lease() async throws {
        let lease = ProgramLease(margin: .milliseconds(10)) { .milliseconds(500) }
        let error = await #expect(throws: ChildProgramError.self) {
            try await SupervisedProgram.run(
                ["/bin/sh", "-c", "trap '' TERM; echo $$; exec sleep 1000"], lease: lease, grace: { .seconds(1_000) },
                output: { line in
                    // Blocks the thread that renews the lease.
                    while let pid = pid_t(line), kill(pid, 0) == 0 { usleep(2_000) }
                })
        }
        #expect(error?.message == "its lease expired")
    }

    @Test("a program outlasts its first lease if the lease is renewed")
    func renewedLease() async throws {
        let end = try await SupervisedProgram.run(
            ["sleep", "4"], lease: ProgramLease(margin: .zero) { .seconds(3) }, grace: { .zero }, output: { _ in })
        #expect(end.status == 0)
    }

    @Test("one that closes its output goes on")
    func silence() async throws {
        #expect(try await shell("exec >&- 2>&-; sleep 0.1; exit 4", Said()).status == 4)
    }

    @Test("a program that is not there is an error, and so is a start that was cancelled before", .needsVfork)
    func missing() async throws {
        await #expect(throws: ChildProgramError.self) {
            try await SupervisedProgram.run(["/no/such/program"], grace: { .zero }, output: { _ in })
        }
        let task = Task {
            while !Task.isCancelled { await Task.yield() }
            return try await shell("sleep 1000", Said())
        }
        task.cancel()
        await #expect(throws: CancellationError.self) { try await task.value }
    }
}
