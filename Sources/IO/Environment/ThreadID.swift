public import FlotillaPOSIX

/// Identifies a running thread.
@usableFromInline
package struct ThreadID: Equatable, @unchecked Sendable {
    @usableFromInline let handle: pthread_t

    /// The calling thread.
    @inlinable
    package init() { handle = pthread_self() }

    @inlinable
    package static func == (a: ThreadID, b: ThreadID) -> Bool { a.handle == b.handle }
}
