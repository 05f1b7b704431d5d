import Glibc

/// The undocumented behavior of Swift's runtime that cancellation and retry depend on.
///
/// Users compile Flotilla with their own toolchain. A process must therefore check `fault` before it runs workflows.
package enum SwiftRuntime {
    /// Identifies the task that a job belongs to. The job's address would not do, because addresses are reused.
    package static func taskID(of job: UnownedJob) -> String { job.description }

    /// Call it only while the job runs. `Task.isCancelled` does not work in an executor: the runtime clears the current
    /// task before an ending task wakes its parent.
    package static func isCancelled(_ job: UnownedJob) -> Bool {
        // Only a task's job has an ID, and that job is the task object.
        isTask(job) && unsafeBitCast(job, to: UnsafeCurrentTask.self).isCancelled
    }

    /// Tells equal errors apart while they are retained. An `any Error` refers to a box, which rethrowing keeps.
    package static func identity(of error: any Error) -> UInt {
        // The coercion keeps Swift from passing the value inside the box.
        unsafeBitCast(error as any Error, to: UInt.self)
    }

    /// Why this runtime cannot run workflows, or nil if it can. The first use takes less than a millisecond.
    package static let fault: String? = {
        // The thread pool traps when it cannot read the state of its threads, and that happens only under load.
        guard access("/proc/self/stat", R_OK) == 0 else { return "Swift's runtime needs /proc; mount it" }
        let found = Lock<String?>(nil)
        // Jobs cannot run inside the caller's task, and a simulation must not see them.
        switch Thread.start(name: "flotilla-probe", { found.withLock { $0 = brokenAssumption() } }) {
        case .success(let thread): thread.join()
        case .failure(let failure): return "cannot create a thread: \(systemErrorText(failure.errno))"
        }
        return found.withLock { $0 }.map {
            "this Swift runtime would cancel or retry workflows incorrectly, because \($0). Use a newer Flotilla, or "
                + "build with Swift 6.3"
        }
    }()

    static func isTask(_ job: UnownedJob) -> Bool { job.description.contains(where: \.isNumber) }

    private static func brokenAssumption() -> String? {
        guard MemoryLayout<UnownedJob>.size == MemoryLayout<UnsafeCurrentTask>.size,
            MemoryLayout<any Error>.size == MemoryLayout<UInt>.size
        else { return "jobs or errors have another layout" }
        return SwiftRuntimeProbe.observe().brokenAssumption
    }
}
