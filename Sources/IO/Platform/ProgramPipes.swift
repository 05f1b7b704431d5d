import CLibuv
import Glibc

/// The pipes of a program's standard input, output and error. Use them on a dedicated thread.
struct ProgramPipes: ~Copyable {
    /// The ends that the program gets, and those that the supervisor keeps. A closed end is -1.
    private(set) var childEnds: [Int32] = []
    private var ownEnds: [Int32] = []
    private var input: ArraySlice<UInt8>
    private var buffer = [UInt8](repeating: 0, count: 65_536)

    init(input: [UInt8]) { self.input = input[...] }

    deinit { for end in childEnds + ownEnds where end >= 0 { close(end) } }

    mutating func open() throws {
        for stream in 0..<3 {
            var ends: [Int32] = [-1, -1]
            let result = uv_pipe(&ends, 0, 0)
            guard result == 0 else {
                throw ChildProgramError("cannot create a pipe for a program: \(systemErrorText(-result))")
            }
            childEnds.append(ends[stream == 0 ? 0 : 1])
            ownEnds.append(ends[stream == 0 ? 1 : 0])
        }
        _ = fcntl(ownEnds[0], F_SETFL, O_NONBLOCK)
        // A program may exit without reading its input. The pending signal is discarded with this thread.
        var brokenPipe = sigset_t()
        sigemptyset(&brokenPipe)
        sigaddset(&brokenPipe, SIGPIPE)
        pthread_sigmask(SIG_BLOCK, &brokenPipe, nil)
    }

    var isOutputOpen: Bool { ownEnds[1] >= 0 }

    mutating func closeChildEnds() {
        for end in childEnds { close(end) }
        childEnds = []
    }

    /// Waits until a pipe or `other` is ready, then writes some input and reads some output.
    /// - Returns: whether any output was read, and whether `other` is readable.
    mutating func exchange(
        watching other: Int32, timeout: Duration, _ output: (Terminal.Stream, ArraySlice<UInt8>) -> Void
    ) -> (hasRead: Bool, otherIsReady: Bool) {
        var polled = (ownEnds + [other]).map { pollfd(fd: $0, events: Int16(POLLIN), revents: 0) }
        polled[0].events = Int16(POLLOUT)
        poll(&polled, 4, Int32(max(0, timeout / .milliseconds(1)).rounded(.up)))
        if polled[0].revents != 0 {
            let count = input.withUnsafeBytes { [end = ownEnds[0]] in write(end, $0.baseAddress, $0.count) }
            input = input.dropFirst(max(0, count))
            if input.isEmpty || count < 0 && errno != EAGAIN { closeOwnEnd(0) }
        }
        var hasRead = false
        for (index, stream) in [(1, Terminal.Stream.output), (2, .error)] where polled[index].revents != 0 {
            let count = buffer.withUnsafeMutableBytes { read(polled[index].fd, $0.baseAddress, $0.count) }
            if count > 0 {
                output(stream, buffer[..<count])
                hasRead = true
            } else if count == 0 || errno != EINTR {
                closeOwnEnd(index)
            }
        }
        return (hasRead, polled[3].revents != 0)
    }

    /// Reads no more than the largest pipe buffer, because another process could still be writing.
    mutating func drain(_ output: (Terminal.Stream, ArraySlice<UInt8>) -> Void) {
        for _ in 0..<16 { guard exchange(watching: -1, timeout: .zero, output).hasRead else { break } }
    }

    private mutating func closeOwnEnd(_ index: Int) {
        close(ownEnds[index])
        ownEnds[index] = -1
    }
}
