package import FlotillaIO

/// The replacements for signals and a terminal, for a worker inside another program.
package struct WorkerEmbedding: Sendable {
    let stop: Promise<Void>
    let logger: FlotillaLogger
    /// Called once the worker has registered its workflows, or has found that no node responds.
    let didStart: @Sendable () -> Void
    let worker = Lock<StreamWorker?>(nil)

    /// - Parameter stop: stops the worker gracefully, as SIGTERM does. Nobody else may wait for it.
    package init(stop: Promise<Void>, logger: FlotillaLogger, didStart: @escaping @Sendable () -> Void) {
        (self.stop, self.logger, self.didStart) = (stop, logger, didStart)
    }

    package func setStalled(_ isStalled: Bool) { worker.withLock { $0 }?.setStalled(isStalled) }

    /// Runs `body`, and cancels it when the worker is to stop.
    func untilStopped(_ body: @escaping @Sendable () async throws -> Void) async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await body() }
            group.addTask {
                try await stop.wait()
                throw CancellationError()
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }
}
