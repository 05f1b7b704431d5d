import FlotillaActors
public import FlotillaRaft
import FlotillaValues

/// A version of a workflow, with the nodes that have it and the number of runs that need it.
public struct WorkflowVersion: Hashable, Codable, Sendable {
    /// The workflow's name.
    public var type: String
    /// The version number, starting at 1.
    public var version: UInt32
    /// The live nodes that have this version. If there are none, its runs are parked until a node registers it.
    public var nodes: [NodeID]
    /// The number of running runs of this version.
    public var running: Int
    /// The number of parked runs of this version.
    public var parked: Int
    /// The number of paused runs of this version.
    public var paused: Int

    /// Whether no open run needs this version, so that you can remove it from your code. Retrying a failed run would
    /// still need it.
    public var isUnused: Bool { running + parked + paused == 0 }
}

/// The workflow versions that the fleet knows.
public struct WorkflowVersions: Hashable, Sendable {
    /// The versions, sorted by name and version number.
    public var versions: [WorkflowVersion]
    /// The clusters that did not answer. Their nodes and runs are missing from the result.
    public var unavailable: [String] = []

    package init(versions: [WorkflowVersion], unavailable: [String] = []) {
        self.versions = versions
        self.unavailable = unavailable
    }
}

extension WorkflowState {
    /// Every version that was ever registered, by name and number.
    package var versions: [WorkflowVersion] {
        let typeCounts = visibleCounts
        // Without those that every node has.
        return knownTypes.sorted().filter { !$0.name.hasPrefix("$") }.map { type in
            let counts = typeCounts[type] ?? [:]
            return WorkflowVersion(
                type: type.name, version: type.version,
                nodes: executors.filter { $0.value.isAlive && $0.value.capabilities.contains(type) }.map(\.key),
                running: counts[.running] ?? 0, parked: counts[.parked] ?? 0, paused: counts[.paused] ?? 0)
        }
    }
}
