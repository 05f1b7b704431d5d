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
    private let call = Lock<Call?>(nil)
    private let end = Lock<End?>(nil)

    package func set(_ call: @escaping Call) { self.call.withLock { $0 = call } }
    package func set(end: @escaping End) { self.end.withLock { $0 = end } }

    /// Waits for the end of another run, wherever that is.
    package func outcome(of id: String) async throws -> WorkflowOutcome {
        let reach = end.withLock { $0 }
        guard let outcome = try await reach?(id, nil) else {
            throw WorkflowError(.unavailable, "this node cannot reach other workflows yet")
        }
        return outcome
    }

    package func update(
        _ shared: SharedWorkflow, _ name: String, _ input: [UInt8], updateID: String
    ) async throws -> UpdateOutcome {
        let reach = call.withLock { $0 }
        guard let outcome = try await reach?(shared, name, input, updateID) else {
            throw WorkflowError(.unavailable, "this node cannot reach other workflows yet")
        }
        return outcome
    }
}
