import FlotillaIO
import FlotillaRaft

@testable import FlotillaAPI
@testable import FlotillaActors
@testable import FlotillaFleet
@testable import FlotillaValues

// What the fake node says of a fleet of three nodes with one cluster. Changes are noted, not made.

extension FakeNode {
    static let clusterID = ClusterID(milliseconds: 1_700_000_000_000, random: (1, 2))

    static let fleetState: ManagementState = {
        var state = ManagementState()
        var operations: [ManagementOperation] = []
        for number in 1...3 as ClosedRange<UInt64> {
            operations.append(.registerNode(ManagementBench.node(number, labels: [NodeLabel("zone", "z\(number)")])))
        }
        operations.append(
            .createCluster(ClusterCreation(cluster: clusterID, founders: [1, 2, 3].map { NodeID($0) })))
        do {
            _ = try state.apply(operations, time: 1_000_000)
        } catch {
            preconditionFailure("\(error)")
        }
        return state
    }()

    func fleet() async throws -> FleetStatus {
        FleetView(state: Self.fleetState, observation: FleetObservation(now: 0)).fleet
    }

    func facts(maxAge: Duration) async throws -> FleetFacts {
        var machine = MachineStatus(node: 1, load: 0.25, diskSize: 1_000, diskLeft: 900, checkpoints: 7)
        machine.isReady = true
        machine.recentFailures = [RecentFailures(type: "order", count: 2, latest: "order-17", secondsAgo: 5)]
        var holdings = GroupHoldings(active: 3, owned: [:])
        holdings.queues = [QueueHealth(name: "imports", running: 1, queued: 2, oldestSeconds: 30)]
        let (node, group) = (NodeID(1), GroupID(99))
        let membership = GroupMembership(
            incarnation: 1, leader: node, isLeader: true, lastTerm: 2, lastIndex: 9, commitIndex: 9, appliedIndex: 9,
            members: [:], voters: [node], learners: [], isJoint: false, caughtUp: [node], nextReplica: 2)
        var view = FleetView(state: Self.fleetState, observation: FleetObservation(now: 0))
        view.inspections[group] = [node: GroupInspection(group: group, membership: membership, holdings: holdings)]
        return FleetFacts(view: view, machines: [machine])
    }

    func cluster(_ id: String) async throws -> ClusterStatus {
        guard Self.clusterID.text.hasPrefix(id) else { throw NodeError(.unknownCluster, "there is no cluster '\(id)'") }
        return try await fleet().clusters[0]
    }

    func createCluster(on nodes: [NodeID]?, pinnedType type: String?) async throws -> String {
        try note("create \(nodes.map { "\($0.map(\.rawValue))" } ?? "any") \(type ?? "")")
        return Self.clusterID.text
    }

    func destroyCluster(_ id: String, isForced: Bool) async throws { try note("destroy \(id) \(isForced)") }
    func addMember(_ node: NodeID, toCluster id: String, asLearner: Bool) async throws {
        try note("add \(node.rawValue) \(id) \(asLearner)")
    }
    func removeMember(_ node: NodeID, fromCluster id: String) async throws { try note("remove \(node.rawValue) \(id)") }
    func drainCluster(_ id: String, into successor: String?) async throws {
        try note("drain \(id) \(successor ?? "any")")
    }
    func resumeCluster(_ id: String) async throws { try note("resume \(id)") }
    func recoveryPlan(ofCluster id: String) async throws -> ClusterRecoveryPlan {
        ClusterRecoveryPlan(
            cluster: Self.clusterID.text, incarnation: 2, survivor: 3,
            candidates: [
                .init(node: 3, incarnation: 1, lastTerm: 2, lastIndex: 40, commitIndex: 38, isDamaged: false)
            ], givenUp: [1, 2], lost: [1, 2], members: [3, 4], unconfirmedEntries: 2, slots: 0,
            isCarriedOut: false)
    }
    func recoverCluster(_ id: String, isForced: Bool) async throws -> ClusterRecoveryPlan {
        try note("recover \(id) \(isForced)")
        var plan = try await recoveryPlan(ofCluster: id)
        plan.isCarriedOut = true
        return plan
    }
    func drainNode(_ node: NodeID, isDraining: Bool) async throws { try note("node \(node.rawValue) \(isDraining)") }
    func setRoles(_ roles: [NodeID: NodeRole]) async throws {
        try note(roles.sorted { $0.key < $1.key }.map { "\($0.key.rawValue)=\($0.value)" }.joined(separator: " "))
    }
    func holdFleet() async throws { try note("hold") }
    func resumeFleet() async throws { try note("resume") }
    func holdStatus() async throws -> HoldStatus { HoldStatus(isHeld: false) }
    func resetTime() async throws { try note("reset time") }
    func beginBackup() async throws -> (id: String, manifest: BackupManifest) {
        throw NodeError(.refused, "this node has nothing to back up")
    }
    func backupPart(_ number: Int, of id: String) async throws -> [UInt8]? { nil }
    func endBackup(_ id: String) async throws {}

    func policy() async throws -> ExecutionClusterPolicy { ExecutionClusterPolicy() }
    func setPolicy(_ policy: ExecutionClusterPolicy) async throws {
        try note("policy \(policy.maximumWorkflowsPerCluster) \(policy.strategy.name) \(policy.idleTimeToLive)")
    }

    static let secret = AccessSecret(random: (1, 2, 3, 4))
    static let token = AccessToken(
        id: 0xBEEF, name: "ci", role: .writer, hash: AccessSecret.hash(of: secret.text), creator: "certificate:root",
        createdAt: 1_000_000, endsAt: 2_000_000)

    func tokens() async throws -> [AccessToken] { [Self.token] }
    func createToken(
        _ role: CertificateRole, name: String, queues: [String], lifetime: Duration?
    ) async throws -> (token: AccessToken, secret: AccessSecret) {
        try note("token \(role) \(name) \(queues) \(lifetime.map { "\($0)" } ?? "for ever")")
        return (Self.token, Self.secret)
    }
    func revokeToken(_ id: UInt64) async throws -> Bool {
        try note("revoke \(id)")
        return id == Self.token.id
    }

    private func note(_ change: String) throws {
        calls.withLock { $0.changes.append(change) }
        try answers.change.get()
    }
}
