import FlotillaFeatures
import FlotillaIO
import FlotillaRaft
import FlotillaWorkflows

extension DeliveryDesk {
    convenience init(_ configuration: NodeConfiguration, _ environment: NodeEnvironment) {
        self.init(
            node: configuration.id.rawValue, loop: environment.loop, sender: environment.sender ?? NoSender(),
            limits: configuration.jobs.limits, random: environment.random)
    }
}

/// For a node in surroundings that have no way out.
private struct NoSender: HTTPSender {
    func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer {
        throw OutgoingError(.connectFailed, "this node's environment cannot send HTTP requests", mayHaveArrived: false)
    }
}

extension NodeConfiguration {
    /// With what is said of jobs.
    var allAdmission: AdmissionLimits {
        var limits = admission
        limits.workflowsByType[JobWorkflow.typeName] = jobs.openMax
        return limits
    }
}
