import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

// What a bulk operation asks of the clusters. Sent only from `FeatureLevel.release3` on.

/// Applies a bulk operation's action to one run, if the run is still selected.
package struct ActOnRun: RunRequest {
    package static let name = "bulk-act"
    /// The operation repeats it by itself, and then knows that `alreadyDone` may be its own work.
    package static let isRepeatable = false
    package var id: String
    /// Nil for whichever run has the ID.
    package var runID: RunID?
    package var order: BulkOrder

    package enum Reply: String, Codable, Sendable {
        case changed, alreadyDone, notSelected
    }

    package init(id: String, runID: RunID?, order: BulkOrder) { (self.id, self.runID, self.order) = (id, runID, order) }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        switch try await verdict(engine) {
        case .alreadyDone: return .alreadyDone
        case .notSelected: return .notSelected
        case .due: break
        }
        if let target = order.target {
            _ = try await engine.move(id, to: target)
            return .changed
        }
        switch order.action {
        case .cancel: try await engine.cancel(id, by: order)
        case .terminate: try await engine.control(id, .terminate, reason: order.reason)
        case .pause: try await engine.control(id, .pause, reason: order.reason)
        case .resume, .retry:
            do {
                _ =
                    try await order.action == .resume
                    ? engine.resume(id, by: order) : engine.control(id, .retry, reason: order.reason)
            } catch let error as WorkflowError where error.code == .wrongState {
                // An operator may have paused it since the check, or the retry of its parent may have reopened it.
                guard try await verdict(engine) == .alreadyDone else { throw error }
                return .alreadyDone
            }
        case .prune: try await engine.prune(id)
        case .signal:
            guard let signal = order.signal else { throw WorkflowError(.invalidInput, "the signal is missing") }
            try await engine.signal(id, name: signal.name, value: signal.value, from: (order.sender, 1))
        }
        return .changed
    }

    /// Apart from `perform`, because a copy of the run that outlived it would make the change copy the run's contents.
    private func verdict(_ engine: WorkflowEngine) async throws -> BulkOrder.Verdict {
        let key = RunKey(defaultNamespace, id)
        let run = try await engine.recordedRun(key)
        return runID ?? run.runID == run.runID ? order.verdict(on: run, key) : .notSelected
    }
}

/// Checks whether a bulk operation has yet to change a run. Sent only from `FeatureLevel.release4` on.
package struct CheckSelection: RunRequest {
    package typealias Reply = Bool
    package static let name = "bulk-check"
    package var id: String
    package var order: BulkOrder
    /// Keeps such a run from starting for so long, if it is queued.
    package var delay: Duration?

    package init(id: String, order: BulkOrder, delay: Duration? = nil) {
        (self.id, self.order, self.delay) = (id, order, delay)
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Bool {
        let key = RunKey(defaultNamespace, id)
        let run = try await engine.recordedRun(key)
        guard order.verdict(on: run, key) == .due else { return false }
        if let delay, run.isQueued {
            _ = try await RequeueRun(id: id, priority: nil, delay: delay, awaitsAncestor: true).perform(on: engine)
        }
        return true
    }
}

/// Tells a selected child that a bulk operation is about to cancel it. Sent only from `FeatureLevel.release4` on.
package struct AnnounceCancellation: RunRequest {
    package typealias Reply = Nothing
    package static let name = "announce-cancellation"
    package var id: String
    package var order: BulkOrder

    package init(id: String, order: BulkOrder) { (self.id, self.order) = (id, order) }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        if try await isDue(engine) { try await engine.cancel(id, by: order, isAnnouncement: true) }
        return Nothing()
    }

    private func isDue(_ engine: WorkflowEngine) async throws -> Bool {
        let key = RunKey(defaultNamespace, id)
        let run = try await engine.recordedRun(key)
        return run.relations?.parent != nil && order.verdict(on: run, key) == .due
    }
}

/// Asks whether a run has compensated for a child. Sent only from `FeatureLevel.release4` on.
struct CheckCompensation: RunRequest {
    static let name = "check-compensation"
    var id: String
    /// Nil only asks for the run's parent.
    var link: RunRelations.Parent?

    struct Reply: Codable, Sendable {
        var hasCompensated: Bool
        /// Whether the run has continued after the child's failure.
        var hasHandled: Bool?
        /// Nil unless the run has ended without success, and has not abandoned the child.
        var parent: RunRelations.Parent?
    }

