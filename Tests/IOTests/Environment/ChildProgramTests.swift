import Glibc
import Testing

@testable import FlotillaIO

@Suite("Programs with limits", .timeLimit(.minutes(10))) struct ChildProgramTests {
    private func shell(
        _ command: String, input: [UInt8] = [], _ limits: ChildProgram.Limits = ChildProgram.Limits()
    ) async throws -> ChildProgram.End {
        try await ChildProgram.run(
            ["/bin/sh", "-c", command], input: input, environment: ["GREETING": "hello", "HOME": nil], limits: limits)
    }

    @Test("a command is looked up in the program's own PATH first")
    func path() async throws {
        let made = try await shell(#"d=$(mktemp -d) && ln -s /bin/false "$d/true" && printf %s "$d""#)
        let folder = String(decoding: made.output, as: UTF8.self)
        defer { rmdir(folder) }
        let own = try? await ChildProgram.run(["true"], input: [], environment: ["PATH": folder])
        unlink(folder + "/true")
        let inherited = try await ChildProgram.run(["true"], input: [], environment: ["PATH": folder])
        #expect(own?.status == 1 && inherited.status == 0)
    }

    @Test("a program inherits neither the raised limit of open files nor ignored signals")
    func surroundings() async {
        await #expect(processExitsWith: .success) {
            var limit = rlimit(rlim_cur: 200, rlim_max: 400)
            setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
            #expect(OpenFiles.raiseLimit() == 400 && OpenFiles.raiseLimit() == 400)
            signal(SIGHUP, SIG_IGN)
            let end = try await ChildProgram.run(["/bin/sh", "-c", "ulimit -S -n; kill -HUP $$"], input: [])
            #expect(end.output == Array("200\n".utf8) && end.signal == SIGHUP)
        }
    }

    @Test("it reads its input, and what it writes and how it ended is told")
    func output() async throws {
        let input = [UInt8](repeating: UInt8(ascii: "x"), count: 1_000_000)
        let copied = try await shell("cat", input: input)
        #expect(copied.output == input && copied.status == 0 && copied.limit == nil)
        let failed = try await shell("echo $GREETING$HOME; echo why >&2; exit 65", input: input)
        #expect(failed.output == Array("hello\n".utf8) && failed.errors == Array("why\n".utf8) && failed.status == 65)
        // A program may write elsewhere, and take its time.
        #expect(try await shell("exec >/dev/null 2>&1; sleep 0.2; exit 3").status == 3)
        let killed = try await shell("kill -9 $$")
        #expect(killed.status == nil && killed.signal == SIGKILL)
    }

    @Test("one that takes too much time, processor, memory or writes too much is ended, and says which limit that was")
    func limits() async throws {
        var limits = ChildProgram.Limits()
        limits.time = .milliseconds(200)
        #expect(try await shell("sleep 100", limits).limit == .time)
        #expect(try await shell("exec >&- 2>&-; sleep 100", limits).limit == .time)
        limits = ChildProgram.Limits()
        limits.processor = .milliseconds(200)
        #expect(try await shell("(while :; do :; done); true", limits).limit == .processor)
        limits = ChildProgram.Limits()
        limits.output = 10_000
        #expect(try await shell("yes", limits).limit == .output)
        limits = ChildProgram.Limits()
        limits.memory = 50 << 20
        // A child of the shell takes it.
        let greedy = "(head -c 200000000 /dev/zero; sleep 100) | tail >/dev/null; true"
        #expect(try await shell(greedy, limits).limit == .memory)
    }

    @Test("what it has started ends with it, and with the task that waits for it")
    func children() async throws {
        let left = try await shell("sleep 1000 & echo $!")
        let pid = try #require(pid_t(String(decoding: left.output.dropLast(), as: UTF8.self)))
        #expect(kill(pid, 0) != 0)
        let task = Task { try await shell("sleep 1000") }
        task.cancel()
        await #expect(throws: CancellationError.self) { try await task.value }
    }

    @Test(
        "a child that has left the process group or the session is stopped too",
        arguments: ["timeout 1000", "setsid", "env -i setsid --fork"])
    func escapingChildren(prefix: String) async throws {
        let end = try await shell("(\(prefix) sh -c 'echo $$; exec sleep 1000' &) | head -n 1")
        let pid = try #require(pid_t(String(decoding: end.output.dropLast(), as: UTF8.self)))
        #expect(end.status == 0 && kill(pid, 0) != 0)
    }

    @Test("a child that holds the output may finish it, and others are not waited for")
    func lingeringChild() async throws {
        let script = "sleep 1000 >/dev/null & (while kill -0 $$; do sleep 0.01; done; echo 42) &"
        let whole = try await ChildProgram.run(["sh", "-c", script], input: [], linger: .seconds(1_000))
        #expect(whole.output == Array("42\n".utf8) && !whole.mayLackOutput)
        for _ in 0..<50 {
            let cut = try await ChildProgram.run(["sh", "-c", "sleep 1000 &"], input: [], linger: .microseconds(1))
            #expect(cut.status == 0 && cut.limit == nil && cut.mayLackOutput)
        }
    }

    @Test("a filter of the output may outlast other background processes, and fails the program at a limit")
    func slowFilter() async throws {
        func words(_ seconds: Int) -> [String] { ["bash", "-c", "echo 1; exec > >(sleep \(seconds); cat); echo 2"] }
        let whole = try await ChildProgram.run(words(4), input: [], linger: .seconds(3))
        #expect(whole.output == Array("1\n2\n".utf8) && !whole.mayLackOutput)
        var limits = ChildProgram.Limits()
        limits.time = .seconds(2)
        #expect(try await ChildProgram.run(words(1_000), input: [], limits: limits, linger: .seconds(3)).limit == .time)
        let daemon = ["sh", "-c", "echo 1 | sleep 1000 &"]
        #expect(try await ChildProgram.run(daemon, input: [], limits: limits, linger: .seconds(3)).limit == nil)
    }

    @Test("a filter that is killed at the time limit is not taken for one that has finished")
    func killedFilter() async throws {
        var limits = ChildProgram.Limits()
        limits.time = .seconds(6)
        // The other children lengthen the search for the filter, so that the limit often falls within a search.
        let script = "for _ in {1..20}; do sleep 1000 >/dev/null & done; exec > >(sleep 1000; cat); echo 1"
        try await withThrowingTaskGroup(of: ChildProgram.End.self) { [limits] group in
            for _ in 0..<10 {
                group.addTask {
                    try await ChildProgram.run(["bash", "-c", script], input: [], limits: limits, linger: .seconds(60))
                }
            }
            for try await end in group { #expect(end.limit == .time) }
        }
    }

    @Test("a child that keeps writing does not keep the program running")
    func talkingChild() async throws {
        let end = try await shell("yes >&2 & echo 1")
        #expect(end.status == 0 && end.output == Array("1\n".utf8))
    }

    @Test("a program that exceeds its CPU time gets SIGTERM first, and fails although it exits with 0")
    func grace() async throws {
        var limits = ChildProgram.Limits()
        limits.processor = .milliseconds(100)
        let end = try await ChildProgram.run(
            ["/bin/sh", "-c", "trap 'echo bye; exit 0' TERM; while :; do :; done"], input: [], limits: limits,
            grace: .seconds(1_000))
        #expect(end.limit == .processor && end.status == 0 && end.output == Array("bye\n".utf8))
    }

    @Test("the memory of an orphan counts")
    func memoryOfOrphan() async throws {
        var limits = ChildProgram.Limits()
        limits.memory = 50 << 20
        let greedy = "setsid --fork sh -c '(head -c 200000000 /dev/zero; sleep 1000) | tail'; sleep 1000"
        #expect(try await shell(greedy, limits).limit == .memory)
    }

    @Test(
        "the memory of a thread's child counts, and pages that forked children share count once",
        .enabled(if: access("/usr/bin/python3", X_OK) == 0, "Python is not installed"))
    func memoryOfTree() async throws {
        var limits = ChildProgram.Limits()
        limits.memory = 100_000_000
        let threaded = """
            import subprocess, sys, threading
            child = [sys.executable, "-c", "import time; kept = b'x' * 200_000_000; time.sleep(1000)"]
            threading.Thread(target=subprocess.run, args=(child,)).start()
            """
        #expect(try await shell("exec /usr/bin/python3", input: Array(threaded.utf8), limits).limit == .memory)
        let forked = """
            import os, time
            kept = b"x" * 30_000_000
            for _ in range(4):
                if os.fork() == 0:
                    time.sleep(1)
                    os._exit(0)
            for _ in range(4): os.wait()
            """
        let end = try await shell("exec /usr/bin/python3", input: Array(forked.utf8), limits)
        #expect(end.limit == nil && end.status == 0)
    }

    @Test("a program inherits only its three streams, and no blocked signals")
    func inheritance() async throws {
        #expect(try await shell("ls /proc/$$/fd; true").output == Array("0\n1\n2\n".utf8))
        let end = try await ChildProgram.run(["grep", "SigBlk", "/proc/self/status"], input: [])
        #expect(end.output == Array("SigBlk:\t0000000000000000\n".utf8))
    }

    @Test("a program whose guardian is killed counts as killed")
    func lostGuardian() async throws {
        #expect(try await shell("read -r _; kill -9 $PPID; exec sleep 1000", input: [10]).signal == SIGKILL)
    }

    @Test("a program that there is not is an error that names it", .needsVfork)
    func unknown() async {
        let error = await #expect(throws: ChildProgramError.self) { try await ChildProgram.run(["no-such"], input: []) }
        #expect(error?.message == "no-such cannot be started: No such file or directory")
    }
}

extension Trait where Self == ConditionTrait {
    /// The thread sanitizer turns `vfork` into `fork`, so a child cannot report the error of its `exec`.
    static var needsVfork: Self { .enabled(if: dlsym(nil, "__tsan_init") == nil) }
}
