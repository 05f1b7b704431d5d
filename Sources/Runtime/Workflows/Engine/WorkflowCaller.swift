import FlotillaIO
package import FlotillaValues

/// A workflow that others update, and that begins with the first one.
package struct SharedWorkflow: Codable, Sendable {
    package var id: String
    /// The name of its type.
    package var type: String
    /// Nil for the newest.
    package var version: UInt32?
    /// What it begins with.
    @Base64 package var input: [UInt8]

    package init(id: String, type: String, version: UInt32? = nil, input: [UInt8]) {
        self.id = id
        self.type = type
        self.version = version
        self.input = input
    }
}

/// How a running workflow reaches others, wherever they run; set once the node has a router.
package final class WorkflowCaller: Sendable {
    package typealias Call =
        @Sendable (_ shared: SharedWorkflow, _ update: String, _ input: [UInt8], _ updateID: String) async throws ->
        UpdateOutcome?
    /// - Returns: nil when the time is over.
    package typealias End = @Sendable (_ id: String, _ timeout: Duration?) async throws -> WorkflowOutcome?

    /// A bare closure in a `Lock` would gain a thunk with each access.
    private struct Routes {
        var call: Call?
        var end: End?
    }

    private let routes = Lock(Routes())

    package func set(_ call: @escaping Call) { routes.withLock { $0.call = call } }
    package func set(end: @escaping End) { routes.withLock { $0.end = end } }

    /// Waits for the end of another run, wherever that is.
    package func outcome(of id: String) async throws -> WorkflowOutcome {
        let reach = routes.withLock { $0 }.end
        guard let outcome = try await reach?(id, nil) else {
            throw WorkflowError(.unavailable, "this node cannot reach other workflows yet")
        }
        return outcome
    }

    package func update(
        _ shared: SharedWorkflow, _ name: String, _ input: [UInt8], updateID: String
    ) async throws -> UpdateOutcome {
        let reach = routes.withLock { $0 }.call
        guard let outcome = try await reach?(shared, name, input, updateID) else {
            throw WorkflowError(.unavailable, "this node cannot reach other workflows yet")
        }
        return outcome
    }
}
