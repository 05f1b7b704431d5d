import FlotillaIO
import FlotillaRuns
package import FlotillaValues
public import FlotillaWorkflows

/// Durable state under a key, with a single writer.
///
/// Calls to one key are executed serially and exactly once. Their changes are replicated before they are answered.
/// Register an object in the same way as a workflow. The first call to a key creates its instance.
///
/// ```swift
/// let add = ObjectMethod<Int, Int>("add")
/// let counter = DurableObject("counter", version: 1, initial: 0)
///     .on(add) { (count: inout Int, amount: Int) in
///         count += amount
///         return count
///     }
/// let total = try await node.call(counter, "page-7", add, 1, callID: "request-81")      // from outside, by any node
/// let total = try await context.call(counter, "page-7", add, 1)                          // from a workflow
/// ```
/// An object is a workflow that receives its calls as updates. In this example, its workflow ID is
/// `object.counter/page-7`.
public struct DurableObject<State: Codable & Sendable>: RegisterableWorkflow {
    package typealias Method = @Sendable (_ state: inout State, _ input: JSONText) async throws -> JSONText

    /// The object's name.
    public let name: String
    package let type: WorkflowType
    let initial: State
    package var methods: [String: Method] = [:]
    /// Decodes a state and encodes it again, if its type is in another language.
    package var reencode: (@Sendable (JSONText) async throws -> JSONText)?
    /// After so many calls the state begins a new execution, with nothing recorded.
    package var callsPerExecution = 500

    /// Declares a durable object.
    /// - Parameters:
    ///   - name: 1 to 200 bytes without "/".
    ///   - version: the object's version, starting at 1. At its next call, an instance moves to the newest version on a
    ///     live node, so that version must be able to decode the recorded state.
    ///   - initial: the state of an instance before its first call.
    public init(_ name: String, version: Int, initial: State) {
        if let problem = ObjectID.problem(withName: name) { preconditionFailure(problem) }
        self.name = name
        self.initial = initial
        guard version > 0, let number = UInt32(exactly: version) else {
            preconditionFailure("version \(version) of object '\(name)' is not a positive 32-bit number")
        }
        type = WorkflowType(ObjectID.type(name), version: number)
    }

    /// Returns the object with a handler for a method added.
    /// - Parameter body: the handler. It must be short and have no side effects, because an unanswered call runs again
    ///   after a failover. It need not be deterministic: the state is recorded with the answer. If it throws, or leaves
    ///   a state that cannot be recorded, the state is unchanged and the caller gets the error.
    public func on<Input, Output>(
        _ method: ObjectMethod<Input, Output>,
        _ body: @escaping @Sendable (_ state: inout State, _ input: Input) throws -> Output
    ) -> DurableObject {
        var object = self
        let previous = object.methods.updateValue(
            { state, input in
                let input = try ObjectCall.decode(Input.self, input, "method '\(method.name)'")
                return try ObjectCall.value(try body(&state, input), "the answer of method '\(method.name)'")
            }, forKey: method.name)
        precondition(previous == nil, "object '\(name)' has two methods '\(method.name)'")
        return object
    }

    public var definition: WorkflowDefinition {
        WorkflowDefinition(type: type) { input, context in
            let body = ObjectBody(object: self, context: context)
            if context.execution.semantics == .v1 { try await body.replayCalls(input) }
            do {
                try await body.serve(input)
            } catch let error as WorkflowError
                where [.unencodable, .unknownPayloadKey, .damagedPayload].contains(error.code)
                && !context.execution.isDryRun
                && !context.execution.isOver
            {
                // A failed object would never answer again.
                context.execution.note(
                    mismatch: "object '\(name)' cannot encode a payload: \(error.message.cut(1_000)); correct that, "
                        + "then resume the run")
                throw context.execution.halt(.mismatch)
            }
        }
    }
}

/// A method of a durable object. Declare it once, and use it in both the object and its callers.
public struct ObjectMethod<Input: Codable & Sendable, Output: Codable & Sendable>: Sendable {
    /// The method's name.
    public let name: String

    /// Declares a method.
    /// - Parameter name: 1 to `WorkflowLimits.nameBytesMax` bytes. The name must not start with "$".
    public init(_ name: String) {
        preconditionIsName(name)
        self.name = name
    }
}

/// What an object's workflow is started with.
package struct ObjectState<State: Codable & Sendable>: Codable, Sendable {
    /// Nil for a new object.
    package var state: State?
}

/// A call as it travels to an object, and the answer.
package struct ObjectCall: Codable, Sendable {
    package var method: String
    package var input: JSONText

    package struct Answer: Codable, Sendable {
        package var output: JSONText?
        package var failure: WorkflowFailure?
    }

    package static let update = WorkflowUpdate<ObjectCall, Answer>("call")
    package static let read = WorkflowQuery<JSONValue, JSONText>(ObjectNames.stateQuery)

    package static func value<Value: Encodable>(_ value: Value, _ what: @autoclosure () -> String) throws -> JSONText {
        try JSONText(verbatim: try encodeMessage(value, what()))
    }

    /// - Throws: also if a number would lose digits on its way through a client or an earlier version.
    package static func input<Value: Encodable>(_ value: Value, _ what: @autoclosure () -> String) throws -> JSONText {
        let text = try self.value(value, what())
        do throws(JSONError) {
            _ = try text.value
        } catch {
            throw WorkflowError(.invalidInput, "\(what()): \(error.message)")
        }
        return text
    }

    package static func decode<Value: Decodable>(_ type: Value.Type, _ value: JSONText, _ what: String) throws -> Value
    {
        do {
            return try JSONCoding.decode(type, from: value.bytes)
        } catch {
            throw WorkflowError(.undecodableInput, "\(what) cannot be decoded as \(type): \(error)")
        }
    }

    package init(method: String, input: JSONText) {
        self.method = method
        self.input = input
    }
}

extension ObjectCall: JSONEnvelope {
    package init(document: JSONText) throws {
        let members = document.members
        guard let method = try members["method"]?.value.text, let input = members["input"] else {
            throw WorkflowError(.undecodableInput, "a call of an object has a method and an input")
        }
        self.init(method: method, input: input)
    }

    package var document: JSONText { .object(["method": .string(method), "input": input]) }
}

extension ObjectCall.Answer: JSONEnvelope {
    package init(document: JSONText) throws {
        guard let found = try JSONText.members(of: document.bytes) else {
            throw WorkflowError(.undecodableResult, "the answer of an object is not a JSON object")
        }
        let members = Dictionary(found) { $1 }
        output = members["output"]
        failure = try members["failure"].flatMap { try JSONCoding.decode(WorkflowFailure?.self, from: $0.bytes) }
    }

    package var document: JSONText {
        get throws {
            let failure = try failure.map { try JSONText(verbatim: JSONCoding.encode($0)) }
            return .object(["output": output, "failure": failure].compactMapValues(\.self))
        }
    }
}

package enum ObjectID {
    private static let prefix = ObjectNames.typePrefix

    package static func problem(withName name: String) -> String? {
        guard !(1...200).contains(name.utf8.count) || name.contains("/") else { return nil }
        return "'\(name)' is not a name of 1 to 200 bytes without '/'"
    }

    package static func type(_ name: String) -> String { prefix + name }

    package static func workflow(_ name: String, version: UInt32?, _ key: String) -> SharedWorkflow {
        SharedWorkflow(id: ObjectNames.id(name, key), type: type(name), version: version, input: Array("{}".utf8))
    }
}
