import Dispatch
import Glibc

/// The threads that tasks without an executor of their own run on, for work that is no task.
///
/// Work waits in one queue, and threads are called one at a time: each calls the next before it begins with something that
/// leaves more behind. So a burst of short work costs few wake-ups, and nothing waits behind work that takes long. The queue
/// has no limit of its own, since it holds at most one item for each task that can go on.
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

    /// Runs `work` on one of them.
    public static func execute(_ work: @escaping @Sendable () -> Void) {
        let returns = server.map { exchange(&$0.isAboutToReturn, with: false) } ?? false
        let calls = queue.withLock { queue in
            queue.append(Item(work: work))
            return !returns && queue.claimCall()
        }
        if calls { callThread() }
    }

    /// Says that the task on the calling thread leaves it with the next work that it hands out, or that it does not. No other
    /// thread is woken for that work, which would cost more than most steps take.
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

/// Runs tasks on the pool that `Loop.executeOnPool` reaches: a task that prefers it has left the executor that it
/// preferred before.
public final class PoolExecutor: TaskExecutor {
    private let loop: any Loop

    public init(_ loop: any Loop) { self.loop = loop }

    public func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.executeOnPool { [self] in job.runSynchronously(on: asUnownedTaskExecutor()) }
    }
}
