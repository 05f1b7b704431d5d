import FlotillaFeatures
import FlotillaRouting
import FlotillaRuns
import FlotillaValues

extension Requests {
    struct CountBulk: WorkflowRequest {
        static let routes = ["countBulkRuns"]
        var request: BulkRequest

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        mutating func validate() throws { try request.validate() }

        func perform(on node: some ServingNode) async throws -> Count.Reply {
            Count.Reply(try await node.router.bulk.count(request))
        }
    }

    struct StartBulk: WorkflowRequest {
        static let routes = ["startBulkRuns"]
        var request: BulkRequest
        var id: String?

        struct Reply: Codable, Sendable {
            var operation: BulkOperation
            var isNew: Bool
        }

        var subject: String? { id }
        var isRepeatable: Bool { id != nil }

        mutating func identify(by key: String) { id = id ?? key }
        mutating func validate() throws { try request.validate() }

        func perform(on node: some ServingNode) async throws -> Reply {
            let (operation, isNew) = try await node.router.bulk.start(request, id: id)
            return Reply(operation: operation, isNew: isNew)
        }
    }

    struct DescribeBulk: WaitingRequest {
        static let routes = ["describeBulkOperation"]
        var id: String
        var timeout: Duration?

        var subject: String? { id }
        var isRepeatable: Bool { true }
        static func isPending(_ reply: BulkOperation) -> Bool { !reply.status.isFinished }

        mutating func validate() { limitWait() }

        func perform(on node: some ServingNode) async throws -> BulkOperation {
            try await node.router.bulk.operation(id, wait: timeout)
        }
    }

    struct ListBulk: WorkflowRequest {
        static let routes = ["listBulkOperations"]
        var after: String?
        var limit: Int

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> BulkPage {
            try await node.router.bulk.operations(after: after, limit: limit)
        }
    }

    struct ControlBulk: WorkflowRequest {
        static let routes = ["cancel", "pause", "resume"].map { "\($0)BulkOperation" }
        var id: String
        var action: WorkflowAction

        var route: String { "\(action)BulkOperation" }
        var subject: String? { id }

        func perform(on node: some ServingNode) async throws -> BulkOperation {
            try await node.router.bulk.control(id, action)
        }
    }
}

extension BulkRequest {
    fileprivate mutating func validate() throws {
        guard subject == .workflows else { throw WorkflowError(.invalidInput, "a client cannot act on jobs in bulk") }
        guard var checked = signal else { return }
        try Requests.canonicalize(&checked.value)
        signal = checked
    }
}
