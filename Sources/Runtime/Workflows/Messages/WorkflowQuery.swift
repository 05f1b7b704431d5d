import FlotillaIO
import FlotillaValues

/// A read-only request that a workflow's code answers.
///
/// You can also query a run that has finished, is parked, or is executing on another node.
///
/// ```swift
/// let progress = WorkflowQuery<Bool, Int>("progress")
/// context.answer(progress) { _ in done.value }                    // in the body, which has `let done = context.variable(0)`
/// let done = try await node.query("order-17", progress, true)     // from outside
/// ```
public struct WorkflowQuery<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The query's name.
    public let name: String

    /// Declares a query.
    /// - Parameter name: 1 to `WorkflowLimits.nameBytesMax` bytes. The name must not start with "$".
    public init(_ name: String) {
        preconditionIsName(name)
        self.name = name
    }
}

extension WorkflowContext {
    /// Registers the handler for a query. It takes effect at this call, so register it at the start of the function.
    /// - Parameter body: the handler. It must be short and have no side effects, because it runs for each query, on any
    ///   node that has the code. If it throws, the query fails with that error.
    public func answer<Input, Output>(
        _ query: WorkflowQuery<Input, Output>, _ body: @escaping @Sendable (Input) throws -> Output
    ) {
        execution.setQuery(query.name) { bytes in
            let input: Input
            do {
                input = try JSONCoding.decode(Input.self, from: bytes)
            } catch {
                throw WorkflowError(.undecodableInput, "query '\(query.name)' takes a \(Input.self): \(error)")
            }
            return try encodeMessage(try body(input), "the answer to query '\(query.name)'")
        }
    }
}
