package import FlotillaValues

/// The runs that retention may remove, in the order of their ends. Failed runs are apart, because they have their own limits.
package struct FinishedRuns: Sendable {
    package typealias Order = OrderedMap<FinishPosition, Void>

    package private(set) var failed = Order()
    package private(set) var others = Order()

    package var count: Int { failed.count + others.count }
    package var first: Order.Element? { Self.earlier(failed.first, others.first) }

    mutating func insert(isFailure: Bool, at position: FinishPosition) {
        if isFailure { failed.insert((), for: position) } else { others.insert((), for: position) }
    }

    /// Not for a loop.
    mutating func insert(isFailure: Bool, atAll positions: [FinishPosition]) {
        if isFailure { failed.insert(all: positions) } else { others.insert(all: positions) }
    }

    mutating func remove(isFailure: Bool, at position: FinishPosition) {
        if isFailure { failed.remove(position) } else { others.remove(position) }
    }

    /// The next run that `retention` removes if it applies to all runs together, and the time at which that is due.
    package func next(by retention: WorkflowRetention) -> (sequence: UInt64, due: Int64)? {
        Self.removal(of: first, among: count, by: retention)
    }

    /// The next run that `policy` removes, and the time at which that is due.
    package func next(by policy: RetentionPolicy) -> (sequence: UInt64, due: Int64)? {
        let other = Self.removal(of: others.first, among: others.count, by: policy.finished)
        guard let failure = Self.removal(of: failed.first, among: failed.count, by: policy.failed) else { return other }
        return other.map { $0.due < failure.due ? $0 : failure } ?? failure
    }

    private static func removal(
        of first: Order.Element?, among count: Int, by retention: WorkflowRetention
    ) -> (sequence: UInt64, due: Int64)? {
        guard let position = first?.key else { return nil }
        if let most = retention.count, count > most { return (position.sequence, .min) }
        guard let age = retention.age else { return nil }
        let (due, isNever) = position.finishedAt.addingReportingOverflow(age.clampedNanoseconds)
        return isNever ? nil : (position.sequence, due)
    }

    private static func earlier(_ a: Order.Element?, _ b: Order.Element?) -> Order.Element? {
        guard let a, let b else { return a ?? b }
        return a.key < b.key ? a : b
    }
}

extension Run {
    var isRetainedAsFailure: Bool {
        isFailure || (status == .cancelled || status == .terminated) && relations?.isKeptForParent == true
    }

    var isFailure: Bool { status == .failed || isTimedOut || hasUnfinishedCleanup }
}
