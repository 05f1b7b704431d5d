import FlotillaValues

/// The code that a run is moved to: a version of its workflow, a build of its workers, or both.
public struct WorkflowTarget: Hashable, Codable, Sendable {
    /// The new version. Nil keeps the run's version.
    public var version: UInt32?
    /// The build to pin the run to. Nil keeps the run's build if that has the version, and unpins the run otherwise.
    public var build: String?

    /// Creates a target, which needs at least one of the two.
    public init(version: UInt32? = nil, build: String? = nil) { (self.version, self.build) = (version, build) }

    /// The statuses of the runs that can move. A failed run moves so that its retry gets the new code.
    package static let statuses: [WorkflowStatus] = [.running, .parked, .paused, .failed]

    package var problem: String? {
        if version == nil, build == nil { return "a move needs a version or a build" }
        if version == 0 { return "versions start at 1" }
        return build == "" ? "the build is empty" : nil
    }

    func isReached(by run: Run) -> Bool {
        version ?? run.type.version == run.type.version && (build.map(run.isPinned) ?? true)
    }
}
