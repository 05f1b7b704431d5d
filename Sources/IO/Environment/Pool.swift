import Dispatch
import FlotillaPOSIX

/// Runs work that is not a task on Swift's cooperative thread pool.
///
/// Work waits in one queue, and threads are woken one at a time. A thread wakes the next before it starts an item, if
/// more items remain. A burst of short items therefore needs few wake-ups, and no item waits behind a long one. The
/// queue has no limit of its own, because it holds at most one item per runnable task.
public enum Pool {
    /// A closure in a struct, since a list or a lock would wrap a bare one in an allocation each time that it passes.
    private struct Item {
        let work: @Sendable () -> Void
    }

    private struct Queue {
        private var waiting: [Item] = []
        /// Older than all of `waiting`, in reverse order.
        private var next: [Item] = []
        /// A thread is on its way, and has not taken anything yet.
        var isThreadCalled = false

        mutating func append(_ item: Item) { waiting.append(item) }

        mutating func popFirst() -> Item? {
            if next.isEmpty {
                swap(&next, &waiting)
                next.reverse()
            }
            return next.popLast()
        }

        /// - Returns: whether the caller has to call a thread.
        mutating func claimCall() -> Bool {
            guard !isThreadCalled, !next.isEmpty || !waiting.isEmpty else { return false }
            isThreadCalled = true
            return true
        }
    }

    /// A thread while it serves the queue.
    private final class Server {
        /// Its work ends with the next that it hands out.
        var isAboutToReturn = false
    }

    /// A thread takes no more work after so long, so that tasks, which need the same threads, have their turn.
    private static let turn = DispatchTimeInterval.milliseconds(1)

    private static let queue = Lock(Queue())

    private static let serverKey: pthread_key_t = {
        var key = pthread_key_t()
        let code = pthread_key_create(&key, nil)
        precondition(code == 0, "this process has no thread-specific key left: \(code)")
        return key
    }()

    private static var server: Server? {
        pthread_getspecific(serverKey).map { Unmanaged<Server>.fromOpaque($0).takeUnretainedValue() }
    }

    /// Runs `work` on a thread of the pool.
    public static func execute(_ work: @escaping @Sendable () -> Void) {
        let returns = server.map { exchange(&$0.isAboutToReturn, with: false) } ?? false
        let calls = queue.withLock { queue in
            queue.append(Item(work: work))
            return !returns && queue.claimCall()
        }
        if calls { callThread() }
    }

    /// Declares whether the current task will leave this thread with the next work that it submits.
    ///
    /// If so, no other thread is woken for that work, because a wake-up costs more than most steps.
    public static func awaitSuccessor(_ isAwaited: Bool = true) { server?.isAboutToReturn = isAwaited }

    private static let threads = DispatchQueue.global()

    private static func callThread() { threads.async { serve() } }

    private static func serve() {
        SignalStack.prepare()
        let server = Server()
        pthread_setspecific(serverKey, Unmanaged.passUnretained(server).toOpaque())
        defer { pthread_setspecific(serverKey, nil) }
        let end = DispatchTime.now() + turn
        var isFirst = true
        while true {
            let mayTake = isFirst || DispatchTime.now() < end
            let (item, calls) = queue.withLock { queue in
                if isFirst { queue.isThreadCalled = false }
                return (mayTake ? queue.popFirst() : nil, queue.claimCall())
            }
            if calls { callThread() }
            guard let item else { return }
            item.work()
            (isFirst, server.isAboutToReturn) = (false, false)
        }
    }
}

/// A task executor for the pool that `Loop.executeOnPool` uses. A task that prefers it leaves its previous preferred
/// executor.
public final class PoolExecutor: TaskExecutor {
    private let loop: any Loop

    public init(_ loop: any Loop) { self.loop = loop }

    public func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.executeOnPool { [self] in job.runSynchronously(on: asUnownedTaskExecutor()) }
    }
}
