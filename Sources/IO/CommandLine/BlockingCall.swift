import FlotillaPOSIX

/// Makes a system call as if its descriptor blocked. Another process that shares a pipe can make it non-blocking.
/// - Parameter event: `POLLIN` or `POLLOUT`.
/// - Returns: the call's result. If that is negative, `errno` has the reason.
func blockingCall(on descriptor: Int32, until event: Int32, _ call: () -> Int) -> Int {
    while true {
        let result = call()
        guard result < 0, errno == EINTR || errno == EAGAIN else { return result }
        var request = pollfd(fd: descriptor, events: Int16(event), revents: 0)
        if errno == EAGAIN { poll(&request, 1, -1) }
    }
}
