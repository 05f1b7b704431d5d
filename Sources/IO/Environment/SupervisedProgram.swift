import FlotillaPOSIX

/// A program that runs until it is ended, and whose output is taken line by line. It and all that it has started are
/// gone when this returns, and also when this process is killed.
package final class SupervisedProgram: Sendable {
    /// Longer lines come in parts.
    package static let lineBytesMax = 4_096
    /// How often it is looked whether a program has ended whose output another one holds open, and once it is to end.
    private static let lookInterval: Duration = .seconds(1)
    private static let lookIntervalAtTheEnd: Duration = .milliseconds(20)

    private struct State {
        /// The process group, while there is one: no signal goes to a stranger.
        var group: pid_t?
        /// Wakes the thread.
        var bell: Int32?
        /// When it was asked to end.
        var askedAt: ContinuousClock.Instant?
    }

    private let state = Lock(State())

    private init() {}

    /// Runs a program until it ends. Where the task is cancelled the program is sent SIGTERM, and what is left of it
    /// after `patience` is killed: it is asked for again and again from then on, since it may become less.
    /// - Parameters:
    ///   - words: the program, looked for in PATH, and its arguments.
    ///   - environment: added to this process's own; nil leaves a variable out.
    ///   - started: called once it runs.
    ///   - output: takes the lines, on a thread that waits for it, and so does the program.
    ///   - memory: what it and all that it has started may take, in bytes.
    /// - Returns: what it exited with, or the signal that ended it.
    /// - Throws: `ChildProgramError` where it cannot be started, or took too much.
    package static func run(
        _ words: [String], environment: [String: String?] = [:], memory: Int? = nil,
        patience: @escaping @Sendable () -> Duration,
        started: @escaping @Sendable () -> Void = {}, output: @escaping @Sendable (_ line: String) -> Void
    ) async throws -> (status: Int32?, signal: Int32?) {
        let program = SupervisedProgram()
        return try await withTaskCancellationHandler {
            try await onThread("flotilla-serve") {
                try program.run(words, environment, memory, patience, started, output)
            }
        } onCancel: {
            program.end(atOnce: patience() <= .zero)
        }
    }

    private func end(atOnce isUrgent: Bool) {
        state.withLock { state in
            guard state.askedAt == nil else { return }
            state.askedAt = .now
            if let group = state.group { _ = FlotillaPOSIX.kill(-group, isUrgent ? SIGKILL : SIGTERM) }
            var byte: UInt8 = 0
            if let bell = state.bell { _ = write(bell, &byte, 1) }
        }
    }

    private func kill() { state.withLock { $0.group.map { _ = FlotillaPOSIX.kill(-$0, SIGKILL) } } }

    // MARK: On a thread of its own

    private func run(
        _ words: [String], _ environment: [String: String?], _ memory: Int?, _ patience: () -> Duration,
        _ started: () -> Void, _ output: (String) -> Void
    ) throws -> (status: Int32?, signal: Int32?) {
        ProgramStart.blockBrokenPipes()
        var (pipes, leash, bell) = (ProgramPipes(), ProgramPipes.Pipe(), ProgramPipes.Pipe())
        defer {
            pipes.close()
            leash.closeRead()
            leash.closeWrite()
            bell.closeRead()
            bell.closeWrite()
        }
        try pipes.open()
        try leash.open()
        try bell.open()
        let guardian = try Self.startGuardian(on: leash.read)
        state.withLock { ($0.group, $0.bell) = (guardian, bell.write) }
        defer {
            kill()
            state.withLock { state in
                _ = ProgramStart.reap(guardian)
                (state.group, state.bell) = (nil, nil)
            }
        }
        // Under the lock: whoever asks it to end does so before it begins, or finds it.
        let pid = try state.withLock { state in
            guard state.askedAt == nil else { throw CancellationError() }
            return try ProgramStart.spawn(words, environment, on: pipes.childEnds, group: guardian)
        }
        started()
        pipes.closeChildEnds()
        pipes.input.closeWrite()
        let isTooLarge = follow(pid, memory, &pipes, bell.read, patience, output)
        let end = ProgramStart.reap(pid)
        if let memory, isTooLarge { throw ChildProgramError("it exceeded its memory limit of \(memory) bytes") }
        return end
    }

    /// Founds the program's process group, and ends all of it when this process is gone: the other end of its input is
    /// closed then.
    private static func startGuardian(on input: Int32) throws -> pid_t {
        let nothing = open("/dev/null", O_WRONLY | O_CLOEXEC)
        guard nothing >= 0 else { throw ChildProgramError("/dev/null cannot be opened: \(systemErrorText(errno))") }
        defer { close(nothing) }
        let script = "trap '' HUP INT TERM; read -r _; kill -KILL 0"
        return try ProgramStart.spawn(["/bin/sh", "-c", script], [:], on: [input, nothing, nothing])
    }

    /// Hands over what the program writes until it has ended, and sees to it that it does in time.
    /// - Returns: whether it took too much memory.
    private func follow(
        _ pid: pid_t, _ memory: Int?, _ pipes: inout ProgramPipes, _ bell: Int32, _ patience: () -> Duration,
        _ output: (String) -> Void
    ) -> Bool {
        var (lines, errorLines) = (LineSplitter(), LineSplitter())
        var (isTooLarge, nextLook) = (false, ContinuousClock.now)
        var pause: Duration = .milliseconds(1)
        while true {
            let deadline = state.withLock { $0.askedAt }.map { $0 + patience() }
            let rest = deadline.map { ContinuousClock.now.duration(to: $0) } ?? Self.lookInterval
            let hasEnded = ProgramStart.hasEnded(pid)
            if let memory, !hasEnded, nextLook <= .now {
                isTooLarge = isTooLarge || ProcessTree.residentBytes(of: pid) > memory
                nextLook = .now + Self.lookInterval
                if isTooLarge { kill() }
            }
            // Of what it has started nothing more is to come.
            if hasEnded || rest <= .zero { kill() }
            var polled = [
                // One that was rung stays so: it has done what it is for.
                pollfd(fd: deadline == nil ? bell : -1, events: Int16(POLLIN), revents: 0),
                pollfd(fd: pipes.output.read, events: Int16(POLLIN), revents: 0),
                pollfd(fd: pipes.errors.read, events: Int16(POLLIN), revents: 0),
            ]
            // Mostly it closes its output a moment before it ends. Some go on without.
            let isSilent = pipes.output.read < 0 && pipes.errors.read < 0
            let wait: Duration =
                hasEnded
                ? .zero : deadline != nil ? Self.lookIntervalAtTheEnd : min(rest, isSilent ? pause : Self.lookInterval)
            if isSilent { pause = min(pause * 2, Self.lookInterval) }
            poll(&polled, 3, Int32(max(.zero, wait) / .milliseconds(1)))
            if polled[1].revents != 0, !lines.read(pipes.output.read, output) { pipes.output.closeRead() }
            if polled[2].revents != 0, !errorLines.read(pipes.errors.read, output) { pipes.errors.closeRead() }
            if hasEnded { break }
        }
        lines.finish(output)
        errorLines.finish(output)
        return isTooLarge
    }
}

