import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

@testable import FlotillaFeatures
@testable import FlotillaServices

/// Services of a node that answers what the test says: a web server with two instances, of which one is ready.
extension FakeNode: ServiceOperations {
    static let serviceState: ManagementState = {
        var (state, services) = (ManagementState(), FleetServices())
        var blueprint = Blueprint(
            name: "shop", revision: 7, services: [ServiceSpec(name: "web", version: 2, instances: 2)])
        blueprint.changedAt = 1_000_000_000
        services.blueprints["shop"] = blueprint
        services.releases["web"] = ServiceRelease(
            blueprint: "shop", revision: 7, spec: blueprint.services[0], since: 1_000_000_000)
        var ready = ServiceInstance(number: 3, service: "web", revision: 7, node: NodeID(1), reason: "least loaded")
        (ready.phase, ready.address, ready.starts) = (.ready, "10.0.0.1:8080", 1)
        var starting = ServiceInstance(number: 4, service: "web", revision: 7, node: NodeID(2), reason: "least loaded")
        (starting.trouble, starting.starts) = ("it exited with 3", 2)
        services.add(ready)
        services.add(starting)
        for number: UInt64 in [1, 2] {
            let node = NodeID(number)
            state.nodes[node] = .init(
                node: node, instance: number, address: "", httpAddress: "", featureLevel: FeatureLevel.release2,
                joinedAt: 0)
            services.offers[node] = ServiceOffer(services: [WorkflowType("web", version: 2)])
        }
        (state.services, state.featureLevel) = (services, FeatureLevel.release2)
        return state
    }()

    func fleetServices() async -> (state: ManagementState, observation: ServiceObservation) {
        (Self.serviceState, ServiceObservation(now: 2_000_000_000))
    }

    func applyBlueprint(_ file: BlueprintFile) async throws -> Blueprint {
        guard file.revision ?? 7 == 7 else { throw NodeError(.refused, "the blueprint has revision 7") }
        var blueprint = file.blueprint
        blueprint.revision = 8
        return blueprint
    }

    func steerService(_ name: String, _ action: ServiceAction, reason: String) async throws {
        calls.withLock { $0.changes.append("\(name) \(action) \(reason)") }
    }

    func serviceLog(_ query: ServiceLogQuery) async throws -> ServiceLog {
        let buffer = ServiceLogBuffer { 1_000_000_000 }
        for text in ["listening", "GET /"] { buffer.add(text, of: Self.serviceState.services.instances[0]) }
        return try await query.run(on: [NodeID(1), NodeID(2)]) { request, node in
            guard node == NodeID(1) else { throw WorkflowError(.unavailable, "no connection") }
            return buffer.read(request)
        }
    }
}
