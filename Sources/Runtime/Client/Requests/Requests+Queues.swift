import FlotillaFeatures
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Requests {
    /// Not repeatable: it could undo a later change.
    struct SetQueue: WorkflowRequest {
        static let routes = ["setWorkflowQueue"]
        var name: String
        var limits: WorkflowQueueLimits

        var subject: String? { name }

        func perform(on node: some ServingNode) async throws -> WorkflowQueue {
            try await node.router.setQueue(name, limits)
        }
    }

    struct ReadQueue: WorkflowRequest {
        static let routes = ["describeWorkflowQueue"]
        var name: String

        var subject: String? { name }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> WorkflowQueue { try await node.router.queue(name) }
    }

    struct ListQueues: WorkflowRequest {
        static let routes = ["listWorkflowQueues"]

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> [WorkflowQueue] { try await node.router.queues() }
    }

    struct DeleteQueue: WorkflowRequest {
        static let routes = ["deleteWorkflowQueue"]
        var name: String
        var isForced: Bool

        var subject: String? { name }

        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.deleteQueue(name, isForced: isForced)
            return Nothing()
        }
    }

    struct Requeue: WorkflowRequest {
        static let routes = ["requeueRun"]
        var id: String
        var priority: Int?
        var delay: Duration?

        var subject: String? { id }

        func perform(on node: some ServingNode) async throws -> WorkflowInfo {
            try await node.router.requeue(id, priority: priority, delay: delay)
        }
    }
}
