/// The runs that a hold names. A lost node can leave many suspected runs, which must not displace the known ones.
package struct InterruptedRuns: Codable, Sendable {
    package private(set) var known: Set<String> = []
    private var suspected: Set<String> = []
    /// Whether a run was left out because of the limit.
    private var hasOverflowed = false

    package static let limit = 100

    package init() {}

    /// At most `limit` workflow IDs, the known ones first.
    package var ids: [String] { Array((known.sorted() + suspected.sorted()).prefix(Self.limit)) }

    /// Workers limit their own lists, so a full list counts as incomplete.
    package var isIncomplete: Bool { hasOverflowed || known.count + suspected.count >= Self.limit }

    package mutating func insert(_ id: String, isSuspected: Bool = false) {
        guard !known.contains(id) else { return }
        suspected.remove(id)
        if (isSuspected ? suspected : known).count >= Self.limit {
            hasOverflowed = true
        } else if isSuspected {
            suspected.insert(id)
        } else {
            known.insert(id)
        }
    }

    mutating func remove(_ id: String) {
        known.remove(id)
        suspected.remove(id)
    }

    package mutating func formUnion(_ other: Self) {
        for id in other.known.sorted() { insert(id) }
        for id in other.suspected.sorted() { insert(id, isSuspected: true) }
        if other.hasOverflowed { hasOverflowed = true }
    }
}
