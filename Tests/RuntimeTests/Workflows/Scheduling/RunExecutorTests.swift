import FlotillaIO
import Testing

@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("The executor of a body") struct RunExecutorTests {
    /// Lets those go on that wait, the first first.
    private final class Host: RunExecutorHost {
        let mark: TrapMark? = nil
        private let waiting = Lock<[UnsafeContinuation<Void, Never>]>([])
        func functionIsIdle() -> Bool {
            let next = waiting.withLock { $0.isEmpty ? nil : $0.removeFirst() }
            next?.resume()
            return next != nil
        }
        func functionIsBusy() {}
        func pause() async { await withUnsafeContinuation { waiter in waiting.withLock { $0.append(waiter) } } }
    }

    private static func withExecutor<Result: Sendable>(
        _ body: @escaping @Sendable (RunExecutor, PoolExecutor, Host) async -> Result
    ) async -> Result {
        let loop = TestLoop(clock: TestClock())
        defer { loop.stop() }
        let host = Host()
        let executor = RunExecutor(on: loop)
        executor.host = host
        return await Task(executorPreference: executor) { await body(executor, PoolExecutor(loop), host) }.value
    }

    @Test("branches of a body take turns in the order of their coming, each time")
    func order() async {
        for _ in 0..<200 {
            let order = await Self.withExecutor { _, _, host in
                let order = Lock<[Int]>([])
                await withTaskGroup(of: Void.self) { group in
                    for branch in 0..<4 {
                        group.addTask {
                            for _ in 0..<3 {
                                order.withLock { $0.append(branch) }
                                await host.pause()
                            }
                        }
                    }
                }
                return order.withLock { $0 }
            }
            #expect(order == [0, 1, 2, 3, 0, 1, 2, 3, 0, 1, 2, 3])
        }
    }

    @Test("a step that takes long holds up no other branch, whether or not it waits")
    func steps() async {
        await Self.withExecutor { executor, pool, host in
            let mayEnd = Lock(false)
            await withTaskGroup(of: Void.self) { group in
                group.addTask {
                    // It blocks its thread, as a computation does.
                    _ = try? await executor.leaving(for: pool) { while !mayEnd.withLock({ $0 }) {} }
                }
                group.addTask {
                    await host.pause()
                    mayEnd.withLock { $0 = true }
                }
            }
        }
    }

    @Test("whoever comes back from a step runs alone again")
    func alone() async {
        let count = await Self.withExecutor { executor, pool, host in
            // Without a lock: the executor is one.
            nonisolated(unsafe) var count = 0
            await withTaskGroup(of: Void.self) { group in
                for branch in 0..<8 {
                    group.addTask {
                        for turn in 0..<200 {
                            _ = try? await executor.leaving(for: pool) {
                                if (turn + branch) % 3 == 0 { await Task.yield() }
                            }
                            count += 1
                            if turn % 5 == 0 { await host.pause() }
                        }
                    }
                }
            }
            return count
        }
        #expect(count == 1_600)
    }
}
