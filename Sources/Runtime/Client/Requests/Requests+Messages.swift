import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Requests {
    struct Signal: WorkflowRequest {
        static let routes = ["signalRun"]
        var id: String
        var name: String
        @Base64 var value: [UInt8]
        var sender: String?
        var number: UInt64?
        var headers: RunHeaders?

        var subject: String? { id }
        var isRepeatable: Bool { sender != nil }

        mutating func setHeaders(_ headers: RunHeaders?) { self.headers = headers }

        func interceptedCall() throws -> InterceptedCall? {
            InterceptedCall(.signal, name, workflowID: id, headers: try headers?.texts() ?? [:])
        }

        mutating func identify(by key: String) {
            if sender == nil { (sender, number) = (RunMessages.Sender.singlePrefix + key, 1) }
        }

        mutating func validate() throws {
            guard (sender == nil) == (number == nil) else {
                throw WorkflowError(.invalidInput, "sender and number must be given together; number starts at 1")
            }
            try canonicalize(&value)
            headers = try RunHeaders(headers?.texts())
        }

        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.signal(
                id, name: name, value: value, from: sender.map { ($0, number ?? 0) }, headers: headers)
            return Nothing()
        }
    }

    struct Update: WaitingRequest {
        static let routes = ["updateRun"]
        var id: String
        var name: String
        @Base64 var input: [UInt8]
        var updateID: String
        var timeout: Duration?
        var headers: RunHeaders?

        typealias Reply = SendUpdate.Reply

        var subject: String? { id }
        var isRepeatable: Bool { true }
        static func isPending(_ reply: Reply) -> Bool { reply.outcome == nil }

        mutating func setHeaders(_ headers: RunHeaders?) { self.headers = headers }

        func interceptedCall() throws -> InterceptedCall? {
            InterceptedCall(.update, name, workflowID: id, headers: try headers?.texts() ?? [:])
        }

        mutating func validate() throws {
            limitWait()
            headers = try RunHeaders(headers?.texts())
            try canonicalize(&input)
        }

        func perform(on node: some ServingNode) async throws -> Reply {
            Reply(
                try await node.router.update(
                    id, name: name, input: input, updateID: updateID, timeout: timeout, headers: headers,
                    validates: true))
        }
    }

    struct UpdateResult: WaitingRequest {
        typealias Reply = SendUpdate.Reply
        static let routes = ["awaitUpdate"]
        var id: String
        var name: String
        var updateID: String
        var timeout: Duration?

        var subject: String? { id }
        var isRepeatable: Bool { true }
        static func isPending(_ reply: Reply) -> Bool { reply.outcome == nil }
        mutating func validate() { limitWait() }

        func perform(on node: some ServingNode) async throws -> Reply {
            Reply(try await node.router.outcome(ofUpdate: updateID, name: name, of: id, timeout: timeout))
        }
    }

    struct Query: WorkflowRequest {
        static let routes = ["queryRun"]
        var id: String
        var name: String
        @Base64 var input: [UInt8]

        struct Reply: Codable, Sendable {
            @Base64 var output: [UInt8]
        }

        var subject: String? { id }
        var isRepeatable: Bool { true }

        mutating func validate() throws { try canonicalize(&input) }
        func interceptedCall() -> InterceptedCall? { InterceptedCall(.query, name, workflowID: id, headers: [:]) }

        func perform(on node: some ServingNode) async throws -> Reply {
            Reply(output: try await node.router.query(id, name: name, input: input))
        }
    }

    struct Complete: WorkflowRequest {
        static let routes = ["completeAwakeable"]
        var token: String
        /// Nil rejects the awakeable.
        @Base64 var value: [UInt8]?
        var reason: String
        var type: String?

        /// The token is a secret.
        var subject: String? { nil }
        var isRepeatable: Bool { true }

        mutating func validate() throws {
            guard var json = value else { return }
            try canonicalize(&json)
            value = json
        }

        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.complete(token, value: value, reason: reason, type: type)
            return Nothing()
        }
    }

    struct Heartbeat: WorkflowRequest {
        static let routes = ["heartbeatAwakeable"]
        var token: String

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.heartbeat(token)
            return Nothing()
        }
    }

    struct Stream: WorkflowRequest {
        static let routes = ["followStream"]
        var id: String
        var stream: String
        var after: String?

        var subject: String? { id }
        var isRepeatable: Bool { true }
        var wait: Duration { WorkflowRouter.waitMax }

        func perform(on node: some ServingNode) async throws -> WorkflowStreamPage {
            try await node.router.perform(
                ReadStream(id: id, stream: stream, after: after, limit: 100, timeout: wait), on: id)
        }
    }

    struct CreateStreamToken: WorkflowRequest {
        static let routes = ["createStreamToken"]
        var id: String
        var lifetime: Duration

        var subject: String? { id }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> StreamToken {
            try await node.streamToken(for: id, lifetime: lifetime)
        }
    }
}
