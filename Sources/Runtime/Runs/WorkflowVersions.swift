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
    /// How many of the open runs wait in a queue. Nil if they were not counted.
    public var queued: Int?
    /// The number of schedules that would start this version. Nil if they were not counted.
    public var schedules: Int?
    /// The number of signal-with-start calls that may start this version when a run ends. Nil if they were not counted.
    public var pendingStarts: Int?
    /// The queue of its workers. Nil unless workers have registered it.
    public var queue: String?
    /// The names of the live workers that have it. Nil unless workers have registered it.
    public var workers: [String]?
    /// Whether a start by name takes this version. Nil from an older node.
    public var isCurrent: Bool?
    /// The counts may be too low.
    package var isIncomplete: Bool?

    /// Whether no open run, object or schedule needs this version, so that you can remove it from your code. It is
    /// false if the counts are incomplete. Retrying a failed run would still need the version.
    public var isUnused: Bool {
        running + parked + paused == 0 && schedules ?? 0 == 0 && pendingStarts ?? 0 == 0 && isIncomplete != true
    }
}

/// A build of the workers of one workflow.
public struct WorkflowBuild: Hashable, Codable, Sendable {
    /// The workflow's name.
    public var type: String
    /// The build's name.
    public var build: String
    /// The number of open runs that are pinned to it.
    public var runs = 0
    /// The names of its live workers.
    public var workers: [String] = []
    /// Whether it gets new runs that are started by name.
    public var isCurrent = false
    /// Whether no run is pinned to it, and other builds serve its needed versions. False if the counts are incomplete.
    public var isUnused = false

    package init(type: String, build: String) { (self.type, self.build) = (type, build) }
}

/// The answers that the open runs of a workflow have to one `WorkflowContext.patched` call.
public struct WorkflowPatch: Hashable, Codable, Sendable {
    /// The workflow's name.
    public var type: String
    /// The patch's ID.
    public var patch: String
    /// The number of open runs that took the new branch.
    public var taken = 0
    /// The number of open runs that took the old branch.
    public var notTaken = 0
    /// The number of open runs without an answer. They may have passed the place before the patch existed.
    public var unanswered = 0
    /// Whether an open run may need the old branch. It is true if the counts are incomplete.
    public var needsOldBranch = true

    package init(type: String, patch: String) { (self.type, self.patch) = (type, patch) }
}

/// The workflow versions that the fleet knows.
public struct WorkflowVersions: Hashable, Sendable {
    /// The versions, sorted by name and version number.
    public var versions: [WorkflowVersion]
    /// The builds that workers have or that runs are pinned to, sorted by workflow and name.
    public var builds: [WorkflowBuild] = []
    /// The patches that open or recent runs have reached. One that is missing here may still be needed.
    public var patches: [WorkflowPatch] = []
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
        // An unregistered version may still have runs.
        let types = knownTypes.union(unfinishedByType.filter { $0.value > 0 }.keys)
        // Without those that every node has.
        return types.sorted().filter { !$0.name.hasPrefix("$") }.map { type in
            let counts = typeCounts[type] ?? [:]
            return WorkflowVersion(
                type: type.name, version: type.version,
                nodes: executors.filter { $0.value.isAlive && $0.value.capabilities.contains(type) }.map(\.key),
                running: counts[.running] ?? 0, parked: counts[.parked] ?? 0, paused: counts[.paused] ?? 0)
        }
    }
}
