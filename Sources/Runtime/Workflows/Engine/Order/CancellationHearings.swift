import FlotillaIO

/// Which tasks of a body have heard that the run was cancelled. A task that has not heard gets the error at its next
/// call; the calls of a task that has heard are cleanup, and run.
///
/// The engine cannot see an error travel from a child task to its parent. It can see which task makes which other one
/// runnable, so a task passes its hearing to the tasks that it spawns and to the task that its end wakes. A background
/// task that nobody awaits wakes no one, and so cannot absorb the cancellation for the rest of the body.
package struct CancellationHearings {
    package enum Hearing {
        /// The task had a call outstanding at the cancellation, and that call returned normally.
        case owed
        /// A wait of the task, or of a task that woke it, ended at the cancellation's position.
        case atPosition
        /// A later call of the task, or of a task that woke it, threw the cancellation.
        case late
    }

    /// By task ID.
    private var tasks: [String: Hearing] = [:]

    /// Code that runs outside of the run's executor has no job, and counts as one task.
    subscript(job: UnownedJob?) -> Hearing? {
        get { tasks[job.map(SwiftRuntime.taskID) ?? ""] }
        set { tasks[job.map(SwiftRuntime.taskID) ?? ""] = newValue }
    }

    mutating func pass(from source: UnownedJob, to target: UnownedJob) {
        // The parent of a cancelled task discards its error, as after a race, and so has not heard.
        guard let heard = self[source], heard != .owed, !SwiftRuntime.isCancelled(source) else { return }
        // A task that is owed the error counts as told only if work that went on after the position threw it.
        let known = self[target]
        if known == nil || known == .owed && heard == .late { self[target] = heard }
    }
}
