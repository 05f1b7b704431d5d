import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension ReplayScheduler {
    /// The scheduler's next action, once the function is idle.
    enum Action {
        case deliver([PendingCall.Waiter], PendingCall.Reply)
        case work(@Sendable () -> Void)
        /// Ends the wait at this time, and then calls `endRead`.
        case expire(RecordKey, OverdueWait, at: Int64)
        /// Records the position of the cancellation, with the steps that finish first.
        case recordCancellation(runningSteps: [StepKey], at: Int64?)
        /// Records the call that observes the cancellation under `SemanticsVersion.v1`.
        case recordVersion1Cancellation(RecordKey)
        /// The frozen function has no step left to wait for.
        case drained
        /// All calls wait for events that have not happened.
        case none
        /// A dry run has delivered everything that it can.
        case settled
    }
}
