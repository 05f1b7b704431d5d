import CPlatform
import Glibc

/// What another thread writes to so that a loop's poll returns: an eventfd.
///
/// It is not `uv_async_send`, behind which the woken thread spins until the sender has left that call, and which needs a
/// handle that is known to be open: this lives as long as the loop object, so it may be sent at any time and under no lock.
package final class WakeSignal: Sendable {
    package let descriptor: Int32

    package init() throws(LoopError) {
        descriptor = eventfd(0, Int32(EFD_NONBLOCK | EFD_CLOEXEC))
        guard descriptor >= 0 else {
            throw LoopError(
                .cannotStart,
                "cannot create an eventfd: \(systemErrorText(errno)); raise the limit on open files (ulimit -n)")
        }
    }

    deinit { close(descriptor) }

    /// Makes the poll return, or the next one. Any thread.
    package func send() {
        var one: UInt64 = 1
        // It can only fail when 2^64 - 2 wake-ups wait already, and then the poll returns anyway.
        while write(descriptor, &one, MemoryLayout<UInt64>.size) < 0, errno == EINTR {}
    }

    /// Blocks until something was sent, and does not take it. A signal handler may end the wait early.
    /// - Parameter milliseconds: negative for no limit.
    /// - Returns: whether something was sent.
    @discardableResult
    package func wait(milliseconds: Int32) -> Bool {
        var entry = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        return poll(&entry, 1, milliseconds) > 0
    }

    /// What was sent is seen. The loop's thread.
    /// - Returns: whether something was sent.
    @discardableResult
    package func take() -> Bool {
        var count: UInt64 = 0
        while read(descriptor, &count, MemoryLayout<UInt64>.size) < 0, errno == EINTR {}
        return count > 0
    }
}
