import FlotillaWorkflows

/// What a node's instances say of their work, while the management leader watches a release, or how busy they are.
package struct InspectServices: RemoteRequest {
    package struct Outcomes: Codable, Hashable, Sendable {
        /// An instance.
        package var number: UInt64
        /// Since it began.
        package var succeeded: UInt64
        package var failed: UInt64
        /// How busy it is, from 0 to 1; nil where it does not say.
        package var load: Double?

        package init(number: UInt64, succeeded: UInt64, failed: UInt64, load: Double? = nil) {
            self.number = number
            self.succeeded = succeeded
            self.failed = failed
            self.load = load
        }
    }
    /// By number; those that have said nothing may be missing.
    package typealias Reply = [Outcomes]
    package static let name = "inspectServices"
    /// Short: the leader has other things to see to.
    package var patience: Duration { .milliseconds(200) }

    package init() {}
}
