import CLibuv
import Glibc

/// How programs begin, are read, and are laid to rest; for a thread that does nothing else meanwhile.
enum ProgramStart {
    /// - Parameters:
    ///   - words: the program, looked for in PATH, and its arguments.
    ///   - environment: added to this process's own; nil leaves a variable out.
    ///   - descriptors: become its standard input, output and error output.
    ///   - group: the process group that it enters; 0 for one of its own.
    /// - Throws: `ChildProgramError`.
    static func spawn(
        _ words: [String], _ environment: [String: String?], on descriptors: [Int32], group: pid_t = 0
    ) throws -> pid_t {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for (index, end) in descriptors.enumerated() {
            posix_spawn_file_actions_adddup2(&actions, end, Int32(index))
        }
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setpgroup(&attributes, group)
        // Threads of this process block signals, which a child would inherit; it ignores SIGPIPE as well.
        var (none, pipe) = (sigset_t(), sigset_t())
        sigemptyset(&none)
        sigemptyset(&pipe)
        sigaddset(&pipe, SIGPIPE)
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setsigdefault(&attributes, &pipe)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETPGROUP) | Int16(POSIX_SPAWN_SETSIGMASK) | Int16(POSIX_SPAWN_SETSIGDEF))
        var arguments = words.map { strdup($0) } + [nil]
        var variables = Self.variables(adding: environment).map { strdup($0) } + [nil]
        defer { for pointer in arguments + variables { free(pointer) } }
        var pid: pid_t = 0
        let outcome = posix_spawnp(&pid, words[0], &actions, &attributes, &arguments, &variables)
        guard outcome == 0 else {
            throw ChildProgramError("\(words[0]) cannot be started: \(systemErrorText(outcome))")
        }
        return pid
    }

    private static func variables(adding added: [String: String?]) -> [String] {
        var (result, next) = ([String](), environ)
        while let entry = next.pointee {
            let text = String(cString: entry)
            if !added.keys.contains(where: { text.hasPrefix($0 + "=") }) { result.append(text) }
            next += 1
        }
        return result + added.compactMap { name, value in value.map { "\(name)=\($0)" } }.sorted()
    }

    /// A program may end before it has read its input. The calling thread ends with what it has of that signal.
    static func blockBrokenPipes() {
        var brokenPipe = sigset_t()
        sigemptyset(&brokenPipe)
        sigaddset(&brokenPipe, SIGPIPE)
        pthread_sigmask(SIG_BLOCK, &brokenPipe, nil)
    }

    /// It stays there to be waited for.
    static func hasEnded(_ pid: pid_t) -> Bool {
        var info = siginfo_t()
        return waitid(P_PID, id_t(pid), &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_signo != 0
    }

    /// Waits for its end.
    static func reap(_ pid: pid_t) -> (status: Int32?, signal: Int32?) {
        var status: Int32 = 0
        while waitpid(pid, &status, 0) < 0, errno == EINTR {}
        let signal = status & 0x7F
        return signal == 0 ? (status >> 8 & 0xFF, nil) : (nil, signal)
    }

    /// - Returns: whether more may come.
    static func read(_ descriptor: Int32, into bytes: inout [UInt8]) -> Bool {
        let room = 65_536
        var buffer = [UInt8](repeating: 0, count: room)
        let count = Glibc.read(descriptor, &buffer, room)
        if count > 0 { bytes += buffer[..<count] }
        return count > 0 || count < 0 && (errno == EAGAIN || errno == EINTR)
    }
}

/// Why a program has not begun.
package struct ChildProgramError: Error, Hashable, Sendable, CustomStringConvertible {
    package var message: String
    package var description: String { message }
    init(_ message: String) { self.message = message }
}

/// The three pipes of a program, whose ends are closed once.
struct ProgramPipes {
    struct Pipe {
        var (read, write): (Int32, Int32) = (-1, -1)

        mutating func open() throws {
            var ends: [Int32] = [-1, -1]
            // Closed in programs that others start at the same moment.
            let result = uv_pipe(&ends, 0, 0)
            guard result == 0 else {
                throw ChildProgramError("cannot create a pipe for a program: \(systemErrorText(-result))")
            }
            (read, write) = (ends[0], ends[1])
        }

        mutating func closeRead() {
            if read >= 0 { Glibc.close(read) }
            read = -1
        }
        mutating func closeWrite() {
            if write >= 0 { Glibc.close(write) }
            write = -1
        }
    }
    var (input, output, errors) = (Pipe(), Pipe(), Pipe())

    mutating func open() throws {
        try input.open()
        try output.open()
        try errors.open()
        _ = fcntl(input.write, F_SETFL, O_NONBLOCK)
    }

    /// What the program gets.
    var childEnds: [Int32] { [input.read, output.write, errors.write] }

    mutating func closeChildEnds() {
        input.closeRead()
        output.closeWrite()
        errors.closeWrite()
    }

    mutating func close() {
        for path in [\ProgramPipes.input, \.output, \.errors] {
            self[keyPath: path].closeRead()
            self[keyPath: path].closeWrite()
        }
    }
}
