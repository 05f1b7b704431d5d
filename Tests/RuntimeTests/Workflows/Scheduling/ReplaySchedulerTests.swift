import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("The replay scheduler") struct ReplaySchedulerTests {
    private static func step(_ name: String) -> RecordKey { RecordKey(.step, StepKey(name, 0)) }

    private static func outcome(_ key: RecordKey, at time: Int64) -> RecordedOutcome {
        RecordedOutcome(place: EventPosition(time: time, kind: key.kind, key: key.key), outcome: .done)
    }

    private static func scheduler(end: CancellationState = CancellationState(), semantics: SemanticsVersion = .v1)
        -> ReplayScheduler
    {
        var run = Run(
            sequence: 1, runID: RunID(high: 0, low: 1), type: WorkflowType("w", version: 1),
            contentType: "application/json",
            input: [], startedAt: 0, status: .running)
        run.semantics = semantics
        return ReplayScheduler(run, cancellation: end, isReplay: false)
    }

    /// Asks for something and waits for it; what the caller hears goes to `heard`.
    private static func wait(
        _ scheduler: Lock<ReplayScheduler>, _ key: RecordKey, _ kind: PendingCall.Kind, known: Int64? = nil,
        _ heard: @escaping @Sendable (RecordKey, PendingCall.Reply?) -> Void
    ) async -> Task<Void, Never> {
        let isAttached = Promise<UInt64>()
        let idle: @Sendable () -> Void = {}
        let task = Task {
            let reply = try? await withUnsafeThrowingContinuation { (waiter: PendingCall.Waiter) in
                let id = scheduler.withLock { scheduler -> UInt64 in
                    _ = scheduler.add(
                        key, kind, known.map { outcome(key, at: $0) }, isLast: false, kind == .wait ? idle : nil)
                    let id = scheduler.makeWaiterID()
                    _ = scheduler.attach(waiter, id, to: key)
                    return id
                }
                isAttached.fulfill(id)
            }
            heard(key, reply)
        }
        _ = try? await isAttached.wait()
        return task
    }

    @Test("a delivery that is recorded before the replay has reached its call is told at that call")
    func inherited() {
        var scheduler = Self.scheduler()
        let key = Self.step("$signal/b/word")
        scheduler.resolveEarly(key, Self.outcome(key, at: 10))
        guard case .outcome(.done)? = scheduler.add(key, .wait, nil, isLast: true, {}) else {
            Issue.record("the call waits for an outcome that has passed")
            return
        }
    }

    @Test("a waiting body is not evicted between its cancellation and the delivery")
    func evictionWaitsForCancellation() async {
        let (shared, key) = (Lock(Self.scheduler(semantics: .v2)), Self.step("wait"))
        let task = await Self.wait(shared, key, .wait) { _, _ in }
        shared.withLock { scheduler in
            _ = scheduler.next()
            _ = scheduler.wait(key, until: nil)
            #expect(scheduler.waiting.onlyWaits)
            scheduler.cancellation.request()
            #expect(!scheduler.waiting.onlyWaits)
            _ = scheduler.next()
            #expect(scheduler.cancellation.isBeingRecorded && !scheduler.waiting.onlyWaits)
            scheduler.cancellation.record(Array("[]".utf8), at: 10)
            #expect(!scheduler.waiting.onlyWaits)
            // Cleanup may wait for long, so it is evicted like any other code.
            scheduler.cancellation.deliver()
            #expect(scheduler.waiting.onlyWaits)
        }
        for waiter in shared.withLock({ $0.removeAll() }) { waiter.resume(throwing: CancellationError()) }
        await task.value
    }

    @Test("of the outcomes that it waits for the body is told the earliest, one at a time, in whatever order it asked")
    func order() async {
        let scheduler = Lock(Self.scheduler())
        let heard = Lock<[RecordKey]>([])
        var tasks: [Task<Void, Never>] = []
        for (name, time) in [("c", 30), ("a", 10), ("b", 20)] as [(String, Int64)] {
            tasks.append(
                await Self.wait(scheduler, Self.step(name), .wait, known: time) { key, _ in
                    heard.withLock { $0.append(key) }
                })
        }
        for count in 1...3 {
            guard case .deliver(let waiters, let reply) = scheduler.withLock({ $0.next() }) else {
                Issue.record("nothing is told at turn \(count)")
                return
            }
            for waiter in waiters { waiter.resume(returning: reply) }
            while heard.withLock({ $0.count }) < count { await Task.yield() }
        }
        #expect(heard.withLock { $0 } == ["a", "b", "c"].map(Self.step))
        for task in tasks { await task.value }
    }

    @Test("what has no outcome begins only when nothing recorded can be told")
    func newWork() async {
        let scheduler = Lock(Self.scheduler())
        let replies = Lock<[String]>([])
        let heard: @Sendable (RecordKey, PendingCall.Reply?) -> Void = { key, reply in
            let text = if case .begin? = reply { "begins" } else { "is told" }
            replies.withLock { $0.append("\(key.key.name) \(text)") }
        }
        let new = await Self.wait(scheduler, Self.step("new"), .step, heard)
        let old = await Self.wait(scheduler, Self.step("old"), .step, known: 5, heard)
        for task in [old, new] {
            guard case .deliver(let waiters, let reply) = scheduler.withLock({ $0.next() }) else {
                Issue.record("nothing is told")
                return
            }
            for waiter in waiters { waiter.resume(returning: reply) }
            await task.value
        }
        #expect(replies.withLock { $0 } == ["old is told", "new begins"])
    }

    @Test("nothing is told while an outcome is being read whose place is not known")
    func lookUps() async {
        let scheduler = Lock(Self.scheduler())
        let task = await Self.wait(scheduler, Self.step("a"), .wait, known: 7) { _, _ in }
        scheduler.withLock { $0.beginRead() }
        if case .none = scheduler.withLock({ $0.next() }) {} else { Issue.record("something was told") }
        scheduler.withLock { $0.endRead() }
        guard case .deliver(let waiters, let reply) = scheduler.withLock({ $0.next() }) else {
            Issue.record("nothing is told")
            return
        }
        for waiter in waiters { waiter.resume(returning: reply) }
        await task.value
    }

    @Test("a wait that is given up takes no message: the next one for that mailbox gets it")
    func messages() async {
        let scheduler = Lock(Self.scheduler())
        let (first, second) = (StepKey("signal/go", 0), StepKey("signal/go", 1))
        let task = await Self.wait(scheduler, RecordKey(.receipt, first), .wait) { _, reply in #expect(reply == nil) }
        let message = StepKey("signal/go", 0)
        let arrival = RecordedOutcome(
            place: EventPosition(time: 9, kind: .message, key: message),
            outcome: .receipt(.message(0, .value([1]), sender: "s")))
        scheduler.withLock { $0.resolve(RecordKey(.message, message), arrival) }
        let waiter = scheduler.withLock { $0.cancel(RecordKey(.receipt, first), waiter: 1) }
        waiter?.resume(throwing: CancellationError())
        await task.value
        let reply = scheduler.withLock { $0.add(RecordKey(.receipt, second), .wait, nil, isLast: true, nil) }
        guard case .outcome(.receipt(.message(0, .value([1]), _, _)))? = reply else {
            Issue.record("the message is gone: \(String(describing: reply))")
            return
        }
    }

    @Test("the end of the run is heard at the call that is on record, and by nobody before")
    func end() async {
        var end = CancellationState()
        end.record(
            try? JSONCoding.encode(Version1Cancellation.name(of: RecordKey(.sleep, StepKey("second", 0)))), at: 4)
        let scheduler = Lock(Self.scheduler(end: end))
        let first = await Self.wait(scheduler, RecordKey(.sleep, StepKey("first", 0)), .wait) { _, _ in }
        if case .deliver(_, .cancelled) = scheduler.withLock({ $0.next() }) { Issue.record("the first sleep hears it") }
        let second = await Self.wait(scheduler, RecordKey(.sleep, StepKey("second", 0)), .wait) { key, reply in
            if case .cancelled? = reply {} else { Issue.record("\(key) does not hear it") }
        }
        guard case .deliver(let waiters, .cancelled) = scheduler.withLock({ $0.next() }) else {
            Issue.record("nobody hears it")
            return
        }
        for waiter in waiters { waiter.resume(returning: .cancelled) }
        await second.value
        for waiter in scheduler.withLock({ $0.removeAll() }) { waiter.resume(throwing: CancellationError()) }
        await first.value
    }

    @Test("a message that has arrived after the history was read counts as waiting")
    func arrivedMessage() {
        var inbox = Inbox(nil)
        let key = StepKey("signal/paid", 0)
        _ = inbox.add(key, RecordedOutcome(place: EventPosition(time: 7, kind: .message, key: key), outcome: .done))
        #expect(inbox.earliest()?.time == 7)
    }
}
