/// What one service runs, and what it is changed to.
package struct ServiceRelease: Hashable, Sendable {
    /// What began a rollout. Below `FeatureLevel.release3` it is always `change`.
    package enum Cause: UInt32, Sendable {
        case change, rollback, restart
    }

    package var blueprint: String
    /// Of the spec that is wanted: the blueprint's revision that first asked for this version or program.
    package var revision: UInt64
    /// The one that is wanted, that which can be gone back to, and those whose instances have not ended, by revision.
    package var specs: [UInt64: ServiceSpec]
    /// What ran before, and can be gone back to.
    package var former: UInt64?
    /// During a restart, `former` is the same spec before the restart. This keeps the version before that.
    package var shelved: UInt64?
    /// Of the current or last rollout.
    package var cause = Cause.change
    /// All instances are of the wanted revision, and were good for long enough.
    package var isDone = false
    package var isPaused = false
    /// Group time, in nanoseconds since 1970.
    package var since: Int64
    /// How many instances their work asks for, within what is described; nil where it was never looked at.
    package var size: Int?
    /// Group time, as `since`.
    package var sizedAt: Int64 = 0
    /// What it was told last, and why.
    package var note = ""

    package init(blueprint: String, revision: UInt64, spec: ServiceSpec, since: Int64) {
        self.blueprint = blueprint
        self.revision = revision
        self.specs = [revision: spec]
        self.since = since
    }

    /// As its blueprint has it.
    package var described: ServiceSpec {
        guard let spec = specs[revision] else { preconditionFailure("revision \(revision) has no spec: \(self)") }
        return spec
    }

    /// With as many instances as there are to be now.
    package var wanted: ServiceSpec {
        var spec = described
        if let size, let most = spec.instancesMost { spec.instances = min(max(size, spec.instances), most) }
        return spec
    }

    /// What is wanted never ran before this change.
    package var isNew: Bool { cause != .rollback && specs.keys.max() == revision }

    /// Instances of the wanted revision are watched, and what ran before comes back where they are worse. What was gone
    /// back to stays, since the other one was worse already.
    package var isWatched: Bool { !isDone && !isPaused && former != nil && isNew }

    /// What is wanted, with what ran in this revision.
    package func spec(running revision: UInt64) -> ServiceSpec {
        var spec = wanted
        guard let known = specs[revision] else { return spec }
        (spec.version, spec.program) = (known.version, known.program)
        (spec.placement.processors, spec.placement.memory) = (known.placement.processors, known.placement.memory)
        spec.timeouts = known.timeouts
        return spec
    }
}
