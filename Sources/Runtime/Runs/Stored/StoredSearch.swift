import FlotillaActors
import FlotillaValues

/// Finds the stored runs that match a filter, by their outlines. Not for a loop.
///
/// It has no index. Kinds and terms rule out most segments, and an entry's head most of the remaining runs.
struct StoredSearch {
    private let filter: WorkflowFilter
    private let runs: RunMap
    private let unserved: Set<AssignmentIndex.Need>
    private let terms: [UInt32]
    private let prefix: [UInt8]
    private let conditions: [AttributeCondition]
    /// Whether every candidate is a match.
    private let isExact: Bool

    init(_ filter: WorkflowFilter, in state: WorkflowState) {
        (self.filter, runs, unserved) = (filter, state.runs, state.unservedNeeds)
        let relations = [
            filter.parent.map(RunIndex.Term.init(parent:)), filter.queueKey.map(RunIndex.Term.init(queueKey:)),
        ]
        terms = (filter.attributeTerms + relations.compactMap(\.self)).map(\.short)
        prefix = Array((filter.idPrefix ?? "").utf8)
        conditions = filter.attributeConditions.filter { !$0.isOfStartOption }
        var rest = filter
        (rest.status, rest.statuses, rest.type, rest.version, rest.excludesInternal) = (nil, nil, nil, nil, false)
        (rest.idPrefix, rest.startedFrom, rest.startedBefore, rest.finishedFrom, rest.finishedBefore) = (
            nil, nil, nil, nil, nil
        )
        isExact = rest == WorkflowFilter() && unserved.isEmpty
    }

    /// The first matches that follow `position` in the given order. It blocks if the filter `needsWhole` runs.
    func list(
        namespace: ByteText, order: ListOrder, after position: UInt64, limit: Int
    ) throws(LogError) -> [StoredRuns.Entry] {
        func rank(_ sequence: UInt64) -> UInt64 { order == .oldest ? sequence : ~sequence }
        var spans: [(first: UInt64, segment: StoredRuns.Segment)] = []
        for segment in runs.stored.segments {
            let summary = segment.summary
            let (one, other) = (rank(summary.head(at: 0).sequence), rank(summary.head(at: summary.count - 1).sequence))
            if max(one, other) > rank(position) { spans.append((min(one, other), segment)) }
        }
        var found: [(rank: UInt64, entry: StoredRuns.Entry)] = []
        for (first, segment) in spans.sorted(by: { $0.first < $1.first }) {
            let (bound, before) = (found.count == limit ? found[limit - 1].rank : .max, found.count)
            guard first < bound else { break }
            for slot in candidates(in: segment) {
                let entry = segment[slot]
                let own = rank(entry.head.sequence)
                guard own > rank(position), own < bound, entry.key.namespace == namespace else { continue }
                var run = entry.outline
                if filter.needsWhole(run), let source = runs.pin?.source { run = try source.run(entry.reference) }
                if filter.status(ofMatch: run, entry.key, unserved) != nil { found.append((own, entry)) }
            }
            if found.count > before { found = Array(found.sorted { $0.rank < $1.rank }.prefix(limit)) }
        }
        return found.map(\.entry)
    }

    func count() -> [WorkflowStatus: Int] {
        var counts: [WorkflowStatus: Int] = [:]
        for segment in runs.stored.segments {
            for slot in candidates(in: segment) {
                let entry = segment[slot]
                if isExact {
                    counts[entry.summary.kinds[Int(entry.head.kind)].status, default: 0] += 1
                } else if let status = filter.status(ofMatch: entry.outline, entry.key, unserved) {
                    counts[status, default: 0] += 1
                }
            }
        }
        return counts
    }

    private func candidates(in segment: StoredRuns.Segment) -> SegmentSlots {
        let summary = segment.summary
        guard summary.starts.latest >= filter.startedFrom ?? .min,
            summary.starts.earliest <= filter.startedBefore ?? .max,
            terms.allSatisfy(summary.terms.contains)
        else { return SegmentSlots() }
        let kinds = summary.kinds.map { kind in
            (filter.includes(kind.status) || kind.status == .running && filter.includes(.parked) && !unserved.isEmpty)
                && (kind.status.isFinished || filter.includes(finishedAt: nil))
                && filter.includes(type: kind.need.type.name)
                && filter.version ?? kind.need.type.version == kind.need.type.version
        }
        guard kinds.contains(true) else { return SegmentSlots() }
        let (starts, ends) = ((filter.startedFrom, filter.startedBefore), (filter.finishedFrom, filter.finishedBefore))
        func isWithin(_ time: Int64, _ range: (from: Int64?, before: Int64?)) -> Bool {
            time >= range.from ?? .min && range.before.map { time < $0 } ?? true
        }
        var found = segment.live
        for condition in conditions where !found.isEmpty {
            found = found.subtracting(
                summary.matches { _, _, outline in
                    Run.attribute(condition.name, inOutline: outline).map { !condition.holds(for: $0) } ?? true
                })
        }
        guard !found.isEmpty else { return found }
        let others = summary.matches { head, id, _ in
            !kinds[Int(head.kind)] || !isWithin(head.startedAt, starts) || !isWithin(head.time, ends)
                || !id.starts(with: prefix)
        }
        return found.subtracting(others)
    }
}
