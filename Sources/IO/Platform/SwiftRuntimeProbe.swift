/// Runs a parent task and its child on an executor of its own, and records what `SwiftRuntime` says about them.
final class SwiftRuntimeProbe: TaskExecutor {
    /// A job, as the executor saw it from inside a task.
    struct Sighting {
        var taskID: String
        /// The task whose job was running when this job was enqueued.
        var enqueuedBy: String?
        var isCancelled: Bool
    }

    struct Observations {
        var parent: Sighting?
        /// The child has cancelled itself.
        var child: Sighting?
        /// The parent, after the child's end has woken it.
        var resumedParent: Sighting?
        var keepsErrorIdentity = false

        var brokenAssumption: String? {
            guard let parent, let child, let resumedParent else {
                return "the jobs of its tasks are not the task objects, or do not reach their preferred executor"
            }
            guard parent.taskID == resumedParent.taskID, parent.taskID != child.taskID else {
                return "the description of a job does not identify its task"
            }
            guard child.enqueuedBy == parent.taskID, resumedParent.enqueuedBy == child.taskID else {
                return "a task does not itself enqueue the tasks that it starts or wakes"
            }
            guard child.isCancelled, !resumedParent.isCancelled else { return "a job does not show its cancellation" }
            return keepsErrorIdentity ? nil : "an error does not keep its identity when it is rethrown"
        }
    }

    private struct Entry {
        var job: UnownedJob
        var enqueuedBy: String?
    }

    private struct Marker: Error {
        var number: Int
    }

    private let state = Lock<(queue: [Entry], running: Entry?)>(([], nil))

    /// Runs the jobs on the calling thread, which must not be running a task.
    static func observe() -> Observations {
        let (probe, seen) = (SwiftRuntimeProbe(), Lock(Observations()))
        Task(executorPreference: probe) {
            seen.withLock { $0.parent = probe.sight() }
            let (error, twin): (any Error, any Error) = (Marker(number: 1), Marker(number: 1))
            await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    withUnsafeCurrentTask { $0?.cancel() }
                    seen.withLock { $0.child = probe.sight() }
                    throw error
                }
                guard case .failure(let rethrown)? = await group.nextResult() else { return }
                let identities = [error, rethrown, twin].map(SwiftRuntime.identity)
                seen.withLock {
                    $0.resumedParent = probe.sight()
                    $0.keepsErrorIdentity = identities[0] == identities[1] && identities[0] != identities[2]
                }
            }
        }
        while let job = probe.next() { job.runSynchronously(on: probe.asUnownedTaskExecutor()) }
        return seen.withLock { $0 }
    }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        state.withLock {
            $0.queue.append(Entry(job: job, enqueuedBy: $0.running.map { SwiftRuntime.taskID(of: $0.job) }))
        }
    }

    private func next() -> UnownedJob? {
        state.withLock { state in
            state.running = state.queue.isEmpty ? nil : state.queue.removeFirst()
            return state.running?.job
        }
    }

    /// - Returns: nil unless the running job is the calling task, in which case `isCancelled` could crash.
    private func sight() -> Sighting? {
        let task = withUnsafeCurrentTask { $0.map { unsafeBitCast($0, to: UInt.self) } }
        guard let running = state.withLock({ $0.running }), SwiftRuntime.isTask(running.job),
            unsafeBitCast(running.job, to: UInt.self) == task
        else { return nil }
        return Sighting(
            taskID: SwiftRuntime.taskID(of: running.job), enqueuedBy: running.enqueuedBy,
            isCancelled: SwiftRuntime.isCancelled(running.job))
    }
}
