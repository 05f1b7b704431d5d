/// The retention policy for finished runs.
///
/// Runs outside the policy are deleted with their history. They can no longer be found. Their workflow IDs can be
/// reused after `NodeConfiguration.idWindow`, or immediately if you pruned the runs yourself.
///
/// The leader of the workflows' group applies its own configuration, so give all nodes the same policy. Ages are
/// measured by the group's clock, which is the highest wall-clock time that any node has reported to the group.
public struct WorkflowRetention: Hashable, Codable, Sendable {
    /// The time after which a finished run is deleted. Nil keeps runs of any age. The default is 30 days.
    public var age: Duration?
    /// The maximum number of finished runs. Above it, the runs that finished first are deleted. Nil keeps any number.
    ///
    /// The default is 100,000, because finished runs stay in memory and in snapshots.
    public var count: Int?

    /// Creates a retention policy.
    /// - Parameters:
    ///   - age: the maximum age, which must not be negative.
    ///   - count: the maximum number of runs, which must not be negative.
    public init(age: Duration? = .seconds(30 * 86_400), count: Int? = 100_000) {
        precondition(age.map { $0 >= .zero } ?? true, "an age of \(age ?? .zero) is negative")
        precondition(count.map { $0 >= 0 } ?? true, "a count of \(count ?? 0) is negative")
        self.age = age
        self.count = count
    }

    /// Keeps all runs until you prune them manually.
    public static let forever = WorkflowRetention(age: nil, count: nil)
}
