import FlotillaValues

/// Something that one node asks of another. Bodies and replies are JSON, in which readers skip what they do not know, so
/// that nodes of two versions can work together.
package protocol RemoteRequest: Codable, Sendable {
    associatedtype Reply: Codable & Sendable
    /// What it is called on the wire, for ever.
    static var name: String { get }
    /// How long the answer may take, beside what it takes to travel.
    var patience: Duration { get }
}

extension RemoteRequest {
    package var patience: Duration { .seconds(10) }
    package static func reply(from body: [UInt8]) throws -> AnyReply { try JSONCoding.decode(Reply.self, from: body) }

    /// The reply to such a request with its own type. Bytes from another node have passed `reply(from:)`, which makes no
    /// other.
    package static func typed(_ reply: AnyReply) -> Reply { reply as! Reply }
}

/// A request about one run, or about the runs of one group: any member of the group answers.
package protocol RunRequest: RemoteRequest {
    /// It may be sent again when nobody knows whether it was done.
    static var isRepeatable: Bool { get }
    /// It names something that a run has, and that may be missing although the run is there.
    static var namesPart: Bool { get }
    /// The workflow id that it is about; nil where it is about the group's runs.
    var subject: String? { get }
    func perform(on engine: WorkflowEngine) async throws -> Reply
}

extension RunRequest {
    package static var isRepeatable: Bool { true }
    package static var namesPart: Bool { false }
}

/// The reply to a request of any kind.
///
/// Routing has this type, so that the program holds it once and not for each kind of request.
package typealias AnyReply = any Codable & Sendable

/// A reply without content.
package struct Nothing: Codable, Sendable {
    package init() {}
}
