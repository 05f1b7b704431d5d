import CPlatform
import Glibc

/// Whether the process belongs to a program in another language, which has loaded this code as a library.
///
/// Such a host owns its signals and its resource limits, so nothing here changes them. It may also fork without exec.
package enum Embedding {
    /// Call it before any thread starts.
    package static func begin() { flotilla_platform_embed() }

    package static var isEmbedded: Bool { flotilla_platform_is_embedded() != 0 }

    /// Whether the process was forked after `begin`. It then has none of this library's threads, and no usable lock.
    package static var isFork: Bool { flotilla_platform_is_fork() != 0 }

    /// A fork that kept a lock or a listener would keep a killed node from restarting. One that kept a connection would keep
    /// the peer from noticing the node's end.
    /// - Parameter closes: false before the descriptor is closed.
    static func closeInForks(_ descriptor: Int32, _ closes: Bool = true) {
        flotilla_platform_close_in_forks(descriptor, closes ? 1 : 0)
    }

    /// RocksDB's static destructors wait for threads that a fork lacks. Call this once a database has started them.
    static func skipDestructorsInForks() { flotilla_platform_end_forks_here() }

    /// Makes a write to a closed connection fail on the calling thread, whatever the host does with SIGPIPE.
    static func blockBrokenPipes() {
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, SIGPIPE)
        pthread_sigmask(SIG_BLOCK, &signals, nil)
    }
}
