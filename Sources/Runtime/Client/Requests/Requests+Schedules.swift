import FlotillaFeatures
import FlotillaRouting
import FlotillaWorkflows

// Changes of schedules have no idempotency key, so none is repeatable.

extension Requests {
    struct CreateSchedule: WorkflowRequest {
        static let routes = ["createSchedule"]
        var name: String
        var schedule: Schedule
        var isPaused: Bool

        var subject: String? { name }

        func perform(on node: some ServingNode) async throws -> ScheduleDescription {
            try await node.router.createSchedule(name, schedule, isPaused: isPaused)
        }
    }

    struct DescribeSchedule: WorkflowRequest {
        static let routes = ["describeSchedule"]
        var name: String

        var subject: String? { name }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> ScheduleDescription {
            try await node.router.schedule(name)
        }
    }

    struct ListSchedules: WorkflowRequest {
        static let routes = ["listSchedules"]

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> [ScheduleDescription] {
            try await node.router.schedules()
        }
    }

    struct ChangeSchedule: WorkflowRequest {
        static let routes = ["pause", "resume", "replace", "trigger", "backfill"].map { "\($0)Schedule" }
        var name: String
        var command: ScheduleCommand

        var route: String {
            switch command {
            case .pause: "pauseSchedule"
            case .resume: "resumeSchedule"
            case .replace: "replaceSchedule"
            case .trigger: "triggerSchedule"
            case .backfill: "backfillSchedule"
            }
        }
        var subject: String? { name }

        func perform(on node: some ServingNode) async throws -> ScheduleDescription {
            try await node.router.changeSchedule(name, command)
        }
    }

    struct DeleteSchedule: WorkflowRequest {
        static let routes = ["deleteSchedule"]
        var name: String

        var subject: String? { name }

        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.deleteSchedule(name)
            return Nothing()
        }
    }
}
