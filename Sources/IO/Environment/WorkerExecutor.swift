/// An executor that runs an actor with blocking methods on a worker.
///
/// Tasks await the actor's methods as usual. An event loop, which cannot await, enters the actor with `run` and gets a
/// callback on completion. Both kinds of call share the worker's queue.
public final class WorkerExecutor: SerialExecutor {
    private let worker: any Worker
    public let loop: any Loop
    /// The thread that runs a piece of work just now: the worker's, or in a simulation the only one.
    private let holder = Lock<ThreadID?>(nil)

    /// Creates an executor on a worker.
    /// - Parameter loop: the loop whose clock the actor reads.
    public init(_ worker: any Worker, loop: any Loop) {
        self.worker = worker
        self.loop = loop
    }

    /// Runs `work`, in which `assumeIsolated` of this executor's actors works, then `completion` on `loop`.
    public func run(
        _ work: @escaping @Sendable () -> Void, then completion: @escaping @Sendable () -> Void, on loop: any Loop
    ) {
        worker.submit(
            { [holder] in
                holder.withLock { $0 = ThreadID() }
                work()
                holder.withLock { $0 = nil }
            }, then: completion, on: loop)
    }

    /// Queues a job. Jobs are dropped after the worker has shut down, so all tasks that await the actor must finish
    /// before that.
    public func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        run({ job.runSynchronously(on: self.asUnownedSerialExecutor()) }, then: {}, on: loop)
    }

    public func isIsolatingCurrentContext() -> Bool? { holder.withLock { $0 == ThreadID() } }

    public func checkIsolated() {
        precondition(isIsolatingCurrentContext() == true, "called off the worker")
    }
}
