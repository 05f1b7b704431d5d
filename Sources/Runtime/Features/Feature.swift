package import FlotillaAPI
package import FlotillaFleet
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRouting
import FlotillaValues
package import FlotillaWorkflows

/// Something that is built on workflows and has its own interface. The node knows it only by its line in `Feature.all`.
package struct Feature: Sendable {
    /// The workflows that every node runs for the feature.
    package let workflows: [any RegisterableWorkflow]
    package let routes: [Route]
    package let commands: [Subcommand]
    package let settings: (any FeatureSetting.Type)?
    /// Creates what the feature runs on a node; nil if its workflows are all that it needs.
    package let start: (@Sendable (FeatureContext) throws -> any RunningFeature)?

    package init(
        workflows: [any RegisterableWorkflow] = [], routes: [Route], commands: [Subcommand] = [],
        settings: (any FeatureSetting.Type)? = nil,
        start: (@Sendable (FeatureContext) throws -> any RunningFeature)? = nil
    ) {
        (self.workflows, self.routes, self.commands) = (workflows, routes, commands)
        (self.settings, self.start) = (settings, start)
    }
}

/// What a node gives to its features.
package struct FeatureContext: Sendable {
    /// Also leads to the node's core, engines and directory.
    package let router: WorkflowRouter
    package let settings: FeatureSettings
    package let logger: FlotillaLogger
    /// Where peers connect.
    package let address: String
    /// A node that is silent for longer counts as lost.
    package let failureTimeout: Duration
    /// Nil if the environment cannot send HTTP requests.
    package let sender: (any HTTPSender)?
    /// Thousandths of a CPU, and bytes; zero if unknown.
    package let capacity: (processors: Int, memory: UInt64)

    package init(
        router: WorkflowRouter, settings: FeatureSettings, logger: FlotillaLogger, address: String,
        failureTimeout: Duration, sender: (any HTTPSender)?, capacity: (processors: Int, memory: UInt64)
    ) {
        (self.router, self.settings, self.logger, self.address) = (router, settings, logger, address)
        (self.failureTimeout, self.sender, self.capacity) = (failureTimeout, sender, capacity)
    }
}

/// A feature on a node that has started. Routes find it by `NodeOperations.feature`.
package protocol RunningFeature: Sendable {
    /// The requests of other nodes that it answers.
    var answers: [NodeAnswer] { get }
    /// For the node's status.
    var warnings: [String] { get }
    /// Whether it runs nothing that a hold of the fleet waits for.
    var isIdle: Bool { get }
    /// The stopped runs whose work continues outside the fleet.
    var continuingRuns: [String] { get }

    /// Its background work, until the task is cancelled.
    func run() async
    /// Finishes work for other nodes before the node's tasks are cancelled.
    func drain(until deadline: MonotonicTime, unless isKilled: @Sendable () -> Bool) async
    /// Hands its work over when the node shuts down. The task is cancelled already.
    func stop(until deadline: MonotonicTime) async
    /// Called on the loop.
    func tick()
    /// Called on the loop.
    func managementDidChange(_ change: ManagementChange)
    func addMetrics(to page: inout MetricsPage) async
    /// - Parameter nodes: those that have just answered.
    func addFacts(to facts: inout FleetFacts, asking nodes: [NodeID]) async
}

extension RunningFeature {
    package var warnings: [String] { [] }
    package var isIdle: Bool { true }
    package var continuingRuns: [String] { [] }
    package func run() async {}
    package func drain(until deadline: MonotonicTime, unless isKilled: @Sendable () -> Bool) async {}
    package func stop(until deadline: MonotonicTime) async {}
    package func tick() {}
    package func managementDidChange(_ change: ManagementChange) {}
    package func addMetrics(to page: inout MetricsPage) async {}
    package func addFacts(to facts: inout FleetFacts, asking nodes: [NodeID]) async {}
}

/// The settings of one feature.
package protocol FeatureSetting: Sendable {
    /// Of `flotilla node run`.
    static var options: [CommandDescription.Option] { get }
    /// What is wrong with the settings; nil if nothing is.
    var problem: String? { get }

    init()
    mutating func apply(_ options: ParsedOptions) throws(UsageError)
    /// Adds the limits of the feature's workflows.
    func limit(_ admission: inout AdmissionLimits)
}

/// The settings of all features, by type.
package struct FeatureSettings: Sendable {
    private var values: [ObjectIdentifier: any FeatureSetting] = [:]

    package init() {}

    package subscript<Setting: FeatureSetting>(type: Setting.Type) -> Setting {
        get { values[ObjectIdentifier(type)] as? Setting ?? Setting() }
        set { values[ObjectIdentifier(type)] = newValue }
    }

    package func value(of type: any FeatureSetting.Type) -> any FeatureSetting {
        values[ObjectIdentifier(type)] ?? type.init()
    }

    package mutating func apply(_ options: ParsedOptions, to type: any FeatureSetting.Type) throws(UsageError) {
        var value = value(of: type)
        try value.apply(options)
        values[ObjectIdentifier(type)] = value
    }
}
