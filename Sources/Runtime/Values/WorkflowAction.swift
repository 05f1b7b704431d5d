/// An action that controls a run from outside.
///
/// You can send an action to any node. It is replicated before it is acknowledged, and applies whichever node owns the
/// run.
public enum WorkflowAction: UInt8, Codable, Sendable, CaseIterable {
    /// Asks the workflow function to end. Every branch gets `WorkflowError.Code.cancelled` once: a wait or a backoff ends
    /// immediately, and a running step finishes first. The function may then run cleanup steps, or continue. A paused or
    /// parked run gets the cancellation when it runs again.
    case cancel = 1
    /// Ends the run immediately. The workflow function's task is cancelled, and nothing more is recorded.
    case terminate = 2
    /// Stops the run until it is resumed. No new step starts. A running step has `WorkflowLimits.stepGracePeriod` to finish
    /// and be recorded; otherwise it is cancelled and runs again after the resume. Timers keep counting.
    case pause = 3
    /// Continues a paused run from where it stopped.
    case resume = 4
    /// Continues a failed run. It redoes the failure that ended the run and the work that was cancelled because of it.
    /// It is refused if that failure was compensated.
    case retry = 5

    /// Creates an action from the name of its case.
    /// - Returns: nil if no case has that name.
    public init?(name: String) {
        guard let action = Self.allCases.first(where: { "\($0)" == name }) else { return nil }
        self = action
    }
}
