import FlotillaActors
public import FlotillaFeatures
import FlotillaFleet
import FlotillaRaft
import FlotillaRouting
public import FlotillaValues

extension Node {
    /// The API for the services that the fleet runs on this node and on others. See `FleetService`.
    public var services: Services { Services(node: self) }
}

/// Manages the fleet's services from any node.
///
/// ```swift
/// try await node.services.apply(["services": ["mailer": ["version": 2, "instances": 3]]])
/// ```
public struct Services: Sendable {
    let node: Node

    /// Applies a blueprint, which replaces the previous blueprint of the same name.
    ///
    /// This method returns after the blueprint is durable on a quorum. Instances start and stop asynchronously.
    /// - Parameter blueprint: the manifest, in the format of `flotilla service apply`. If it names a revision, it is
    ///   applied only if that is the current revision.
    /// - Returns: the new revision. A blueprint without services is deleted, and 0 is returned.
    /// - Throws: `WorkflowError` with `invalidInput` and a list of all validation errors; `NodeError` with `refused` if
    ///   the blueprint was changed concurrently.
    @discardableResult
    public func apply(_ blueprint: JSONValue) async throws -> UInt64 {
        try await node.applyBlueprint(try BlueprintFile(parsing: blueprint.canonicalBytes)).revision
    }

    /// Returns the status of all services, sorted by name. This node's view can be stale.
    public func status() async throws -> [ServiceStatus] {
        let (state, observation) = try await node.fleetServices()
        return ServiceStatus.all(of: state, observation)
    }

    /// Returns the endpoints of a service's ready instances. This node's view can be stale.
    public func endpoints(of service: String) async throws -> [ServiceEndpoint] {
        try await node.fleetServices().state.services.addresses(of: service)
    }

    /// Pauses the rollout of a service.
    /// - Throws: `NodeError` with `refused` if the service does not exist.
    public func pause(_ service: String, reason: String = "") async throws {
        try await node.steerService(service, .pause, reason: reason)
    }

    /// Resumes a paused rollout.
    /// - Throws: `NodeError` with `refused` if the service does not exist.
    public func resume(_ service: String, reason: String = "") async throws {
        try await node.steerService(service, .resume, reason: reason)
    }

    /// Rolls a service back to what it ran before.
    /// - Throws: `NodeError` with `refused` if the service does not exist.
    public func undo(_ service: String, reason: String = "") async throws {
        try await node.steerService(service, .undo, reason: reason)
    }
}

// MARK: For the HTTP interface

extension Node {
    func fleetServices() async throws -> (state: ManagementState, observation: ServiceObservation) {
        let services = try await running()
        let state = services.directory.state
        let seen = await services.observe(state)
        let timeout = configuration.executorFailureTimeout
        var observation = ServiceObservation(now: seen.now, failureTimeout: timeout)
        observation.lost = Set(state.nodes.keys.filter { seen.isSilent($0, for: timeout) })
        return (state, observation)
    }

    func applyBlueprint(_ file: BlueprintFile) async throws -> Blueprint {
        let services = try await running()
        // Such a member would stop at the command.
        guard services.core.featureLevel.agreed >= FeatureLevel.services else {
            throw NodeError(.refused, "some nodes do not support services: upgrade them, and try again")
        }
        let group = try await services.managementGroup
        try await group.barrier()
        var blueprint = file.blueprint
        if file.revision == nil {
            blueprint.revision = services.directory.read { $0.services.blueprint(named: file.name)?.revision } ?? 0
        }
        try await services.manage([.changeServices(.apply(blueprint))])
        try await group.barrier()
        return services.directory.read { $0.services.blueprint(named: file.name) }
            ?? Blueprint(name: file.name, revision: 0, services: [])
    }

    func steerService(_ name: String, _ action: ServiceAction, reason: String) async throws {
        let services = try await running()
        guard services.core.featureLevel.agreed >= FeatureLevel.services else {
            throw NodeError(.refused, "there is no service \(name)")
        }
        try await services.manage([.changeServices(.steer(service: name, action.step, reason: reason))])
    }

    func serviceFigures() async throws -> ServiceFigures {
        let (state, observation) = try await fleetServices()
        return ServiceFigures(state, observation, running: try await running().keeper.runningCount)
    }
}
