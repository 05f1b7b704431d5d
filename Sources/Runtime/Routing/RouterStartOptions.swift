import FlotillaActors
import FlotillaFleet
import FlotillaIO
package import FlotillaRaft
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// What a start with options needs before it is placed.

extension WorkflowRouter {
    /// Validates the options, frees the ID if they allow it, and calls `begin`.
    func withOptions(
        of start: WorkflowStart, id: String?, begin: (WorkflowStart) async throws -> StartWithInfo.Reply
    ) async throws -> StartWithInfo.Reply {
        try start.checkOptions()
        try core.featureLevel.requireStartOptions(start.options)
        var start = start
        if start.signal?.sender.isEmpty == true { start.signal?.sender = randomName() }
        guard let id, let policy = start.options?.reuseID, policy != .never else { return try await begin(start) }
        // A start that is bound to fail must not prune anything.
        try WorkflowLimits.checkID(id)
        _ = try RunAttributes(checking: start.attributes)
        if let queue = start.options?.queue { _ = try await group(ofQueue: queue) }
        let version = start.version ?? newestVersion(of: start.type)
        guard let version, !directory.nodes(having: start.type, version: version).isEmpty else {
            throw WorkflowError(
                .unknownWorkflow,
                "no node has the workflow '\(start.type)'; check the name, or start a node or a worker that has it")
        }
        var search = Search(deadline: core.loop.now.advanced(by: Self.patience))
        var request = FreeID(id: id, policy: policy, parent: start.parent)
        if core.featureLevel.agreed >= FeatureLevel.release4, directory.namedGroup(of: id) == nil,
            directory.read({ $0.mode }) == .single || goesHome(start, version: version, id: id)
        {
            request.home = directory.home(of: id)
        }
        while true {
            guard try await free(request) else {
                try await pause(&search, because: "workflow '\(id)' is still reporting its end")
                continue
            }
            do {
                let reply = try await begin(start)
                guard reply.started.existed, start.signal == nil, try await missedRun(&request) else { return reply }
            } catch let error as WorkflowError where error.code == .conflict {
                guard try await missedRun(&request) else { throw error }
            } catch let error as WorkflowError where error.code == .wrongState && start.signal != nil {
                // The run may have finished after it was found open.
                guard policy == .always || search.losses == 0 else { throw error }
                (search.losses, request.home) = (search.losses + 1, nil)
                try await pause(&search, because: error.message)
            }
        }
    }

    /// Whether the start has met a finished run without replacing it, as when its home was moving. The request then prunes.
    private func missedRun(_ request: inout FreeID) async throws -> Bool {
        guard request.home.take() != nil else { return false }
        do {
            return try await perform(DescribeRun(id: request.id, isBrief: true), on: request.id).info.status.isFinished
        } catch let error as WorkflowError where error.code == .notFound {
            return true
        }
    }

    private func free(_ request: FreeID) async throws -> Bool {
        do {
            return try await perform(request, on: request.id)
        } catch let error as WorkflowError where error.code == .notFound {
            return true
        }
    }

    /// The group that has a queue now.
    /// - Throws: `WorkflowError` with `invalidInput` if there is no such queue.
    package func group(ofQueue name: String) async throws -> GroupID {
        do {
            return try await perform(DescribeQueue(name), on: InternalID.queue(name)).group
        } catch let error as WorkflowError where error.code == .notFound {
            throw WorkflowError(
                .invalidInput, "there is no queue '\(name)'; create it with: flotilla queue set \(name)")
        }
    }
}
