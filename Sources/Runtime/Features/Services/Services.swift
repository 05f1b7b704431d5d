package import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaRaft
import FlotillaRouting
public import FlotillaValues

/// Manages the fleet's services from any node.
///
/// ```swift
/// try await node.services.apply(["services": ["mailer": ["version": 2, "instances": 3]]])
/// ```
public struct Services: Sendable {
    private let node: any NodeOperations

    package init(node: any NodeOperations) { self.node = node }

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
        try await node.serviceOperations.applyBlueprint(try BlueprintFile(parsing: blueprint.canonicalBytes)).revision
    }

    /// Returns the status of all services, sorted by name. This node's view can be stale.
    public func status() async throws -> [ServiceStatus] {
        let (state, observation) = try await node.serviceOperations.fleetServices()
        return ServiceStatus.all(of: state, observation)
    }

    /// Returns the endpoints of a service's ready instances. This node's view can be stale.
    public func endpoints(of service: String) async throws -> [ServiceEndpoint] {
        try await node.serviceOperations.fleetServices().state.services.addresses(of: service)
    }

    /// Pauses the rollout of a service.
    /// - Throws: `NodeError` with `refused` if the service does not exist.
    public func pause(_ service: String, reason: String = "") async throws {
        try await node.serviceOperations.steerService(service, .pause, reason: reason)
    }

    /// Resumes a paused rollout.
    /// - Throws: `NodeError` with `refused` if the service does not exist.
    public func resume(_ service: String, reason: String = "") async throws {
        try await node.serviceOperations.steerService(service, .resume, reason: reason)
    }

    /// Replaces all instances of a service, following its rollout strategy.
    /// - Throws: `NodeError` with `refused` if the service does not exist or is paused, or if the fleet has older nodes.
    public func restart(_ service: String, reason: String = "") async throws {
        try await node.serviceOperations.steerService(service, .restart, reason: reason)
    }

    /// Returns the recent output of a service's instances, from all nodes.
    /// - Parameters:
    ///   - instance: selects the lines of one instance.
    ///   - limit: the maximum number of lines, up to 10,000.
    ///   - cursor: that of an earlier result, to get the lines that follow it. Nil selects the newest lines.
    /// - Throws: `NodeError` with `refused` if the service does not exist; `WorkflowError` with `invalidInput` for an
    ///   invalid limit or cursor.
    public func logs(
        of service: String, instance: UInt64? = nil, limit: Int = 200, after cursor: String? = nil
    ) async throws -> ServiceLog {
        try await node.serviceOperations.serviceLog(
            ServiceLogQuery(service, instance: instance, limit: limit, after: cursor))
    }

    /// Rolls a service back to its whole previous spec.
    /// - Throws: `NodeError` with `refused` if the service does not exist.
    public func undo(_ service: String, reason: String = "") async throws {
        try await node.serviceOperations.steerService(service, .undo, reason: reason)
    }
}
