// Importers of this module see the methods that Node has through the protocol.
@_exported public import FlotillaClients
import FlotillaRouting
import FlotillaWorkflows

extension Node: WorkflowClient {
    public var channel: WorkflowChannel { WorkflowChannel(LocalChannel(node: self)) }
}

extension NodeServices: ServingNode {}

/// Performs a node's own requests, which are trusted and never encoded.
private struct LocalChannel: RequestChannel {
    let node: Node

    func start(_ start: ClientStart) async throws -> StartedRun {
        try await node.router.start(Requests.Start(start).start, id: start.id)
    }

    func outcome(of id: String, timeout: Duration?) async throws -> WorkflowOutcome? {
        try await node.router.outcome(of: id, timeout: timeout)
    }

    func perform<Request: WorkflowRequest>(_ request: Request) async throws -> Request.Reply {
        let services = try await node.running()
        try services.directory.checkMembership()
        return try await request.perform(on: services)
    }

    func wait<Request: WaitingRequest>(for request: Request) async throws -> Request.Reply {
        try await perform(request)
    }
}
