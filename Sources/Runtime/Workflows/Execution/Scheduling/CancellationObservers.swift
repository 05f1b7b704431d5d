import FlotillaIO

/// Tracks which tasks of a function have observed the run's cancellation. A task that has not gets the error at its next
/// call. The calls of a task that has are cleanup, and run.
///
/// The engine cannot see an error travel from a child task to its parent. It can see which task makes which other one
/// runnable, so a task passes its observation to the tasks that it spawns and to the task that its end wakes. A
/// background task that nobody awaits wakes no one, and so cannot absorb the cancellation for the rest of the function.
package struct CancellationObservers {
    package enum Observation {
        /// The task had a call pending at the cancellation, and that call returned normally.
        case owed
        /// A wait of the task, or of a task that woke it, ended at the cancellation's position.
        case atPosition
        /// A later call of the task, or of a task that woke it, threw the cancellation.
        case late
    }

    /// The observations, by task ID.
    private var tasks: [String: Observation] = [:]

    /// Code that runs outside of the run's executor has no job, and counts as one task.
    subscript(job: UnownedJob?) -> Observation? {
        get { tasks[job.map(SwiftRuntime.taskID) ?? ""] }
        set { tasks[job.map(SwiftRuntime.taskID) ?? ""] = newValue }
    }

    mutating func pass(from source: UnownedJob, to target: UnownedJob) {
        // The parent of a cancelled task discards its error, as after a race, and so has observed nothing.
        guard let observed = self[source], observed != .owed, !SwiftRuntime.isCancelled(source) else { return }
        // A task that is owed the error has observed it only if work that continued after the position threw it.
        let known = self[target]
        if known == nil || known == .owed && observed == .late { self[target] = observed }
    }
}
