import FlotillaFeatures
import FlotillaRouting
import FlotillaRuns
import FlotillaValues

extension Requests {
    struct CallObject: WaitingRequest {
        static let routes = ["callObject"]
        var object: String
        var version: UInt32
        var key: String
        var call: ObjectCall
        var callID: String?
        var timeout: Duration?

        struct Reply: Codable, Sendable {
            var answer: ObjectCall.Answer?
        }

        var subject: String? { "\(object)/\(key)" }
        var isRepeatable: Bool { callID != nil }
        static func isPending(_ reply: Reply) -> Bool { reply.answer == nil }

        mutating func identify(by key: String) { callID = callID ?? RunMessages.Sender.singlePrefix + key }
        mutating func validate() { limitWait() }

        func perform(on node: some ServingNode) async throws -> Reply {
            Reply(
                answer: try await node.router.call(
                    object, version: version, key, call, callID: callID ?? node.router.randomName(), timeout: timeout))
        }
    }

    struct ReadObject: WorkflowRequest {
        static let routes = ["readObject"]
        var object: String
        var key: String

        struct Reply: Codable, Sendable {
            /// A state can be null.
            var exists: Bool
            var state: JSONText
        }

        var subject: String? { "\(object)/\(key)" }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> Reply {
            let state = try await node.router.objectState(object, key)
            return Reply(exists: state != nil, state: state ?? .null)
        }
    }
}
