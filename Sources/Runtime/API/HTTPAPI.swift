package import FlotillaIO
import FlotillaValues

/// The HTTP/JSON interface of a node: the gate that every request passes on the way to its route.
package struct HTTPAPI: Sendable {
    /// The longest that a request waits. A client that asks for more is answered after it, and may ask again.
    package static let resultWaitMax: Duration = .seconds(60)
    package static let updateWaitDefault: Duration = .seconds(10)
    package static let streamWaitDefault: Duration = .seconds(20)
    package static let listLimitDefault = 100
    package static let listLimitMax = 1_000
    package static let namespaceDefault = "default"

    package let node: any NodeOperations
    package let table: RouteTable
    package let access: AccessControl
    let inputBytesMax: Int

    package init(
        node: any NodeOperations, table: RouteTable, access: AccessControl,
        inputBytesMax: Int = WorkflowLimits.payloadBytesMax
    ) {
        (self.node, self.table, self.access, self.inputBytesMax) = (node, table, access, inputBytesMax)
    }

    /// Answers one request, and turns every error into a response.
    package func respond(to request: HTTPRequest) async -> HTTPResponse {
        let response =
            request.prefersVerbatim
            ? await WorkflowJSON.$isVerbatim.withValue(true) { await answer(request) } : await answer(request)
        return StreamPath(request) == .withToken ? access.browsers.sharing(response, with: request) : response
    }

    private func answer(_ request: HTTPRequest) async -> HTTPResponse {
        do {
            try request.checkPath()
            let route = try table.route(request.method, request.segments)
            return try await access.answer(request, route) { try await route.handler(Call(request, route, self)) }
        } catch {
            var problem = Problem(describing: error)
            if let error = error as? WorkflowError {
                (problem.code, problem.failure) = (error.code.rawValue, error.code == .rejected ? error.failure : nil)
            }
            if (error as? WorkflowError)?.code == .notFound,
                request.method != "GET" || request.segments.dropFirst(3).first != "updates",
                (try? table.route(request.method, request.segments))?.shard == .run
            {
                problem.detail += "; GET /v1/workflows lists them"
            }
            if problem.retryAfter != nil, request.wantsEvents { return .retryingEvents(problem.detail) }
            return .problem(problem)
        }
    }
}
