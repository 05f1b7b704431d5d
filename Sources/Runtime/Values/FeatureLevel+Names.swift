package import FlotillaActors

extension FeatureLevel {
    /// From this level on, sleeping runs have no owner, and the number of clusters follows the number of nodes.
    package static let growth: UInt32 = 8
    /// From this level on, a fleet can be backed up and held, clocks can be set back, and removed IDs are remembered.
    package static let operations: UInt32 = 9
}
