import FlotillaFleet
package import FlotillaRaft
import FlotillaRouting
package import FlotillaValues
import FlotillaWorkflows

/// A workflow worker that is connected now.
package struct LiveWorker: Sendable {
    let name: String
    let queue: String
    let build: String?
    let workflows: [WorkflowType]

    package init(name: String, queue: String, build: String?, workflows: [WorkflowType]) {
        (self.name, self.queue, self.build, self.workflows) = (name, queue, build, workflows)
    }

    /// - Parameter version: nil for any.
    func has(_ workflow: WorkflowRegistration, version: UInt32?) -> Bool {
        queue == workflow.queue
            && workflows.contains { $0.name == workflow.name && version ?? $0.version == $0.version }
    }
}

/// The tasks feature, which this module cannot import.
package protocol LiveWorkerSource: Sendable {
    func workflowWorkers() async -> (workers: [LiveWorker], unreachable: [NodeID])
}

extension WorkflowRouter {
    func liveWorkers() async -> (workers: [LiveWorker], unreachable: [NodeID]) {
        guard directory.read({ !$0.registrations.isEmpty }) else { return ([], []) }
        return await engines.tools.get((any LiveWorkerSource).self)?.workflowWorkers() ?? ([], [])
    }
}
