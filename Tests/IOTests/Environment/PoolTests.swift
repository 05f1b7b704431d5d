import Dispatch
import Testing

@testable import FlotillaIO

/// Each test has a process of its own, since other tests use the pool all the time.
@Suite("The pool") struct PoolTests {
    @Test("all work is done once, also what work hands out as its last act")
    func everything() async {
        await #expect(processExitsWith: .success) {
            let count = 20_000
            let runs = Lock((times: [Int](repeating: 0, count: count), left: count))
            let isOver = Latch()
            for number in 0..<count {
                Pool.execute {
                    Pool.awaitSuccessor()
                    Pool.execute {
                        let isLast = runs.withLock { runs in
                            runs.times[number] += 1
                            runs.left -= 1
                            return runs.left == 0
                        }
                        if isLast { isOver.open() }
                    }
                }
            }
            await isOver.wait()
            #expect(runs.withLock { $0.times.allSatisfy { $0 == 1 } })
        }
    }

    @Test("work does not wait behind other work that holds its thread", arguments: [false, true])
    func besideBlockedWork(isHandedOutByIt: Bool) async {
        await #expect(processExitsWith: .success) { [isHandedOutByIt = isHandedOutByIt as Bool] in
            let other = DispatchSemaphore(value: 0)
            let isReleased: Bool = await withCheckedContinuation { waiter in
                Pool.execute {
                    Pool.awaitSuccessor()
                    Pool.awaitSuccessor(false)
                    if isHandedOutByIt { Pool.execute { other.signal() } }
                    waiter.resume(returning: other.wait(timeout: .now() + 60) == .success)
                }
                if !isHandedOutByIt { Pool.execute { other.signal() } }
            }
            #expect(isReleased)
        }
    }

    @Test("work that always hands out more leaves tasks their turn")
    func tasksHaveTheirTurn() async {
        await #expect(processExitsWith: .success) {
            let hasTaskRun = Lock(false)
            let giveUp = DispatchTime.now() + 60
            @Sendable func spin() {
                guard !hasTaskRun.withLock({ $0 }), DispatchTime.now() < giveUp else { return }
                Pool.awaitSuccessor()
                Pool.execute(spin)
            }
            for _ in 0..<1_000 { Pool.execute(spin) }
            for _ in 0..<100 { await Task.yield() }
            hasTaskRun.withLock { $0 = true }
            #expect(DispatchTime.now() < giveUp)
        }
    }
}
