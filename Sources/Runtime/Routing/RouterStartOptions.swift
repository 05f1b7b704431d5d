import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// What a start with options needs before it is placed.

extension WorkflowRouter {
    /// Validates the options, frees the ID if they allow it, and calls `begin`.
    func withOptions<Reply>(
        of start: WorkflowStart, id: String?, begin: (WorkflowStart) async throws -> Reply
    ) async throws -> Reply {
        try start.checkOptions()
        try core.featureLevel.requireStartOptions()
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
        while true {
            guard try await free(FreeID(id: id, policy: policy, parent: start.parent)) else {
                try await pause(&search, because: "workflow '\(id)' is still reporting its end")
                continue
            }
            do {
                return try await begin(start)
            } catch let error as WorkflowError where error.code == .wrongState && start.signal != nil {
                // The run may have finished after it was found open.
                guard policy == .always || search.losses == 0 else { throw error }
                search.losses += 1
                try await pause(&search, because: error.message)
            }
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
