package import FlotillaFleet
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// What the HTTP interface asks of a node. Every one of them may be asked of any node.
package protocol NodeOperations: Sendable {
    var id: NodeID { get }

    /// The running feature that has a type or conforms to a protocol. Waits until the node has started.
    func feature<Operations>(_ type: Operations.Type) async throws -> Operations
    func addFeatureMetrics(to page: inout MetricsPage) async throws
    /// - Returns: the run, and whether this call started it.
    func startWorkflow(
        _ start: WorkflowStart, id: String?, namespace: String
    ) async throws -> (info: WorkflowInfo, isNew: Bool)
    /// - Returns: nil if there is no such run.
    func describeWorkflow(_ id: String, namespace: String) async throws -> WorkflowDescription?
    /// - Returns: nil if there is no such run.
    func listCheckpoints(
        _ key: String, of id: String, namespace: String, from start: UInt64, limit: Int
    ) async throws -> CheckpointPage?
    /// - Parameter after: as the page before named it; nil for the first page.
    /// - Returns: nil if there is no such run.
    func workflowHistory(
        of id: String, namespace: String, after: String?, limit: Int, withValues: Bool
    ) async throws -> WorkflowHistory?
    /// - Returns: the run as it stands then.
    func controlWorkflow(
        _ id: String, namespace: String, _ action: WorkflowAction, reason: String, accepts: Bool
    ) async throws -> WorkflowInfo
    /// - Parameter sender: whoever sends several; nil for a single one.
    func signalWorkflow(
        _ id: String, namespace: String, name: String, value: JSONText, from sender: (name: String, number: UInt64)?,
        headers: RunHeaders?
    ) async throws
    /// - Parameter updateID: nil for a new one.
    /// - Returns: the update's id, and what became of it; nil when `wait` is over.
    func updateWorkflow(
        _ id: String, namespace: String, name: String, input: JSONText, updateID: String?, headers: RunHeaders?,
        wait: Duration
    ) async throws -> (id: String, outcome: UpdateOutcome?)
    /// - Returns: nil when `wait` is over.
    func awaitUpdate(_ updateID: String, name: String, of id: String, namespace: String, wait: Duration) async throws
        -> UpdateOutcome?
    /// - Returns: nil when `wait` is over.
    func awaitCheckpoint(_ key: String, of id: String, namespace: String, wait: Duration) async throws -> CheckpointPage
        .Checkpoint?
    /// - Returns: JSON.
    func queryWorkflow(_ id: String, namespace: String, name: String, input: JSONText) async throws -> [UInt8]
    /// - Parameters:
    ///   - value: nil rejects it with `reason`.
    ///   - type: of the failure that it is rejected with; nil for the usual one.
    func completeAwakeable(_ token: String, value: JSONText?, reason: String, type: String?) async throws
    func heartbeat(_ token: String) async throws
    /// Waits for what a run emits behind a place.
    /// - Returns: nil if there is no such run.
    func streamWorkflow(
        _ id: String, namespace: String, stream: String, after: String?, limit: Int, wait: Duration
    ) async throws -> WorkflowStreamPage?
    func createStreamToken(for id: String, lifetime: Duration) async throws -> StreamToken
    /// - Throws: 401 unless the token is valid for the request's run.
    func read(_ request: ReadStream, token: String) async throws -> WorkflowStreamPage
    /// - Parameter newID: nil for a new one.
    /// - Returns: the new run, and whether this call started it.
    func forkWorkflow(
        _ id: String, namespace: String, from step: String, occurrence: UInt64, newID: String?, version: UInt32?
    ) async throws -> (info: WorkflowInfo, isNew: Bool)
    func moveWorkflow(_ id: String, namespace: String, to target: WorkflowTarget) async throws -> WorkflowInfo
    func unregisterWorkflow(_ name: String, version: UInt32?, force: Bool, toQueue queue: String?) async throws
    func pruneWorkflow(_ id: String, namespace: String) async throws
    /// - Returns: how many runs were removed, and whether there are more to remove.
    func pruneWorkflows(
        namespace: String, keeping retention: WorkflowRetention, limit: Int
    ) async throws -> (count: Int, hasMore: Bool)
    /// Waits for the end of a run, `wait` at most.
    /// - Returns: the run as it then stands; nil if there is no such run.
    func awaitWorkflow(_ id: String, namespace: String, wait: Duration) async throws
        -> WorkflowDescription?
    /// - Parameter after: as the page before named it; nil for the first page.
    func listWorkflows(
        namespace: String, _ filter: WorkflowFilter, order: ListOrder, after: String?, limit: Int
    ) async throws -> WorkflowPage
    func countWorkflows(namespace: String, _ filter: WorkflowFilter) async throws -> WorkflowCount
    func workflowVersions() async throws -> WorkflowVersions
    func status(withHashes: Bool) async throws -> NodeStatus
    /// What the node has counted since it started, in the order in which it is shown.
    func counters() async throws -> [NodeCounter]
    func figures() async throws -> FleetFigures
    func removeNode(_ id: NodeID) async throws

    // What they are is said at `Node`.
    func fleet() async throws -> FleetStatus
    /// Asks all nodes, unless the last facts are younger than `maxAge`.
    func facts(maxAge: Duration) async throws -> FleetFacts
    func cluster(_ id: String) async throws -> ClusterStatus
    func createCluster(on nodes: [NodeID]?, pinnedType type: String?) async throws -> String
    func destroyCluster(_ id: String, isForced: Bool) async throws
    func addMember(_ node: NodeID, toCluster id: String, asLearner: Bool) async throws
    func removeMember(_ node: NodeID, fromCluster id: String) async throws
    func drainCluster(_ id: String, into successor: String?) async throws
    func resumeCluster(_ id: String) async throws
    func recoveryPlan(ofCluster id: String) async throws -> ClusterRecoveryPlan
    func recoverCluster(_ id: String, isForced: Bool) async throws -> ClusterRecoveryPlan
    func drainNode(_ node: NodeID, isDraining: Bool) async throws
    func setRoles(_ roles: [NodeID: NodeRole]) async throws
    func policy() async throws -> ExecutionClusterPolicy
    func setPolicy(_ policy: ExecutionClusterPolicy) async throws

    func holdFleet() async throws
    func resumeFleet() async throws
    func holdStatus() async throws -> HoldStatus
    func resetTime() async throws
    func beginBackup() async throws -> (id: String, manifest: BackupManifest)
    /// - Returns: nil after the last part.
    func backupPart(_ number: Int, of id: String) async throws -> [UInt8]?
    func endBackup(_ id: String) async throws

    func tokens() async throws -> [AccessToken]
    /// - Parameter lifetime: nil for ever.
    func createToken(
        _ role: CertificateRole, name: String, queues: [String], lifetime: Duration?
    ) async throws -> (token: AccessToken, secret: AccessSecret)
    /// - Returns: whether there was one.
    func revokeToken(_ id: UInt64) async throws -> Bool
}

/// Something that a node counts; it only rises, and starts at zero with the process.
package struct NodeCounter: Hashable, Sendable {
    /// Without the prefix and the suffix that Prometheus' conventions ask for.
    package var name: String
    package var help: String
    package var value: UInt64
    package private(set) var isGauge = false

    /// - Parameter name: the metric's whole name.
    package static func gauge(_ name: String, _ help: String, _ value: UInt64) -> NodeCounter {
        var gauge = NodeCounter(name: name, help: help, value: value)
        gauge.isGauge = true
        return gauge
    }

    package init(name: String, help: String, value: UInt64) {
        self.name = name
        self.help = help
        self.value = value
    }
}
