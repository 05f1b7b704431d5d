import FlotillaIO
import Testing

@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("The wake-ups of an executor") struct RunExecutorWakeTests {
    /// Wakes the executor during its first answer, as an outcome from another thread may.
    private final class Host: RunExecutorHost {
        let mark: TrapMark? = nil
        let askCount = Lock(0)
        private let executor: RunExecutor

        init(_ executor: RunExecutor) { self.executor = executor }

        func functionIsIdle() -> Bool {
            let isFirst = askCount.withLock { count in
                count += 1
                return count == 1
            }
            if isFirst { executor.wake() }
            return false
        }

        func functionIsBusy() {}
    }

    @Test("a wake-up that arrives while a step takes the thread is served before the step ends")
    func whileLending() async throws {
        let loop = TestLoop(clock: TestClock())
        defer { loop.stop() }
        let executor = RunExecutor(on: loop)
        let host = Host(executor)
        executor.host = host
        let askCount = try await Task(executorPreference: executor) {
            try await executor.leaving(for: PoolExecutor(loop)) { () -> Int in
                let end = ContinuousClock.now + .seconds(10)
                while host.askCount.withLock({ $0 }) < 2, ContinuousClock.now < end {}
                return host.askCount.withLock { $0 }
            }
        }.value
        #expect(askCount >= 2)
    }
}
