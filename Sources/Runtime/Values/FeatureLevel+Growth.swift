package import FlotillaActors

extension FeatureLevel {
    /// From this level on, sleeping runs have no owner, and the number of clusters follows the number of nodes.
    package static let growth: UInt32 = 8
}
