package import FlotillaActors

extension FeatureLevel {
    /// From this level on, new executions use `SemanticsVersion.v2`, and running steps get a grace period on a pause.
    package static let semantics: UInt32 = 7
}

/// The rules that an execution is replayed by. It keeps them, because other rules would read its record differently.
package enum SemanticsVersion: UInt8, Sendable {
    /// Executions that began while the fleet had a node below `FeatureLevel.semantics`.
    case v1 = 1
    /// The rules of docs/guarantees.md.
    case v2 = 2

    /// The version of an execution that begins with this command.
    init(_ context: ApplyContext) { self = context.featureLevel >= FeatureLevel.semantics ? .v2 : .v1 }
}

extension Run {
    /// Notes that the run was taken from its owner, which may have started steps that it did not record.
    mutating func noteInterruption(at time: Int64) {
        if semantics == .v2, !isDormant, !isQueued { interruptedAt = max(time, lastPlace) }
    }
}
