import FlotillaIO

/// An actor that lives on a loop: the loop is its executor.
protocol LoopConfined: Actor {
    nonisolated var loop: any Loop { get }
}

extension LoopConfined {
    /// As `assumeIsolated`, which asks the runtime, which asks the executor's class, whether this is the right thread: here
    /// the loop itself is asked. That is one look at a thread-local, and a message goes through dozens of these.
    ///
    /// Traps anywhere but on the loop.
    @inline(__always)
    nonisolated func assumeOnLoop<R: Sendable, Failure: Error>(
        _ body: (isolated Self) throws(Failure) -> R
    ) throws(Failure) -> R {
        loop.preconditionOnLoop()
        let entry = IsolatedEntry<Self, R, Failure> { actor, body throws(Failure) in try body(actor) }
        return try unsafeBitCast(entry, to: PlainEntry<Self, R, Failure>.self).call(self, body)
    }
}

// Both hold the same function, since isolation is no part of how one is called. The standard library casts `body` itself,
// which has to escape for that, and allocates twice.
private struct IsolatedEntry<Confined: Actor, R, Failure: Error> {
    let call: (isolated Confined, (isolated Confined) throws(Failure) -> R) throws(Failure) -> R
}

private struct PlainEntry<Confined: Actor, R, Failure: Error> {
    let call: (Confined, (isolated Confined) throws(Failure) -> R) throws(Failure) -> R
}
