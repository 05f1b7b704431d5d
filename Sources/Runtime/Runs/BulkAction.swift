package import FlotillaValues

/// What a bulk operation does to each run.
public enum BulkAction: String, Codable, Sendable, CaseIterable {
    /// Requests the cancellation of open runs.
    case cancel
    /// Terminates open runs.
    case terminate
    /// Pauses running and parked runs.
    case pause
    /// Resumes paused runs.
    case resume
    /// Retries the runs that had failed when the operation began.
    case retry
    /// Sends one signal to each open run.
    case signal
    /// Deletes finished runs.
    case prune

    package init(_ action: WorkflowAction) {
        switch action {
        case .cancel: self = .cancel
        case .terminate: self = .terminate
        case .pause: self = .pause
        case .resume: self = .resume
        case .retry: self = .retry
        }
    }

    /// The statuses of the runs that it applies to.
    package var statuses: [WorkflowStatus] {
        switch self {
        case .cancel, .terminate, .signal: [.running, .parked, .paused]
        case .pause: [.running, .parked]
        case .resume: [.paused]
        case .retry: [.failed]
        case .prune: WorkflowStatus.allCases.filter(\.isFinished)
        }
    }
}

/// What a bulk operation does, and to which runs. It is checked again for each run, just before the change.
package struct BulkOrder: Codable, Sendable {
    package struct Signal: Codable, Hashable, Sendable {
        package var name: String
        @Base64 package var value: [UInt8]

        package init(name: String, value: [UInt8]) { (self.name, self.value) = (name, value) }
    }

    /// A signal, move, pause or cancellation. It can leave a run in the filter, so each later execution would be listed again.
    package struct Change: Codable, Hashable, Sendable {
        var signal: String?
        var sender: String
        var target: WorkflowTarget?
        /// When the operation began, if it cancels runs.
        var cancelsFrom: Int64?
        /// The start time of the operation, if it pauses runs.
        var pausesFrom: Int64?

        func isApplied(to run: Run) -> Bool {
            if let pausesFrom { return run.formerPauseAt > pausesFrom }
            if let cancelsFrom { return run.formerCancellationAt >= cancelsFrom }
            return target?.isReached(by: run)
                ?? (signal.flatMap { run.messages?.senders[Mailbox(.signal, $0).sender(sender)] } != nil)
        }
    }

    package enum Verdict: Sendable {
        case due
        /// The run is as the action would leave it.
        case alreadyDone
        case notSelected
    }

    package var action: BulkAction
    /// Its `createdBefore` is when the operation began.
    package var filter: WorkflowFilter
    package var reason: String
    package var signal: Signal?
    /// Whether `resume` accepts differences, from `FeatureLevel.release4` on.
    package var accepts: Bool?
    /// Makes it a move, whatever `action` says. From `FeatureLevel.release4` on.
    package var target: WorkflowTarget?
    /// The same for the whole operation, so that a run drops a repeated signal.
    package var sender = ""

    package init(action: BulkAction, filter: WorkflowFilter, reason: String, signal: Signal?) {
        (self.action, self.filter, self.reason, self.signal) = (action, filter, reason, signal)
    }

    package var change: Change {
        Change(
            signal: signal?.name, sender: sender, target: target,
            cancelsFrom: action == .cancel && target == nil ? filter.createdBefore : nil,
            pausesFrom: action == .pause && target == nil ? filter.createdBefore : nil)
    }

    /// Whether it frees the slots of runs, which would start the queued ones.
    package var endsRuns: Bool { action == .cancel || action == .terminate }

    /// Whether the type is that of a durable object, which the filter would end without naming it.
    package func sparesObject(ofType type: String) -> Bool {
        let prefix = ObjectNames.typePrefix
        return endsRuns && type.hasPrefix(prefix) && filter.type == nil && filter.idPrefix?.hasPrefix(prefix) != true
    }

    /// Whether it puts runs back into their queues, where the first one gets a free slot.
    package var requeuesRuns: Bool { target == nil && (action == .resume || action == .retry) }

    package func verdict(on run: Run, _ key: RunKey) -> Verdict {
        let began = filter.createdBefore ?? .max
        // A retry of the parent would withdraw such a cancellation.
        let awaitsParent = run.relations.map { $0.isClosedByParent && $0.isKeptForParent } == true
        let isDone =
            switch action {
            case .cancel:
                run.cancellation != nil && !run.isStoppedByTimeout && !awaitsParent || change.isApplied(to: run)
            case .terminate: run.status == .terminated
            case .pause: run.status == .paused || change.isApplied(to: run)
            // A run that has paused or failed again is not changed a second time.
            case .resume: run.status != .paused && !run.hasUnfinishedCleanup || run.wasStopped(after: began)
            case .retry: !run.isFailure || run.finishedAt ?? .max >= began
            case .signal: change.isApplied(to: run)
            case .prune: false
            }
        if target?.isReached(by: run) ?? isDone { return .alreadyDone }
        let selectsTimeouts = filter.attributes[QueueAttribute.timedOut.text] == QueueAttribute.yes.text
        if action == .retry, run.status == .terminated, !selectsTimeouts, !run.hasUnfinishedCleanup {
            return .notSelected
        }
        if action == .prune, run.finishedAt ?? 0 > began { return .notSelected }
        // It did not match when the operation began.
        if run.status == .paused, !filter.includes(.running), run.intervention?.requestedAt ?? 0 > began {
            return .notSelected
        }
        return filter.includes(run, key, status: run.status) ? .due : .notSelected
    }
}
