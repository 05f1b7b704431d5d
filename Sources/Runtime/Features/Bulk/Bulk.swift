package import FlotillaAPI
public import FlotillaRuns
public import FlotillaValues

/// Applies an action to many runs, from any node.
///
/// ```swift
/// let failed = BulkRequest(.retry, WorkflowFilter(attributes: ["batch": "7"]))
/// let operation = try await node.bulk.start(failed)
/// print(try await node.bulk.wait(for: operation.id).done)
/// ```
///
/// An operation is a workflow, so it survives the loss of any node. It never changes a run that started after it began.
public struct Bulk: Sendable {
    private let findCalls: @Sendable () async throws -> any BulkCalls

    package init(node: any NodeOperations) { findCalls = { try await node.feature((any BulkCalls).self) } }
    package init(calls: any BulkCalls) { findCalls = { calls } }

    private var calls: any BulkCalls { get async throws { try await findCalls() } }

    /// Counts the runs that an operation would act on, and changes nothing.
    /// - Throws: `WorkflowError` with `invalidInput` if a filter value is empty or the action applies to none of the
    ///   filter's statuses, or with `unavailable` until all nodes are upgraded.
    public func count(_ request: BulkRequest) async throws -> WorkflowCount { try await calls.count(request) }

    /// Starts an operation, and returns after its start is durable on a quorum.
    /// - Parameter id: makes the start idempotent. It has 1 to 200 letters, digits, "-", "_" and ".". Nil generates an ID.
    /// - Throws: the errors of `count`, and `WorkflowError` with `conflict` if the ID belongs to a different operation.
    @discardableResult
    public func start(_ request: BulkRequest, id: String? = nil) async throws -> BulkOperation {
        try await calls.start(request, id: id).operation
    }

    /// Returns an operation and its progress.
    /// - Throws: `WorkflowError` with `notFound`.
    public func describe(_ id: String) async throws -> BulkOperation { try await calls.operation(id, wait: .zero) }

    /// Waits until an operation has ended or the timeout has passed, and returns it.
    /// - Parameter timeout: nil waits forever.
    public func wait(for id: String, timeout: Duration? = nil) async throws -> BulkOperation {
        try await calls.operation(id, wait: timeout)
    }

    /// Returns a page of operations, newest first.
    public func list(after: String? = nil, limit: Int = 100) async throws -> BulkPage {
        try await calls.operations(after: after, limit: limit)
    }

    /// Cancels, pauses or resumes an operation. The changes that it has made stay.
    /// - Throws: `WorkflowError` with `notFound` or `wrongState`.
    @discardableResult
    public func control(_ id: String, _ action: WorkflowAction) async throws -> BulkOperation {
        try await calls.control(id, action)
    }
}

package protocol BulkCalls: Sendable {
    func count(_ request: BulkRequest) async throws -> WorkflowCount
    func start(_ request: BulkRequest, id: String?) async throws -> (operation: BulkOperation, isNew: Bool)
    /// - Parameter wait: how long to wait for its end; nil for no timeout.
    func operation(_ id: String, wait: Duration?) async throws -> BulkOperation
    func operations(after: String?, limit: Int) async throws -> BulkPage
    func control(_ id: String, _ action: WorkflowAction) async throws -> BulkOperation
}
