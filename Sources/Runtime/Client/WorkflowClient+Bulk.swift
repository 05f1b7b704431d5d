public import FlotillaFeatures
import FlotillaRuns
import FlotillaValues

extension WorkflowClient {
    /// The API for cancelling, retrying, signalling or deleting many runs at once.
    public var bulk: Bulk { Bulk(calls: ChannelBulkCalls(channel: channel.base)) }
}

private struct ChannelBulkCalls: BulkCalls {
    let channel: any RequestChannel

    func count(_ request: BulkRequest) async throws -> WorkflowCount {
        try await channel.perform(Requests.CountBulk(request: request)).count
    }

    func start(_ request: BulkRequest, id: String?) async throws -> (operation: BulkOperation, isNew: Bool) {
        let reply = try await channel.perform(Requests.StartBulk(request: request, id: id))
        return (reply.operation, reply.isNew)
    }

    func operation(_ id: String, wait: Duration?) async throws -> BulkOperation {
        try await channel.wait(for: Requests.DescribeBulk(id: id, timeout: wait))
    }

    func operations(after: String?, limit: Int) async throws -> BulkPage {
        try await channel.perform(Requests.ListBulk(after: after, limit: limit))
    }

    func control(_ id: String, _ action: WorkflowAction) async throws -> BulkOperation {
        try await channel.perform(Requests.ControlBulk(id: id, action: action))
    }
}
