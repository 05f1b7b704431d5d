import FlotillaActors
import FlotillaValues

/// The rules that an execution is replayed by. It keeps them, because other rules would read its record differently.
package enum SemanticsVersion: UInt8, Sendable {
    /// Executions that began while the fleet had a node below `FeatureLevel.release3`.
    case v1 = 1
    /// The rules of docs/guarantees.md.
    case v2 = 2

    /// The version of an execution that begins with this command.
    init(_ context: ApplyContext) { self = context.featureLevel >= FeatureLevel.release3 ? .v2 : .v1 }
}

extension Run {
    /// Notes that the run was taken from its owner, which may have started steps that it did not record.
    mutating func noteInterruption(at time: Int64) {
        if semantics == .v2, !isDormant, !isQueued { interruptedAt = max(time, lastPlace) }
    }
}
