import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A run that rests for long is given back to the group as dormant. It then costs its node nothing, and a failover skips it.

extension WorkflowEngine {
    private static let suspensionsPerCommand = 1_000
    /// A shorter rest is not worth two commands.
    private static let shortestSuspension: Duration = .seconds(5)
    /// A dormant run wakes this early, so that its assignment and replay do not make its timer late.
    private static let wakeLead: Duration = .seconds(1)

    private var maySuspend: Bool { environment.context.featureLevel.agreed >= FeatureLevel.release3 }

    /// How long runs are collected for one command, or when to look again whether all nodes are upgraded.
    var suspensionPause: Duration { maySuspend ? .milliseconds(50) : .seconds(5) }

    /// Proposes a portion of the resting runs, unless one is on its way. Loop only.
    func suspendRestingRuns() {
        guard maySuspend else { return }
        let isDue = state.withLock { state in
            guard state.resting.hasSuspensions, !state.isSuspending, !state.bell.isFinished else { return false }
            state.isSuspending = true
            return true
        }
        guard isDue else { return }
        environment.client.inspect { [self] machine in
            if let machine = machine as? WorkflowStateMachine { suspendRestingRuns(of: machine.state) }
        }
    }

    /// On the loop the engine has heard of every applied event, so a run that rests has nothing to react to in `group`.
    private func suspendRestingRuns(of group: WorkflowState) {
        let (earliest, _) = environment.loop.wallNow.nanoseconds.addingReportingOverflow(
            Self.shortestSuspension.clampedNanoseconds)
        let leaving = state.withLock { $0.resting.beginSuspension(limit: Self.suspensionsPerCommand, from: earliest) }
        let entries = leaving.compactMap { assignment, until in
            group.runs.resident(assignment.key).flatMap { run -> WorkflowOperation.SuspendRuns.Entry? in
                guard run.value.epoch == assignment.epoch else { return nil }
                return .init(run.value, wakeAt: until.map { $0 - Self.wakeLead.clampedNanoseconds })
            }
        }
        let end: @Sendable () -> Void = { [self] in
            state.withLock { state in
                state.isSuspending = false
                for (assignment, until) in leaving { state.resting.endSuspension(of: assignment, until: until) }
            }
            watchRests()
        }
        guard !entries.isEmpty else { return end() }
        environment.submit(.suspendRuns(entries), ownerEpoch: 0) { _ in end() }
    }
}
