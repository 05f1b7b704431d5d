import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Node {
    var router: WorkflowRouter {
        get async throws {
            let services = try await running()
            try services.directory.checkMembership()
            return services.router
        }
    }
}

// MARK: For the HTTP interface

extension Node: NodeOperations {
    func startWorkflow(
        _ start: WorkflowStart, id: String?, namespace: String
    ) async throws -> (info: WorkflowInfo, isNew: Bool) {
        try Self.checkNamespace(namespace)
        let reply = try await router.startWithInfo(start, id: id)
        if let info = reply.info { return (info, true) }
        let run = reply.started
        if let info = try await describeWorkflow(run.workflowID, namespace: namespace)?.info, info.runID == run.runID {
            return (info, !run.existed)
        }
        // The run has finished since, and was pruned or replaced. The start has succeeded all the same.
        let info = WorkflowInfo(
            workflowID: run.workflowID, runID: run.runID, type: run.type.name, version: run.type.version,
            status: .running, startedAt: run.runID.milliseconds &* 1_000_000)
        return (info, !run.existed)
    }

    func describeWorkflow(_ id: String, namespace: String) async throws -> WorkflowDescription? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound { try await self.describe(id) }
    }

    func listCheckpoints(
        _ key: String, of id: String, namespace: String, from start: UInt64, limit: Int
    ) async throws -> CheckpointPage? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound { try await self.checkpoints(key, of: id, from: start, limit: limit) }
    }

    func awaitCheckpoint(_ key: String, of id: String, namespace: String, wait: Duration) async throws -> CheckpointPage
        .Checkpoint?
    {
        try Self.checkNamespace(namespace)
        return try await router.checkpoint(key, of: id, timeout: wait)
    }

    func workflowHistory(
        of id: String, namespace: String, after: String?, limit: Int, withValues: Bool
    ) async throws -> WorkflowHistory? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound {
            try await self.history(of: id, after: after, limit: limit, withValues: withValues)
        }
    }

    func controlWorkflow(
        _ id: String, namespace: String, _ action: WorkflowAction, reason: String, accepts: Bool
    ) async throws -> WorkflowInfo {
        try Self.checkNamespace(namespace)
        return try await accepts ? resumeAccepting(id, reason: reason) : control(id, action, reason: reason)
    }

    func forkWorkflow(
        _ id: String, namespace: String, from step: String, occurrence: UInt64, newID: String?, version: UInt32?
    ) async throws -> (info: WorkflowInfo, isNew: Bool) {
        try Self.checkNamespace(namespace)
        let started = try await router.fork(id, from: step, occurrence: occurrence, as: newID, version: version)
        let info = try await describe(started.workflowID).info
        return (info, !started.existed)
    }

    func streamWorkflow(
        _ id: String, namespace: String, stream: String, after: String?, limit: Int, wait: Duration
    ) async throws -> WorkflowStreamPage? {
        try Self.checkNamespace(namespace)
        let request = ReadStream(id: id, stream: stream, after: after, limit: limit, timeout: wait)
        return try await nilIfNotFound { try await self.router.perform(request, on: id) }
    }

    func moveWorkflow(_ id: String, namespace: String, to target: WorkflowTarget) async throws -> WorkflowInfo {
        try Self.checkNamespace(namespace)
        return try await move(id, to: target)
    }

    func pruneWorkflow(_ id: String, namespace: String) async throws {
        try Self.checkNamespace(namespace)
        try await prune(id)
    }

    func pruneWorkflows(
        namespace: String, keeping retention: WorkflowRetention, limit: Int
    ) async throws -> (count: Int, hasMore: Bool) {
        try Self.checkNamespace(namespace)
        // Whoever names an age and a number wants to keep both what is younger and the last ones.
        guard let age = retention.age, let count = retention.count else {
            return try await pruneFinished(keeping: retention, limit: limit)
        }
        return try await router.pruneFinished(
            keeping: .forever, limit: limit, keepingLast: .init(count: count, age: age))
    }

    func awaitWorkflow(_ id: String, namespace: String, wait: Duration) async throws -> WorkflowDescription? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound {
            _ = try await self.router.outcome(of: id, timeout: wait)
            return try await self.describe(id)
        }
    }

    func listWorkflows(
        namespace: String, _ filter: WorkflowFilter, order: ListOrder, after: String?, limit: Int
    ) async throws -> WorkflowPage {
        try Self.checkNamespace(namespace)
        return try await router.list(filter, order: order, after: after, limit: limit)
    }

    func countWorkflows(namespace: String, _ filter: WorkflowFilter) async throws -> WorkflowCount {
        try Self.checkNamespace(namespace)
        return try await count(filter)
    }

    func counters() async throws -> [NodeCounter] { try await running().counters() }

    func figures() async throws -> FleetFigures { try await running().figures() }

    private func nilIfNotFound<Value>(_ body: () async throws -> Value) async throws -> Value? {
        do {
            return try await body()
        } catch let error as WorkflowError where error.code == .notFound {
            return nil
        }
    }

    static func checkNamespace(_ namespace: String) throws {
        guard namespace == defaultNamespace else {
            throw NodeError(
                .invalidConfiguration, "namespace '\(namespace)': only '\(defaultNamespace)' exists")
        }
    }
}