/// Makes lines of bytes that come in any portions.
struct LineSplitter {
    private var rest: [UInt8] = []

    /// - Returns: whether more may come.
    mutating func read(_ descriptor: Int32, _ output: (String) -> Void) -> Bool {
        let mayGoOn = ProgramStart.read(descriptor, into: &rest)
        split(output)
        return mayGoOn
    }

    mutating func add(_ bytes: [UInt8], _ output: (String) -> Void) {
        rest += bytes
        split(output)
    }

    private mutating func split(_ output: (String) -> Void) {
        var start = 0
        while start < rest.count {
            let part = rest[start...].prefix(SupervisedProgram.lineBytesMax)
            if let end = part.firstIndex(of: UInt8(ascii: "\n")) {
                say(rest[start..<end], output)
                start = end + 1
            } else if part.count == SupervisedProgram.lineBytesMax {
                say(part, output)
                start = part.endIndex
            } else {
                break
            }
        }
        rest.removeFirst(start)
    }

    /// What is left has no end.
    mutating func finish(_ output: (String) -> Void) {
        if !rest.isEmpty { say(rest[...], output) }
        rest = []
    }

    private func say(_ line: ArraySlice<UInt8>, _ output: (String) -> Void) {
        let line = line.last == UInt8(ascii: "\r") ? line.dropLast() : line
        if !line.isEmpty { output(String(decoding: line, as: UTF8.self)) }
    }
}
