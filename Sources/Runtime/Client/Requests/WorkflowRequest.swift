package import FlotillaRouting
package import FlotillaValues
package import FlotillaWorkflows

/// One operation of `WorkflowClient`. A node performs it directly, and a client sends it to a node as JSON.
///
/// Names and members are part of the client protocol. A new member must be left out of the JSON unless it is used,
/// because a node refuses members that it does not know.
package protocol WorkflowRequest: Codable, Sendable {
    associatedtype Reply: Codable & Sendable

    /// The values that `route` can have.
    static var routes: [String] { get }
    /// The request's name, which is that of the HTTP route whose role and audit rule it has.
    var route: String { get }
    /// The ID or name that the request is about, for the check of reserved IDs and for the audit log.
    var subject: String? { get }
    /// Whether the client may resend it after a lost connection. The default is false.
    var isRepeatable: Bool { get }
    /// How long the node may take beyond the usual time limit.
    var wait: Duration { get }

    /// Fills in a missing idempotency key, before the client first sends the request.
    mutating func identify(by key: String)
    /// Checks and normalizes a request that came over the network.
    mutating func validate() throws
    /// Returns nil, the default, if interceptors do not see the request.
    func interceptedCall() throws -> InterceptedCall?
    mutating func setHeaders(_ headers: RunHeaders?)
    func perform(on node: some ServingNode) async throws -> Reply
}

/// A request that waits for a workflow, and that the client repeats while the reply is pending.
package protocol WaitingRequest: WorkflowRequest {
    /// Nil waits forever.
    var timeout: Duration? { get set }
    static func isPending(_ reply: Reply) -> Bool
}

/// What requests need of a running node.
package protocol ServingNode: Sendable {
    var router: WorkflowRouter { get }
    /// Adds the reason why the cluster of a run does not answer.
    func explaining(_ error: WorkflowError, of id: String) async -> WorkflowError
    func streamToken(for id: String, lifetime: Duration) async throws -> StreamToken
}

package enum Requests {
    private static let all: [any WorkflowRequest.Type] = [
        Start.self, Failure.self, Describe.self, Checkpoints.self, History.self, Control.self, Fork.self, Prune.self,
        PruneFinished.self, List.self, Count.self, Versions.self, Move.self, Unregister.self,
        Signal.self, Update.self, Query.self, Complete.self, Heartbeat.self, Stream.self,
        UpdateResult.self, LatestCheckpoint.self, CreateStreamToken.self,
        CreateSchedule.self, DescribeSchedule.self, ListSchedules.self, ChangeSchedule.self, DeleteSchedule.self,
        CallObject.self, ReadObject.self,
        SetQueue.self, ReadQueue.self, ListQueues.self, DeleteQueue.self, Requeue.self,
        CountBulk.self, StartBulk.self, DescribeBulk.self, ListBulk.self, ControlBulk.self,
    ]

    package static let byName = Dictionary(
        uniqueKeysWithValues: all.flatMap { type in type.routes.map { ($0, type) } })

    /// Makes equal values equal bytes.
    static func canonicalize(_ json: inout [UInt8]) throws {
        do throws(JSONError) {
            json = try JSONCoding.canonical(json)
        } catch {
            throw WorkflowError(.invalidInput, "the input is not JSON: \(error.message)")
        }
    }
}

extension WorkflowRequest {
    package var route: String { Self.routes[0] }
    package var isRepeatable: Bool { false }
    package var wait: Duration { .zero }
    package mutating func identify(by key: String) {}
    package mutating func validate() throws {}
    package func interceptedCall() throws -> InterceptedCall? { nil }
    package mutating func setHeaders(_ headers: RunHeaders?) {}

    /// Decodes and validates a request of a client.
    /// - Throws: `WorkflowError`, also if the request has a member that this version would ignore.
    package init(named name: String, decoding body: [UInt8]) throws {
        let unknown: String?
        do {
            self = try JSONCoding.decode(Self.self, from: body)
            unknown = try JSONValue(parsing: body).member(missingFrom: JSONValue(parsing: JSONCoding.encode(self)))
        } catch {
            throw WorkflowError(
                .invalidInput, "this node cannot decode the request '\(name)'; it may need an upgrade: \(error)")
        }
        if let unknown {
            throw WorkflowError(
                .unexpectedAnswer, "this node does not know '\(unknown)' in the request '\(name)': upgrade it")
        }
        // The sender's role was checked for the name.
        guard route == name else { throw WorkflowError(.invalidInput, "the request '\(name)' holds a '\(route)'") }
        try validate()
    }

    package func encodedReply(on node: some ServingNode) async throws -> [UInt8] {
        try JSONCoding.encode(try await perform(on: node))
    }
}

extension WaitingRequest {
    package var wait: Duration { timeout ?? .zero }

    /// A node does not learn that a client has given up, so it limits the wait.
    mutating func limitWait() { timeout = max(.zero, min(timeout ?? WorkflowRouter.waitMax, WorkflowRouter.waitMax)) }
}

extension JSONValue {
    /// The path of a member, other than null, that `other` lacks.
    fileprivate func member(missingFrom other: JSONValue) -> String? {
        switch self {
        case .object(let members):
            for (name, value) in members.sorted(by: { $0.key < $1.key }) where value != .null {
                guard let counterpart = other[name] else { return name }
                if let inner = value.member(missingFrom: counterpart) { return "\(name).\(inner)" }
            }
            return nil
        case .array(let elements):
            return zip(elements, other.elements).lazy.compactMap { $0.member(missingFrom: $1) }.first
        case .null, .bool, .integer, .unsigned, .number, .string: return nil
        }
    }
}
