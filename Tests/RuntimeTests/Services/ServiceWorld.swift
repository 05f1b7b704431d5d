import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaServices
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// A fleet that runs what the planner places, step by step. It checks each plan on the way.
struct ServiceWorld {
    let seed: UInt64
    var random: SeededGenerator
    private(set) var state = ManagementState()
    private(set) var lost: Set<NodeID> = []
    var now: Int64 = 1_000_000_000
    /// Versions that fail wherever they start.
    var broken: Set<WorkflowType> = []
    /// Nodes on which every start fails.
    var brokenNodes: Set<NodeID> = []
    /// What instances say of themselves.
    var outcomes: [UInt64: ServiceOutcome] = [:]
    var allocation = ServiceSettings.Allocation.roundRobin
    private(set) var planner: ServicePlanner?
    private(set) var changeCount = 0

    /// Longer than a lease.
    static let step: Int64 = 2_000_000_000

    init(
        seed: UInt64 = 1, nodes: Int, level: UInt32 = FeatureLevel.release3,
        labels: (UInt64) -> [NodeLabel] = { _ in [] }
    ) throws {
        self.seed = seed
        random = SeededGenerator(seed: seed)
        for node in 1...UInt64(nodes) { try add(node, labels: labels(node)) }
        try apply([.raiseFeatureLevel(level)])
        for node in state.nodes.keys.sorted() { try offer(node) }
    }

    mutating func add(_ id: UInt64, labels: [NodeLabel] = []) throws {
        var node = ManagementBench.node(id, labels: labels)
        node.featureLevel = FeatureLevel.release4
        try apply([.registerNode(node)])
        if state.featureLevel >= FeatureLevel.release2 { try offer(node.node) }
    }

    /// All nodes have versions 1 to 9 of all services in these tests, unless one says otherwise.
    mutating func offer(
        _ node: NodeID, services: [String] = ["a", "b", "c", "d"], processors: Int = 0, memory: UInt64 = 0
    ) throws {
        let types = services.flatMap { name in (1...9).map { WorkflowType(name, version: $0) } }
        let offer = ServiceOffer(services: types, runsPrograms: true, processors: processors, memory: memory)
        try apply([.changeServices(.offer(on: node, offer))])
    }

    mutating func apply(_ command: [ManagementOperation]) throws {
        _ = try state.apply(command, time: now)
        if let violation = state.violation { Issue.record("seed \(seed): \(violation) after \(command)") }
    }

    mutating func want(_ specs: ServiceSpec..., blueprint: String = Blueprint.defaultName) throws {
        let revision = state.services.blueprint(named: blueprint)?.revision ?? 0
        try apply([.changeServices(.apply(Blueprint(name: blueprint, revision: revision, services: specs)))])
    }

    // MARK: What happens to nodes

    mutating func lose(_ node: NodeID) { lost.insert(node) }
    mutating func restore(_ node: NodeID) { lost.remove(node) }
    mutating func drain(_ node: NodeID, _ isDraining: Bool = true) throws {
        try apply([.drainNode(node, isDraining: isDraining)])
    }

    // MARK: Time

    /// Plans, and has the nodes do what they are told to.
    mutating func pass(steps: Int = 1, time: Int64 = ServiceWorld.step) throws {
        for _ in 0..<steps {
            try plan()
            try work()
            now += time
        }
    }

    var observation: ServiceObservation {
        let leased = state.services.instances.filter { $0.lease != nil && lost.contains($0.node) }
        var observation = ServiceObservation(
            now: now, lost: lost, givenUp: Set(leased.map(\.number)), failureTimeout: .seconds(1))
        (observation.outcomes, observation.allocation) = (outcomes, allocation)
        return observation
    }

    mutating func plan() throws {
        let planner = ServicePlanner(state, observation)
        self.planner = planner
        changeCount += planner.changes.count
        try apply(planner.changes.map(ManagementOperation.changeServices))
        let again = ServicePlanner(state, observation)
        #expect(again.changes.isEmpty, "seed \(seed): a second plan differs from \(planner.changes)")
    }

    private mutating func work() throws {
        for instance in state.services.instances where !lost.contains(instance.node) {
            switch instance.phase {
            case .starting:
                let spec = try #require(state.services.spec(of: instance), "seed \(seed)")
                let isBroken = spec.type.map(broken.contains) == true || brokenNodes.contains(instance.node)
                try apply([
                    .changeServices(
                        .report(
                            instance: instance.number, phase: isBroken ? .failed : .ready,
                            address: "\(instance.node):\(instance.number)", starts: isBroken ? 3 : 1,
                            reason: isBroken ? "no queue" : ""))
                ])
            case .stopping: try apply([.changeServices(.ended(instance: instance.number))])
            case .ready, .failed: break
            }
        }
    }

    // MARK: Looking

    func ready(_ service: String) -> [ServiceInstance] {
        state.services.instances(of: service).filter { $0.phase == .ready && !lost.contains($0.node) }
    }

    /// How many instances that are ready each node has, by node.
    func spread(_ service: String) -> [Int] {
        state.nodes.keys.sorted().map { node in ready(service).count { $0.node == node } }
    }

    /// What the versions of a service's instances are, in the order of their numbers.
    func versions(_ service: String) -> [UInt32] {
        ready(service).compactMap { state.services.spec(of: $0)?.version }
    }
}
