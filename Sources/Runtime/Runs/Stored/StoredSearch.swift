import FlotillaActors
import FlotillaValues

/// Finds the stored runs that match a filter, by their outlines. Not for a loop.
///
/// It asks every segment. A summary's bounds, kinds, terms and sorted values answer without a pass over its runs.
struct StoredSearch {
    private let filter: WorkflowFilter
    private let runs: RunMap
    private let unserved: Set<AssignmentIndex.Need>
    private let terms: [UInt32]
    private let prefix: [UInt8]
    /// The conditions, grouped by the range of `SortedValues` that they narrow.
    private let ranges: [[AttributeCondition]]
    /// Whether every candidate is a match.
    private let isExact: Bool

    init(_ filter: WorkflowFilter, in state: WorkflowState) {
        (self.filter, runs, unserved) = (filter, state.runs, state.unservedNeeds)
        let relations = [
            filter.parent.map(RunIndex.Term.init(parent:)), filter.queueKey.map(RunIndex.Term.init(queueKey:)),
        ]
        terms = (filter.attributeTerms + relations.compactMap(\.self)).map(\.short)
        prefix = Array((filter.idPrefix ?? "").utf8)
        let conditions = filter.attributeConditions.filter { !$0.isOfStartOption }
        ranges = Array(Dictionary(grouping: conditions) { $0.name + [$0.isNumeric ? 1 : 0] }.values)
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
        let segments = runs.stored.segments
        var spans: [(first: UInt64, place: Int)] = []
        for place in segments.indices {
            let sequence = segments[place].summary.bounds.sequence
            let (one, other) = (rank(sequence.min), rank(sequence.max))
            if max(one, other) > rank(position) { spans.append((min(one, other), place)) }
        }
        var found: [(rank: UInt64, entry: StoredRuns.Entry)] = []
        for (first, place) in spans.sorted(by: { $0.first < $1.first }) {
            let (bound, before) = (found.count == limit ? found[limit - 1].rank : .max, found.count)
            guard first < bound else { break }
            let segment = segments[place]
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
        let (starts, ends) = ((filter.startedFrom, filter.startedBefore), (filter.finishedFrom, filter.finishedBefore))
        func overlaps(_ times: (min: Int64, max: Int64), _ range: (from: Int64?, before: Int64?)) -> Bool {
            times.max >= range.from ?? .min && range.before.map { times.min < $0 } ?? true
        }
        guard overlaps(summary.bounds.startedAt, starts), overlaps(summary.bounds.time, ends),
            terms.allSatisfy(summary.mayHave)
        else { return SegmentSlots() }
        var found = segment.live
        if !prefix.isEmpty { found = found.intersection(summary.slots(withPrefix: prefix)) }
        for range in ranges where !found.isEmpty { found = found.intersection(summary.slots(meeting: range)) }
        guard !found.isEmpty, summary.kinds.contains(where: includes) else { return SegmentSlots() }
        let kinds = summary.kinds.map(includes)
        for slot in found {
            let head = summary.head(at: summary.slots.position(of: slot))
            let isInTime = overlaps((head.startedAt, head.startedAt), starts) && overlaps((head.time, head.time), ends)
            if !isInTime || !kinds[Int(head.kind)] { found.remove(slot) }
        }
        return found
    }

    private func includes(_ kind: SegmentSummary.Kind) -> Bool {
        (filter.includes(kind.status) || kind.status == .running && filter.includes(.parked) && !unserved.isEmpty)
            && (kind.status.isFinished || filter.includes(finishedAt: nil))
            && filter.includes(type: kind.need.type.name)
            && filter.version ?? kind.need.type.version == kind.need.type.version
    }
}
