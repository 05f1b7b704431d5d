package import FlotillaRuns
public import FlotillaValues

/// An ordinary `async` function whose steps are recorded, so that it survives the failure of its node.
///
/// ```swift
/// let orderProcessing = Workflow("order_processing", version: 1) {
///     (order: Order, context: WorkflowContext) async throws -> Receipt in
///     let charge = try await context.step("charge") { try await payments.charge(order, key: $0.idempotencyKey) }
///     try await context.sleep(for: .seconds(1))
///     return Receipt(order: order.id, charge: charge.id)
/// }
/// ```
///
/// After a failover or an eviction, the function is replayed from the start and gets its recorded results. It must
/// therefore be deterministic: given the same results, it makes the same calls to the context.
public struct Workflow<Input: Codable & Sendable, Output: Codable & Sendable>: RegisterableWorkflow {
    /// The workflow function. It runs on one node at a time, on Swift's cooperative thread pool.
    public typealias Body =
        @Sendable (_ input: Input, _ context: WorkflowContext) async throws -> Output

    /// The workflow's name and version.
    public let type: WorkflowType
    private let body: Body

    /// Creates a workflow.
    /// - Parameters:
    ///   - name: the workflow's name, 1 to `WorkflowLimits.nameBytesMax` bytes.
    ///   - version: the workflow's version, starting at 1. A run keeps the version that it started with. Increase the
    ///     version if the new code cannot replay the histories of open runs.
    public init(_ name: String, version: Int, body: @escaping Body) {
        precondition(
            !name.isEmpty && name.utf8.count <= WorkflowLimits.nameBytesMax,
            "workflow name '\(name)' is not 1 to \(WorkflowLimits.nameBytesMax) bytes long")
        guard version > 0, let version = UInt32(exactly: version) else {
            preconditionFailure(
                "version \(version) of workflow '\(name)' is not a positive 32-bit number")
        }
        type = WorkflowType(name, version: version)
        self.body = body
    }

    public var definition: WorkflowDefinition {
        let (type, body) = (type, body)
        return WorkflowDefinition(type: type) { bytes, context in
            let input: Input
            do {
                input = try JSONCoding.decode(Input.self, from: bytes)
            } catch {
                throw WorkflowError(
                    .undecodableInput,
                    "the input of \(type) cannot be decoded as \(Input.self): \(error)")
            }
            if LostMembers.arePossible(in: bytes), let decoded = try? JSONCoding.encode(input) {
                try context.execution.checkInput(recorded: bytes, decoded: decoded)
            }
            return try encodeValue(try await body(input, context), "the output of \(type)")
        }
    }
}

/// A workflow that you can register with a node.
///
/// An array of `any RegisterableWorkflow` can hold workflows with different input and output types.
public protocol RegisterableWorkflow: Sendable {
    /// The type-erased definition that the node executes.
    var definition: WorkflowDefinition { get }
}

extension RegisterableWorkflow {
    /// Returns a definition whose open runs pause if a deploy may have changed their path.
    ///
    /// By default, a step, a child or a sleep that is new before the end of a run's history starts with a warning. It may
    /// be a renamed step, whose effect then happens twice. In strict mode it pauses the run, unless `patched` guards it.
    public func strict() -> WorkflowDefinition {
        var definition = definition
        definition.isStrict = true
        return definition
    }
}

/// A type-erased workflow, whose input and output are bytes. Bindings for other languages use this type.
public struct WorkflowDefinition: RegisterableWorkflow {
    /// A workflow function that takes an encoded input and returns an encoded output.
    public typealias Run =
        @Sendable (_ input: [UInt8], _ context: WorkflowContext) async throws -> [UInt8]

    /// The workflow's name and version.
    public let type: WorkflowType
    /// The media type of the input and the output.
    public let contentType: String
    /// The workflow function.
    public internal(set) var run: Run
    /// The queue whose workers run the code; nil where the node does.
    package var queue: String?
    /// See `RegisterableWorkflow.strict()`.
    package var isStrict = false
    /// See `RegisterableWorkflow.pinned()`.
    package var isPinned = false
    /// A sample of the stock executable. A worker's workflow of the same name replaces it.
    package var isSample = false
    /// When there is something to do for the body of a run that has only waited so far, in nanoseconds since 1970; nil for at
    /// once. It is not begun before, so that a million of them take no more than their records.
    package var beginsAt: (@Sendable (_ run: FlotillaRuns.Run, _ input: [UInt8]) -> Int64?)?

    /// Creates a workflow whose input and output are bytes.
    /// - Parameter contentType: the media type of the input and the output.
    public init(type: WorkflowType, contentType: String = "application/json", run: @escaping Run) {
        self.type = type
        self.contentType = contentType
        self.run = run
    }

    /// The workflow's name.
    public var name: String { type.name }
    /// The workflow's version.
    public var version: UInt32 { type.version }
    public var definition: WorkflowDefinition { self }
}

/// A value's JSON.
/// - Parameter isCompared: whether equal values must have equal bytes. A step's result is never compared.
package func encodeValue<Value: Encodable>(
    _ value: Value, _ what: @autoclosure () -> String, isCompared: Bool = true
) throws -> [UInt8] {
    do {
        return isCompared ? try JSONCoding.encodeOrdered(value) : try JSONCoding.encode(value)
    } catch {
        throw WorkflowError(.unencodable, "\(what()) cannot be encoded as JSON: \(error)")
    }
}