    var subject: String? { id }
    func perform(on engine: WorkflowEngine) async throws -> Reply {
        var (run, link) = (try await engine.recordedRun(RunKey(defaultNamespace, id)), link)
        let parent = run.status.isFinished && run.status != .completed ? run.relations?.parent : nil
        if let execution = link?.execution, link?.runID == run.runID, execution < run.execution {
            do {
                run = try await engine.recordedRun(RunKey(defaultNamespace, ExecutionID.text(id, execution: execution)))
                link?.runID = run.runID
            } catch let error as WorkflowError where error.code == .notFound {
                return Reply(hasCompensated: false, parent: parent)
            }
        }
        let isRelated = link.map { $0.runID == run.runID && run.relations?.children[$0.child]?.policy != .abandon }
        let hasFailed = run.status.isFinished && run.status != .completed && run.status != .continued
        let needsChild = hasFailed && run.retryPlan?.steps.isEmpty != false
        return Reply(
            hasCompensated: link.map(run.hasCompensated) == true,
            hasHandled: isRelated == true && !needsChild
                && link.flatMap { run.steps[ChildKey.end(of: $0.child)] }.map { Run.isCompletion($0.value) } == false,
            parent: isRelated != false ? parent : nil)
    }
}

/// Asks whether a run cleans up with a child. Sent only from `FeatureLevel.release4` on.
struct CheckCleanup: RunRequest {
    static let name = "check-cleanup"
    var id: String
    /// Nil only asks for the run's parent.
    var link: RunRelations.Parent?

    struct Reply: Codable, Sendable {
        var isCleanup: Bool
        /// Nil unless the run is open.
        var parent: RunRelations.Parent?
    }

    var subject: String? { id }
    var patience: Duration { .seconds(3) }
    func perform(on engine: WorkflowEngine) async throws -> Reply {
        let run = try await engine.recordedRun(RunKey(defaultNamespace, id))
        let isOpen = !run.status.isFinished && link?.runID ?? run.runID == run.runID
        return Reply(isCleanup: link.map(run.cleansUp) == true, parent: isOpen ? run.relations?.parent : nil)
    }
}

extension WorkflowRouter {
    /// Returns the ancestor whose cleanup has started a run.
    package func cleaningAncestor(of id: String) async throws -> String? {
        var request = CheckCleanup(id: id)
        do {
            while true {
                let reply = try await perform(request, on: request.id)
                if reply.isCleanup { return request.id }
                guard let parent = reply.parent, !InternalID.isInternal(parent.workflowID) else { return nil }
                request = CheckCleanup(id: parent.workflowID, link: parent)
            }
        } catch let error as WorkflowError where error.code == .notFound {
            return nil
        }
    }

    /// Returns the ancestor that has compensated for a failed run, if one has and is still retained.
    /// - Parameter ifHandled: gets an ancestor that has continued despite the failure.
    package func compensatedAncestor(of id: String, ifHandled: (String) throws -> Void) async throws -> String? {
        var request = CheckCompensation(id: id)
        do {
            while true {
                let reply = try await perform(request, on: request.id)
                if reply.hasCompensated { return request.id }
                if reply.hasHandled == true { try ifHandled(request.id) }
                guard let parent = reply.parent, !InternalID.isInternal(parent.workflowID) else { return nil }
                request = CheckCompensation(id: parent.workflowID, link: parent)
            }
        } catch let error as WorkflowError where error.code == .notFound {
            return nil
        }
    }
}

/// Asks whether a run has undelivered messages. Sent only from `FeatureLevel.release4` on.
struct CheckOutbox: RunRequest {
    typealias Reply = Bool
    static let name = "check-outbox"
    var id: String

    var subject: String? { id }
    var patience: Duration { .seconds(3) }
    func perform(on engine: WorkflowEngine) async throws -> Bool {
        try await engine.recordedRun(RunKey(defaultNamespace, id)).hasUndeliveredMessages
    }
}

extension WorkflowRouter {
    /// Waits up to two seconds for a run's messages to reach other runs. Below `FeatureLevel.release4`, it cannot ask.
    /// - Returns: false if some may still be on their way.
    package func awaitDeliveries(from id: String) async throws -> Bool {
        guard core.featureLevel.agreed >= FeatureLevel.release4 else { return true }
        let deadline = core.loop.now.advanced(by: .seconds(2))
        do {
            while try await perform(CheckOutbox(id: id), on: id) {
                guard core.loop.now < deadline else { return false }
                try await core.loop.sleep(for: .milliseconds(20))
            }
            return true
        } catch let error as WorkflowError {
            return error.code == .notFound
        }
    }
}

/// Asks how many runs have ever left a group.
package struct CountDepartures: RunRequest {
    package static let name = "departures"

    package struct Reply: Codable, Hashable, Sendable {
        package var count: UInt64
        /// Whether a run is on its way now, and therefore in no list.
        package var isMoving: Bool
    }

    package init() {}

    package var subject: String? { nil }
    package var patience: Duration { .seconds(3) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        try await engine.namingErrors {
            try await engine.environment.readMachine { machine in
                let transfers = machine.state.transfers
                return Reply(
                    count: transfers.outgoingCounts.values.reduce(transfers.outgoingBase, &+),
                    isMoving: !transfers.frozen.isEmpty)
            }
        }
    }
}
