import Glibc

/// What standard output and error can show, and the way to write to them. Each write is one call, so that lines of
/// several threads do not mix.
package enum Terminal {
    /// A stream that a person or a file reads.
    package enum Stream: Int32, Sendable {
        case output = 1
        case error = 2
    }

    /// Keeps files and sockets from getting the numbers of closed standard streams, and with them the program's text.
    /// Using such a stream still fails. Call it before anything is opened.
    package static func reserveClosedStreams() {
        for descriptor in STDIN_FILENO...STDERR_FILENO where fcntl(descriptor, F_GETFD) < 0 {
            _ = open("/dev/null", descriptor == STDIN_FILENO ? O_WRONLY : O_RDONLY)
        }
    }

    /// Makes a write beyond `ulimit -f` fail like one to a full disk, instead of killing the process.
    /// Unlike SIG_IGN, a handler is not passed on to programs.
    package static func ignoreFileSizeSignal() { signal(SIGXFSZ) { _ in } }

    package static func isInteractive(_ stream: Stream) -> Bool { isatty(stream.rawValue) == 1 }

    /// Colours are for terminals, unless the reader said NO_COLOR (no-color.org) or the terminal is a dumb one.
    package static func usesColor(_ stream: Stream) -> Bool {
        isInteractive(stream) && (environment("NO_COLOR") ?? "").isEmpty
            && environment("TERM") != "dumb"
    }

    /// Whether systemd's journal reads the stream: it names the stream's device and inode in JOURNAL_STREAM
    /// (systemd.exec(5)).
    package static func isJournal(_ stream: Stream) -> Bool {
        var status = stat()
        guard let journal = environment("JOURNAL_STREAM"), fstat(stream.rawValue, &status) == 0 else { return false }
        return journal == "\(status.st_dev):\(status.st_ino)"
    }

    /// Whether standard error goes where standard output goes, as after `2>&1` or under `nohup`.
    package static var mergesStreams: Bool {
        var (output, error) = (stat(), stat())
        return fstat(STDOUT_FILENO, &output) == 0 && fstat(STDERR_FILENO, &error) == 0
            && (output.st_dev, output.st_ino) == (error.st_dev, error.st_ino)
    }

    /// The position of the first argument that is not UTF-8. `CommandLine.arguments` has replaced its bytes.
    package static var firstInvalidArgument: Int? {
        (1..<max(1, Int(CommandLine.argc))).first { position in
            CommandLine.unsafeArgv[position].map { String(validatingCString: $0) == nil } ?? false
        }
    }

    /// Columns of the terminal; 80 where there is none.
    package static func width(_ stream: Stream) -> Int {
        var size = winsize()
        guard ioctl(stream.rawValue, UInt(TIOCGWINSZ), &size) == 0, size.ws_col > 0 else {
            return 80
        }
        return Int(size.ws_col)
    }

    /// Writes text with its control characters escaped, since any part of it may come from outside.
    package static func write(_ text: String, to stream: Stream = .output) {
        writeRaw(text.escapedForTerminals, to: stream)
    }

    /// Writes this program's own text, which may have colors. `checkOutput` reports a failure of standard output.
    package static func writeRaw(_ text: String, to stream: Stream = .output) {
        // Output with a hole would look complete.
        if stream == .output, outputError.withLock({ $0 }) != nil { return }
        var text = text
        text.withUTF8 { buffer in
            var written = 0
            while written < buffer.count {
                let count = blockingCall(on: stream.rawValue, until: POLLOUT) {
                    Glibc.write(stream.rawValue, buffer.baseAddress! + written, buffer.count - written)
                }
                guard count > 0 else { return noteFailure(count == 0 ? EIO : errno, of: stream) }
                written += count
            }
        }
    }

    /// Some of the standard output has not been written.
    package struct LostOutput: Error, CustomStringConvertible {
        let errno: Int32

        /// The reader has closed the pipe, as `head` does.
        package var isUnwanted: Bool { errno == EPIPE }
        package var description: String { "cannot write to standard output: \(systemErrorText(errno))" }
    }

    /// - Throws: if anything that was written to standard output has been lost.
    package static func checkOutput() throws(LostOutput) {
        // A network file system may report a failed write only when a descriptor is closed.
        let copy = fcntl(Stream.output.rawValue, F_DUPFD_CLOEXEC, 3)
        if copy >= 0, close(copy) != 0, errno != EINTR { noteFailure(errno, of: .output) }
        if let number = outputError.withLock({ $0 }) { throw LostOutput(errno: number) }
    }

    private static let outputError = Lock<Int32?>(nil)

    private static func noteFailure(_ number: Int32, of stream: Stream) {
        if stream == .output { outputError.withLock { $0 = $0 ?? number } }
    }

    package static func writeLine(_ line: String, to stream: Stream = .output) {
        write(line + "\n", to: stream)
    }

    package static var workingDirectory: String {
        guard let path = getcwd(nil, 0) else { return "/" }
        defer { free(path) }
        return String(cString: path)
    }

    package static func environment(_ name: String) -> String? {
        getenv(name).map { String(cString: $0) }
    }

    /// Of all variables that are set.
    package static var environmentNames: [String] {
        var (names, next) = ([String](), environ)
        while let entry = next.pointee {
            names.append(String(String(cString: entry).prefix { $0 != "=" }))
            next += 1
        }
        return names
    }
}
