package import FlotillaFleet
package import FlotillaIO
package import FlotillaRaft
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// What a node has heard of its fleet: who is in it, which clusters there are, and where workflow ids are at home.
///
/// It may be behind: whoever is asked by it knows better.
package final class FleetDirectory: Sendable {
    private let known = Lock(ManagementState())
    /// The nodes that have each version of each workflow. Every start needs it, so it is derived once per change.
    private let versions = Lock<[ByteText: [UInt32: Set<NodeID>]]>([:])
    private let problem = Lock<String?>(nil)
    private let departure = Lock<MonotonicTime?>(nil)
    /// See `WorkflowRouter.watchIsolation`.
    let isCutOff = Lock(false)
    let isLeftBehind = Lock(false)
    /// The fleet has tokens, and this node cannot tell which of them are revoked.
    package let refusesTokens = Lock(false)
    /// See `NodeIdentity.cluster`.
    package let cluster = Lock<UInt64>(0)

    package init() {}

    /// When this node last heard that a node was removed or replaced.
    package var lastDeparture: MonotonicTime? { departure.withLock { $0 } }

    /// The management group's state as of the last change that was applied here.
    package var state: ManagementState { known.withLock { $0 } }

    /// A part of the state, without holding on to the rest.
    package func read<Value>(_ body: (ManagementState) -> Value) -> Value { known.withLock { body($0) } }

    /// - Returns: the state as it was before.
    package func replace(with state: ManagementState, at now: MonotonicTime?) -> ManagementState {
        if read({ $0.nodes != state.nodes }) {
            if read(\.nodes).contains(where: { state.nodes[$0.key]?.instance != $0.value.instance }) {
                departure.withLock { $0 = now }
            }
            var index: [ByteText: [UInt32: Set<NodeID>]] = [:]
            for node in state.nodes.values {
                for type in node.types {
                    index[ByteText(type.name), default: [:]][type.version, default: []].insert(node.node)
                }
            }
            versions.withLock { [index] in $0 = index }
        }
        return known.withLock { known in
            defer { known = state }
            return known
        }
    }

    // MARK: Membership

    /// Why this node can be asked for nothing: it has founded a cluster by mistake, or was removed from its own.
    package var mistake: String? { problem.withLock { $0 } }

    package func setMistake(_ reason: String?) { problem.withLock { $0 = reason } }

    /// - Throws: `WorkflowError` with `stopped` and the reason.
    package func checkMembership() throws {
        if let mistake { throw WorkflowError(.stopped, mistake) }
    }

    // MARK: Groups

    /// The group that the slot map names for a workflow id. To be asked once it is known that there are any.
    package func home(of id: String) -> GroupID {
        read { $0.slots.home(of: RunKey(defaultNamespace, id))?.home ?? GroupID.common }
    }

    /// The group that an id of the fleet's own names, unless that is no more.
    package func namedGroup(of id: String) -> GroupID? {
        GeneratedID(id).map(\.group).flatMap { hasEnded($0) ? nil : $0 }
    }

    /// Whether a group's cluster was destroyed.
    package func hasEnded(_ group: GroupID) -> Bool {
        read { $0.hasIssued(group) && $0.clustersByGroup[group] == nil }
    }

    /// Waits until this node has heard where workflows run.
    /// - Throws: `WorkflowError` with `unavailable` when `patience` is over.
    package func untilHeard(on loop: any Loop, patience: Duration) async throws {
        let deadline = loop.now.advanced(by: patience)
        while !read({ $0.slots.hasHomes }) {
            guard loop.now < deadline else {
                throw WorkflowError(
                    .unavailable, "this node has not learned yet where workflows run; retry, or use another node")
            }
            try await loop.sleep(for: .milliseconds(50))
        }
    }

    /// How operators call a group's cluster.
    package func name(of group: GroupID) -> String { read { $0.clustersByGroup[group]?.text } ?? "\(group)" }

    /// Who may answer for a group, in a random order.
    package func members(of group: GroupID, draw: () -> UInt64) -> [NodeID] {
        let nodes = read { view in (view.cluster(of: group)?.members.keys).map { $0.sorted() } ?? [] }
        guard !nodes.isEmpty else { return [] }
        let first = Int(draw() % UInt64(nodes.count))
        return Array(nodes[first...] + nodes[..<first])
    }

    // MARK: Workflow types

    /// The highest version that enough nodes of the fleet have to form a cluster that runs it, as while nodes are
    /// upgraded one after the other; where there is none, the highest that any node has.
    package func newestVersion(of type: String) -> UInt32? {
        let nodes = versions.withLock { $0[ByteText(type)] } ?? [:]
        let least = read { min($0.policy.clusterSizes.lowerBound, $0.nodes.count) }
        return nodes.filter { $0.value.count >= least }.keys.max() ?? nodes.keys.max()
    }

    package func nodes(having type: String, version: UInt32) -> Set<NodeID> {
        read { $0.registrations[ByteText(type)]?.versions.contains(version) == true ? Set($0.nodes.keys) : nil }
            ?? versions.withLock { $0[ByteText(type)]?[version] } ?? []
    }

    /// Whether the policy starts such a run at the home of its ID, and a member of that cluster can run it.
    package func startsAtHome(_ type: String, version: UInt32, id: String) -> Bool {
        let (capable, home) = (nodes(having: type, version: version), home(of: id))
        return read { view in
            view.policy.placesRunsAtHome && !view.policy.pins.contains(ByteText(type))
                && view.cluster(of: home)?.members.keys.contains(where: capable.contains) == true
        }
    }
}
