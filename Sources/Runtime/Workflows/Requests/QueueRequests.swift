import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

// Requests about workflow queues and start options. Nodes know them from `FeatureLevel.release3` on.

extension FeatureLevel {
    /// - Throws: `WorkflowError` with `unavailable` while a node would not understand queues and start options.
    package func requireStartOptions(_ options: StartOptions? = nil) throws(WorkflowError) {
        guard agreed < (options?.debounceMax == nil ? Self.release3 : Self.release4) else { return }
        throw WorkflowError(
            .unavailable, "the fleet is being upgraded; queues and start options work once all nodes are upgraded")
    }
}

package struct DescribeQueue: RunRequest {
    package static let name = "describeQueue"
    package var queue: String

    package struct Reply: Codable, Sendable {
        package var queue: WorkflowQueue
        /// The group that takes the queue's starts.
        package var group: GroupID
    }

    package init(_ queue: String) { self.queue = queue }

    package var subject: String? { InternalID.queue(queue) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        let (name, key) = (queue, RunKey(defaultNamespace, InternalID.queue(queue)))
        return try await engine.namingErrors { [environment = engine.environment] in
            try await environment.readMachine { machine -> Result<Reply, Refused> in
                guard let found = machine.state.queue(named: name) else {
                    let isTaken = machine.state.runs.shared(key) != nil
                    return .failure(
                        isTaken
                            ? Refused(.conflict, "'\(key.workflowID)' is a workflow, not a queue")
                            : machine.state.absence(of: key))
                }
                return .success(Reply(queue: found, group: environment.group))
            }.get()
        }
    }
}

package struct SetQueue: RunRequest {
    package typealias Reply = Nothing
    package static let name = "setQueue"
    package var queue: String
    package var runID: RunID
    /// Nil deletes the queue.
    package var limits: WorkflowQueueLimits?
    package var isForced: Bool

    package init(_ queue: String, runID: RunID, limits: WorkflowQueueLimits?, isForced: Bool = false) {
        (self.queue, self.runID, self.limits, self.isForced) = (queue, runID, limits, isForced)
    }

    package var subject: String? { InternalID.queue(queue) }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try engine.environment.context.featureLevel.requireStartOptions()
        try WorkflowQueueLimits.checkName(queue)
        try limits?.check()
        try await engine.submit(.setQueue(.init(name: queue, runID: runID, limits: limits, isForced: isForced)))
        return Nothing()
    }
}

/// Nodes know it from `FeatureLevel.release4` on.
package struct RequeueRun: RunRequest {
    package typealias Reply = WorkflowInfo
    package static let name = "requeue"
    package var id: String
    package var priority: Int?
    package var delay: Duration?
    /// See `RunGate.awaitsAncestor`.
    package var awaitsAncestor: Bool?

    package init(id: String, priority: Int?, delay: Duration?, awaitsAncestor: Bool? = nil) {
        (self.id, self.priority, self.delay, self.awaitsAncestor) = (id, priority, delay, awaitsAncestor)
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowInfo {
        var operation = WorkflowOperation.RequeueRun(workflowID: id, priority: priority, delay: delay)
        operation.awaitsAncestor = awaitsAncestor == true
        return try await engine.apply(.requeueRun(operation), to: id)
    }
}

/// Prunes an ID's finished run if a start's policy allows it.
package struct FreeID: RunRequest {
    /// False if the run has finished and cannot be pruned yet.
    package typealias Reply = Bool
    package static let name = "freeID"
    package var id: String
    package var policy: StartOptions.IDReuse
    package var parent: RunRelations.Parent?
    /// The group that the start goes to. A run there is left for the start to replace. From `FeatureLevel.release4` on.
    package var home: GroupID?

    package init(id: String, policy: StartOptions.IDReuse, parent: RunRelations.Parent?) {
        (self.id, self.policy, self.parent) = (id, policy, parent)
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Bool {
        let key = RunKey(defaultNamespace, id)
        let (run, isRemembered, absence) = try await engine.namingErrors { [environment = engine.environment] in
            try await environment.readMachine { machine in
                let (state, now) = (machine.state, environment.loop.wallNow.nanoseconds)
                return (state.runs[key], state.rememberedIDs.contains(key, at: now), state.absence(of: key))
            }
        }
        if let run {
            guard run.isReusable(by: policy, parent: parent) else { return true }
            guard !run.hasUndeliveredMessages, !run.isBoundToQueue else { return false }
            if home == engine.environment.group { return true }
        } else if !isRemembered {
            try await engine.namingErrors { throw absence }
        } else if policy != .always {
            // How a run ended is not remembered with its ID.
            return true
        }
        do {
            try await engine.submit(.pruneRun(workflowID: id, runID: run?.runID ?? RunID(high: 0, low: 0)))
            return true
        } catch let error as WorkflowError where error.code == .wrongState {
            // It was retried meanwhile.
            return false
        }
    }
}

extension WorkflowEngine {
    fileprivate func submit(_ operation: WorkflowOperation) async throws {
        try await namingErrors { [environment] in
            _ = try environment.result(of: try await environment.client.propose([operation.encoded], ownerEpoch: 0))
        }
    }

    /// Validates a start's options and signal, and adds them to its operation.
    func addOptions(of start: WorkflowStart, to operation: inout WorkflowOperation.StartRun) throws {
        guard start.hasOptions else { return }
        try environment.context.featureLevel.requireStartOptions(start.options)
        try start.checkOptions()
        operation.options = start.options
        guard var signal = start.signal else { return }
        signal.value = try payload(signal.value, limit: WorkflowLimits.messageBytesMax, "the signal")
        operation.signal = signal
    }
}

extension WorkflowStart {
    package var hasOptions: Bool { options != nil || signal != nil }

    /// - Throws: `WorkflowError` with `invalidInput` or `invalidName`.
    package func checkOptions() throws(WorkflowError) {
        try options?.check()
        guard let name = signal?.name else { return }
        guard (1...WorkflowLimits.nameBytesMax).contains(name.utf8.count), !name.hasPrefix("$") else {
            throw WorkflowError(
                .invalidName,
                "a signal's name must have 1 to \(WorkflowLimits.nameBytesMax) bytes, and must not begin with '$'")
        }
    }
}
