import FlotillaPOSIX

/// A program that is given its input, and whose output is read until it ends. Whatever happens, it and all that it has
/// started are gone then.
package final class ChildProgram: Sendable {
    /// How a program ended.
    package struct End: Hashable, Sendable {
        package var output: [UInt8] = []
        /// The last of what it wrote to standard error.
        package var errors: [UInt8] = []
        /// What it exited with; nil where a signal ended it.
        package var status: Int32?
        package var signal: Int32?
        /// Which of its limits it went beyond.
        package var limit: Limit?
    }

    /// What a program may take. Beyond it, it is ended.
    package struct Limits: Hashable, Sendable {
        package var time: Duration?
        /// Of processors, taken by it and by all that it has started.
        package var processor: Duration?
        /// Resident, of it and of all that it has started, in bytes.
        package var memory: Int?
        /// Of its output, in bytes.
        package var output = 8 << 20

        package init() {}
    }

    package enum Limit: String, Sendable { case time, processor, memory, output }

    /// Nil before the start and after the end, so that no signal goes to a stranger.
    private let pid = Lock<pid_t?>(nil)
    private let isCancelled = Lock(false)

    private static let errorBytesMax = 4_096
    private static let lookInterval: Int32 = 50
    /// Most programs close their output when they end.
    private static let lookIntervalAtTheEnd: Int32 = 5

    private init() {}

    /// Runs a program to its end. Ends it where the task is cancelled.
    /// - Parameters:
    ///   - words: the program, looked for in PATH, and its arguments.
    ///   - environment: added to this process's own; nil leaves a variable out.
    /// - Throws: `ChildProgramError` where it cannot be started.
    package static func run(
        _ words: [String], input: [UInt8], environment: [String: String?] = [:], limits: Limits = Limits()
    ) async throws -> End {
        let program = ChildProgram()
        return try await withTaskCancellationHandler {
            let end = try await onThread("flotilla-task") {
                try program.run(words, input, environment, limits)
            }
            try Task.checkCancellation()
            return end
        } onCancel: {
            program.cancel()
        }
    }

    private func cancel() {
        isCancelled.withLock { $0 = true }
        kill()
    }

    /// The whole group: a shell's children are not the shell.
    private func kill() { pid.withLock { $0.map { _ = FlotillaPOSIX.kill(-$0, SIGKILL) } } }

    // MARK: On a thread of its own

    private func run(
        _ words: [String], _ input: [UInt8], _ environment: [String: String?], _ limits: Limits
    ) throws -> End {
        ProgramStart.blockBrokenPipes()
        var pipes = ProgramPipes()
        defer { pipes.close() }
        try pipes.open()
        let pid = try ProgramStart.spawn(words, environment, on: pipes.childEnds)
        self.pid.withLock { $0 = pid }
        pipes.closeChildEnds()
        if isCancelled.withLock({ $0 }) { kill() }
        var end = exchange(pid, &pipes, input, limits)
        // What it has started may go on without it.
        kill()
        self.pid.withLock { pid in
            (end.status, end.signal) = ProgramStart.reap(pid ?? 0)
            pid = nil
        }
        return end
    }

    /// Writes and reads until the program has ended, which may be long after it has closed its output.
    private func exchange(_ pid: pid_t, _ pipes: inout ProgramPipes, _ input: [UInt8], _ limits: Limits) -> End {
        var (end, sent) = (End(), 0)
        let start = ContinuousClock.now
        if input.isEmpty { pipes.input.closeWrite() }
        while pipes.output.read >= 0 || pipes.errors.read >= 0 || !ProgramStart.hasEnded(pid) {
            let isClosed = pipes.output.read < 0 && pipes.errors.read < 0
            var polled = [
                pollfd(fd: pipes.input.write, events: Int16(POLLOUT), revents: 0),
                pollfd(fd: pipes.output.read, events: Int16(POLLIN), revents: 0),
                pollfd(fd: pipes.errors.read, events: Int16(POLLIN), revents: 0),
            ]
            let count = poll(&polled, 3, isClosed ? Self.lookIntervalAtTheEnd : Self.lookInterval)
            guard count >= 0 || errno == EINTR else { break }
            // What it has started may hold its output open.
            if count == 0, ProgramStart.hasEnded(pid) { break }
            if polled[0].revents != 0 {
                let count = input[sent...].withUnsafeBytes {
                    write(pipes.input.write, $0.baseAddress, min($0.count, 65_536))
                }
                sent += max(0, count)
                // A program need not read all of it.
                if sent == input.count || count < 0 && errno != EAGAIN { pipes.input.closeWrite() }
            }
            if polled[1].revents != 0, !ProgramStart.read(pipes.output.read, into: &end.output) {
                pipes.output.closeRead()
            }
            if polled[2].revents != 0, !ProgramStart.read(pipes.errors.read, into: &end.errors) {
                pipes.errors.closeRead()
            }
            end.errors.removeFirst(max(0, end.errors.count - Self.errorBytesMax))
            guard end.limit == nil else { continue }
            if end.output.count > limits.output { end.limit = .output }
            if let time = limits.time, start.duration(to: .now) > time { end.limit = .time }
            if let most = limits.processor, ProcessTree.processorTime(of: pid) > most { end.limit = .processor }
            if let memory = limits.memory, ProcessTree.residentBytes(of: pid) > memory { end.limit = .memory }
            if end.limit != nil { kill() }
        }
        return end
    }
}
