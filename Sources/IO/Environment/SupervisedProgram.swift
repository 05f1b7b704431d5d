/// A long-running program whose output is delivered line by line.
package enum SupervisedProgram {
    /// Longer lines are split.
    package static let lineBytesMax = 4_096

    /// Runs a program until it and all its descendants have exited. Cancelling the task stops it.
    /// - Parameters:
    ///   - words: the program, which is looked up in PATH, and its arguments.
    ///   - environment: added to this process's own; nil removes a variable.
    ///   - directory: the working directory; nil for this process's own.
    ///   - memory: the bytes that the program and its descendants may use together.
    ///   - grace: the time from SIGTERM to SIGKILL. It is read repeatedly, and may shrink.
    ///   - started: called once the program runs.
    ///   - exited: called if it exits by itself, before its descendants have been stopped.
    ///   - output: takes the lines. The program blocks while this function does.
    /// - Returns: its exit status, or the signal that killed it.
    /// - Throws: `ChildProgramError` if it cannot be started, exceeds its memory, or outlives its lease.
    package static func run(
        _ words: [String], environment: [String: String?] = [:], directory: String? = nil, memory: Int? = nil,
        lease: ProgramLease? = nil, grace: @escaping @Sendable () -> Duration,
        started: @escaping @Sendable () -> Void = {},
        exited: @escaping @Sendable (_ status: Int32?, _ signal: Int32?) -> Void = { _, _ in },
        output: @escaping @Sendable (_ line: String) -> Void
    ) async throws -> (status: Int32?, signal: Int32?) {
        var limits = ChildProgram.Limits()
        (limits.memory, limits.output) = (memory, .max)
        let policy = ProgramSupervisor.Policy(
            limits: limits, measureInterval: .seconds(1), grace: grace, lease: lease, directory: directory)
        let end = try await ProgramSupervisor.with(policy) { supervisor in
            var (lines, errorLines) = (LineSplitter(), LineSplitter())
            defer {
                lines.finish(output)
                errorLines.finish(output)
            }
            return try supervisor.run(
                words, environment: environment, input: [], started: started, exited: { exited($0.status, $0.signal) }
            ) { stream, bytes in
                if stream == .output { lines.add(bytes, output) } else { errorLines.add(bytes, output) }
            }
        }
        if end.limit == .time { throw ChildProgramError("its lease expired") }
        if let memory, end.limit == .memory {
            throw ChildProgramError("it exceeded its memory limit of \(memory) bytes")
        }
        return (end.status, end.signal)
    }
}

/// A lease that a program must not outlive, even if this process is suspended.
package struct ProgramLease: Sendable {
    let margin: Duration
    let remaining: @Sendable () -> Duration

    /// - Parameters:
    ///   - margin: the program gets SIGTERM this long after the lease has expired, and SIGKILL after twice as long. The
    ///     first delay lets a holder that is awake stop the program itself.
    ///   - remaining: the time until the lease expires, which is negative afterwards.
    package init(margin: Duration, remaining: @escaping @Sendable () -> Duration) {
        (self.margin, self.remaining) = (margin, remaining)
    }
}

/// Makes lines of bytes that come in any portions.
struct LineSplitter {
    private var rest: [UInt8] = []

    mutating func add(_ bytes: some Sequence<UInt8>, _ output: (String) -> Void) {
        rest += bytes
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
