/// A program that is given its input, and whose output is collected until it exits.
package enum ChildProgram {
    /// How a program ended.
    package struct End: Hashable, Sendable {
        package var output: [UInt8] = []
        /// The end of what it wrote to standard error.
        package var errors: [UInt8] = []
        /// Its exit status; nil if a signal killed it.
        package var status: Int32?
        package var signal: Int32?
        /// The limit that it exceeded.
        package var limit: Limit?
        /// Whether it left a process behind that still held its standard output when it was stopped.
        package var mayLackOutput: Bool { bytesAtExit != nil }
        /// In that case, the size of its output when it exited.
        var bytesAtExit: Int?
    }

    /// The joint limits of a program and its descendants. A program that exceeds a limit is stopped.
    package struct Limits: Hashable, Sendable {
        package var time: Duration?
        package var processor: Duration?
        /// In bytes. Shared pages count once.
        package var memory: Int?
        /// The size limit of standard output, in bytes.
        package var output = 8 << 20

        package init() {}
    }

    package enum Limit: String, Sendable { case time, processor, memory, output }

    private static let errorBytesMax = 4_096

    /// Runs a program until it and all its descendants have exited. Cancelling the task stops it.
    /// - Parameters:
    ///   - words: the program, which is looked up in PATH, and its arguments.
    ///   - environment: added to this process's own; nil removes a variable.
    ///   - directory: the working directory; nil for this process's own.
    ///   - grace: the time from SIGTERM to SIGKILL.
    ///   - linger: how long a descendant, such as `tee`, may continue to write the output after a successful exit.
    /// - Throws: `ChildProgramError` if it cannot be started.
    package static func run(
        _ words: [String], input: [UInt8], environment: [String: String?] = [:], directory: String? = nil,
        limits: Limits = Limits(), grace: Duration = .zero, linger: Duration = .zero
    ) async throws -> End {
        let policy = ProgramSupervisor.Policy(
            limits: limits, measureInterval: .milliseconds(50), grace: { grace }, directory: directory, linger: linger)
        let end = try await ProgramSupervisor.with(policy) { supervisor in
            var (output, errors) = ([UInt8](), [UInt8]())
            var end = try supervisor.run(words, environment: environment, input: input, started: {}, exited: { _ in }) {
                stream, bytes in
                if stream == .output { output += bytes } else { errors = (errors + bytes).suffix(errorBytesMax) }
            }
            // A process that never ends is more likely a monitor than a filter, and would spoil the result.
            if let count = end.bytesAtExit, count > 0 { output = Array(output.prefix(count)) }
            (end.output, end.errors) = (output, errors)
            return end
        }
        try Task.checkCancellation()
        return end
    }
}

/// Why a program could not be started, or was stopped.
package struct ChildProgramError: Error, Hashable, Sendable, CustomStringConvertible {
    package var message: String
    package var description: String { message }
    init(_ message: String) { self.message = message }
}
