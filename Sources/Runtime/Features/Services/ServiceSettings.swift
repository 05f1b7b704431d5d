import FlotillaAPI
import FlotillaFeatures
package import FlotillaIO
import FlotillaValues
package import FlotillaWorkflows

/// How a node manages services. Give all nodes the same settings, because any voter can become the leader that plans.
public struct ServiceSettings: Sendable {
    /// How a node is chosen for a new instance, among those that its placement rules allow.
    public enum Allocation: String, Sendable {
        /// The node with the fewest instances of the service, and then of all services.
        case roundRobin = "round-robin"
        /// The node with the most instances that still has room, which keeps other nodes free.
        case binPack = "bin-pack"
    }

    /// The allocation strategy. Changing it moves no running instance.
    public var allocation = Allocation.roundRobin
    /// The longest time between two reconciliations, from a second to a day. Changes and failures trigger one at once.
    public var reconciliationInterval: Duration = .seconds(300)
    /// How long this node may take to process a blueprint, from a second to a day. The rollout is not included.
    public var blueprintTimeout: Duration = .seconds(120)
    /// The Swift functions that this node can run.
    package var registered: [FleetService] = []
    package var runsPrograms = false

    package init() {}
}

extension ServiceSettings: FeatureSetting {
    private static let durations = Duration.seconds(1)...DurationText.limit

    package static let options: [CommandDescription.Option] = [
        .flag(
            "programs",
            "allow services that run programs; anybody who may apply blueprints can then run any command with this "
                + "node's privileges"),
        .value(
            "services-allocation", "round-robin|bin-pack",
            "spread new instances over the nodes, or fill one node after another (default: round-robin)"),
        .value("services-reconcile-interval", "DURATION", "longest time between two reconciliations (default: 5m)"),
        .value(
            "services-blueprint-timeout", "DURATION",
            "how long applying a blueprint may take, without its rollout (default: 2m)"),
    ].under("Services")

    package var problem: String? {
        guard Self.durations.contains(reconciliationInterval), Self.durations.contains(blueprintTimeout) else {
            return "services.reconciliationInterval and services.blueprintTimeout must be from a second to a day"
        }
        var types: Set<WorkflowType> = []
        return registered.first { !types.insert($0.type).inserted }.map { "service \($0.type) is registered twice" }
    }

    package mutating func apply(_ options: ParsedOptions) throws(UsageError) {
        runsPrograms = options.has("programs")
        reconciliationInterval =
            try options.duration("services-reconcile-interval", in: Self.durations) ?? reconciliationInterval
        blueprintTimeout = try options.duration("services-blueprint-timeout", in: Self.durations) ?? blueprintTimeout
        guard let text = options.string("services-allocation") else { return }
        guard let allocation = Allocation(rawValue: text) else {
            throw options.fail("--services-allocation \(text): expected round-robin or bin-pack")
        }
        self.allocation = allocation
    }

    package func limit(_ admission: inout AdmissionLimits) {}
}
