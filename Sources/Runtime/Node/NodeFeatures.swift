package import FlotillaAPI
package import FlotillaFeatures
public import FlotillaJobs
public import FlotillaServices
import FlotillaTasks
import FlotillaWorkflows

extension Feature {
    package static let all = [schedules, queues, objects, jobs, tasks, graphs, services, bulk, dashboard]
    package static let settings = all.compactMap(\.settings)
}

extension RouteTable {
    package static let all = RouteTable(features: Feature.all.flatMap(\.routes))
}

extension Node {
    /// The API for webhook jobs: scheduled HTTP requests that the fleet retries until they are delivered.
    public var jobs: Jobs { Jobs(node: self) }

    /// The API for the services that the fleet runs on this node and on others. See `FleetService`.
    public var services: Services { Services(node: self) }

    func feature<Operations>(_ type: Operations.Type) async throws -> Operations {
        let services = try await running()
        // What needs only workflows extends the router.
        if services.router is Operations, let router = try await router as? Operations { return router }
        for case let feature as Operations in services.features { return feature }
        preconditionFailure("no feature has \(type)")
    }

    func addFeatureMetrics(to page: inout MetricsPage) async throws {
        for feature in try await running().features { await feature.addMetrics(to: &page) }
    }
}

extension NodeConfiguration {
    /// The concurrency limits, rate limits and allowed destinations of the jobs that this node delivers.
    public var jobs: JobSettings {
        get { features[JobSettings.self] }
        set { features[JobSettings.self] = newValue }
    }

    /// The allocation strategy, the reconciliation interval and the blueprint timeout of services.
    public var services: ServiceSettings {
        get { features[ServiceSettings.self] }
        set { features[ServiceSettings.self] = newValue }
    }

    /// Whether the node runs the external programs that service blueprints name.
    ///
    /// Anyone who can change a blueprint can then run any program on this machine, with the privileges of this process.
    public var runsPrograms: Bool {
        get { features[ServiceSettings.self].runsPrograms }
        set { features[ServiceSettings.self].runsPrograms = newValue }
    }

    /// `admission` with the limits of the features.
    var allAdmission: AdmissionLimits {
        Feature.settings.reduce(into: admission) { features.value(of: $1).limit(&$0) }
    }
}
