/// The output of a workflow that returns nothing. It is `null` in JSON.
public struct NoOutput: Codable, Hashable, Sendable {
    /// Creates the only value of this type.
    public init() {}

    public init(from decoder: any Decoder) throws {}

    public func encode(to encoder: any Encoder) throws {
        var container = encoder.singleValueContainer()
        try container.encodeNil()
    }
}

extension Workflow where Output == NoOutput {
    /// Creates a workflow that returns nothing.
    /// - Parameters:
    ///   - name: the workflow's name, 1 to `WorkflowLimits.nameBytesMax` bytes.
    ///   - version: the workflow's version, starting at 1.
    public init(
        _ name: String, version: Int,
        body: @escaping @Sendable (_ input: Input, _ context: WorkflowContext) async throws -> Void
    ) {
        self.init(name, version: version) { (input, context) async throws -> NoOutput in
            try await body(input, context)
            return NoOutput()
        }
    }
}

/// The input of a workflow that takes none. It is `null` in JSON, and any other input is ignored.
public typealias NoInput = NoOutput

extension Workflow where Input == NoInput {
    /// A workflow that takes no input. Start it with `node.start(workflow, id:)`.
    public init(
        _ name: String, version: Int, body: @escaping @Sendable (_ context: WorkflowContext) async throws -> Output
    ) {
        self.init(name, version: version) { (_, context) async throws -> Output in try await body(context) }
    }
}

extension Workflow where Input == NoInput, Output == NoOutput {
    /// A workflow that takes no input and returns nothing.
    public init(
        _ name: String, version: Int, body: @escaping @Sendable (_ context: WorkflowContext) async throws -> Void
    ) {
        self.init(name, version: version) { (_, context) async throws -> NoOutput in
            try await body(context)
            return NoOutput()
        }
    }
}
