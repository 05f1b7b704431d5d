import FlotillaActors
package import FlotillaValues

// A replay pauses if its code leaves the path of the history. After an accepted difference, a retry or a fork, that is
// intended, so the history up to then is exempt.

extension Run {
    /// An inner record, which earlier versions of workers and of the replay check ignore.
    package static let baselineKey = StepKey(InnerKey.text("accepted"), 0)

    /// Records up to this time do not count as differences.
    package var replayBaseline: Int64 { steps[Self.baselineKey]?.recordedAt ?? .min }

    mutating func acceptHistory(_ context: ApplyContext) {
        guard context.featureLevel >= FeatureLevel.release4 else { return }
        record(Array("true".utf8), as: Self.baselineKey, context)
    }
}
