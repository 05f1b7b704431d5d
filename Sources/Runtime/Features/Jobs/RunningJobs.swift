import FlotillaAPI
import FlotillaActors
package import FlotillaFeatures
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaWorkflows

extension Feature {
    /// HTTP requests that are sent at certain times until they are answered.
    package static let jobs = Feature(
        workflows: [JobWorkflow.workflow], routes: JobRoutes.all + FormerJobRoutes.all, commands: JobCommands.all,
        settings: JobSettings.self, start: { RunningJobs($0) })
}

/// Delivers the jobs that this node owns, and those that other nodes hand to it as their leader.
struct RunningJobs: RunningFeature, JobDestinationSource {
    let answers: [NodeAnswer]
    private let desk: DeliveryDesk
    private let leader: LeaderDelivery

    init(_ context: FeatureContext) {
        let (router, settings) = (context.router, context.settings[JobSettings.self])
        desk = DeliveryDesk(
            node: router.core.node.rawValue, loop: router.core.loop, sender: context.sender ?? NoSender(),
            limits: settings.limits, random: router.random)
        leader = LeaderDelivery(router, desk: desk, logger: context.logger)
        answers = [leader.answer]
        router.engines.tools.add(desk)
        if settings.sender == .leader { router.engines.tools.add(leader) }
    }

    var warnings: [String] { desk.warning.map { [$0] } ?? [] }
    var jobDestinations: [JobDestination] { desk.destinations }

    func drain(until deadline: MonotonicTime, unless isKilled: @Sendable () -> Bool) async {
        await leader.drain(until: deadline, unless: isKilled)
    }

    func addMetrics(to page: inout MetricsPage) async { desk.figures.add(to: &page) }
}

private struct NoSender: HTTPSender {
    func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer {
        throw OutgoingError(.connectFailed, "this node's environment cannot send HTTP requests", mayHaveArrived: false)
    }
}
