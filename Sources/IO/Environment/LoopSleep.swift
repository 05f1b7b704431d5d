extension Loop {
    /// Suspends the calling task, not the loop, until the loop's clock reaches `deadline`. Any task can call it.
    ///
    /// If the loop has shut down, only cancellation wakes the task.
    /// - Throws: `CancellationError` as soon as the task is cancelled. The timer is then cancelled too.
    public func sleep(until deadline: MonotonicTime) async throws {
        guard now < deadline else { return try Task.checkCancellation() }
        let (woken, cancel) = promise(fulfilledAt: deadline, with: ())
        do {
            try await woken.wait()
        } catch {
            cancel()
            throw error
        }
    }

    /// Suspends for at least `duration`; see `sleep(until:)`.
    public func sleep(for duration: Duration) async throws {
        try await sleep(until: now.advanced(by: duration))
    }

    /// Returns a promise that is fulfilled with `value` at `deadline`, unless it is fulfilled earlier. Any thread.
    /// - Returns: the promise, and a closure that cancels the timer. Any thread can call the closure, which has no
    ///   effect after the deadline.
    public func promise<Value: Sendable>(
        _ promise: Promise<Value> = Promise<Value>(), fulfilledAt deadline: MonotonicTime,
        with value: Value
    ) -> (promise: Promise<Value>, cancel: @Sendable () -> Void) {
        let timer = Lock<TimerToken?>(nil)
        execute {
            let token = self.schedule(at: deadline) { promise.fulfill(value) }
            timer.withLock { $0 = token }
        }
        // `execute` keeps the order of calls that follow one another, so this runs after the timer was set.
        return (promise, { self.execute { timer.withLock { $0 }.map(self.cancel) } })
    }
}
