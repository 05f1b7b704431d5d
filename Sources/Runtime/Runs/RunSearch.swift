package import FlotillaActors
import FlotillaValues

/// A list or a count of a group's runs. It examines only the candidates of the filter's most selective part.
package struct RunSearch: Sendable {
    private enum Candidates: Sendable {
        case all
        /// The runs that have any of the terms.
        case terms(Set<RunIndex.Term>)
        case listed(OrderedMap<UInt64, Void>)
    }

    /// A prefix's runs must be sorted before the first page. Above this share of all runs, a scan finds a page sooner.
    private static let prefixShareMax = 8
    /// Each term of a union costs a lookup per portion.
    private static let termsMax = 32
    /// A pass over all resident runs needs no lookups, but cannot stop when the page is full.
    private static let pass = (runsMax: 65_536, gain: 4)

    private let filter: WorkflowFilter
    /// A part of the filter, prepared once.
    private let conditions: [AttributeCondition]
    private var candidates = Candidates.all

    /// Chooses the candidates among the resident runs. Not for a loop.
    package init(_ filter: WorkflowFilter, in state: WorkflowState) {
        (self.filter, conditions) = (filter, filter.attributeConditions)
        var unions: [Set<RunIndex.Term>] = filter.attributeTerms.map { [$0] }
        if let type = filter.type {
            unions.append([RunIndex.Term(type: type)])
        } else if filter.excludesInternal {
            let types = state.visibleCounts.keys.filter { filter.includes(type: $0.name) }
            unions.append(Set(types.map { RunIndex.Term(type: $0.name) }))
        }
        // Dormant runs that look parked are indexed as running.
        if filter.status != nil || filter.statuses != nil, !filter.includes(.parked) || state.unservedNeeds.isEmpty {
            unions.append(Set(WorkflowStatus.allCases.filter { filter.includes($0) }.map { RunIndex.Term($0) }))
        }
        if !filter.includes(finishedAt: nil) {
            unions.append(Set(WorkflowStatus.allCases.filter(\.isFinished).map { RunIndex.Term($0) }))
        }
        var fewest = state.residentOrder.count
        for terms in unions where terms.count <= Self.termsMax {
            let count = terms.reduce(0) { $0 + state.index.estimatedCount(of: $1) }
            if count < fewest { (fewest, candidates) = (count, .terms(terms)) }
        }
        if let prefix = filter.idPrefix, state.index.estimatedCount(ofPrefix: prefix) * Self.prefixShareMax < fewest {
            candidates = .listed(
                OrderedMap(sorted: state.index.sequences(withPrefix: prefix).map { (key: $0, value: ()) }))
        } else if state.residentOrder.count <= min(Self.pass.runsMax, fewest * Self.pass.gain),
            !conditions.isEmpty || filter.parent != nil || filter.queueKey != nil || filter.startedFrom != nil
                || filter.startedBefore != nil || !filter.includes(finishedAt: nil)
        {
            var found: [UInt64] = []
            state.runs.visitResident { if mayMatch($0) { found.append($0.value.sequence) } }
            candidates = .listed(OrderedMap(sorted: found.sorted().map { (key: $0, value: ()) }))
        }
    }

    /// Lists the matches that follow `position` in the given order. Not for a loop. It blocks for a bulk operation's filter.
    /// - Returns: at most `limit` matches, the position to continue from, and whether no candidate is left.
    package func list(
        in state: WorkflowState, namespace: String, order: ListOrder, after position: UInt64, limit: Int
    ) throws(LogError) -> (runs: [ListedRun], position: UInt64, isAtEnd: Bool) {
        var look: (runs: [ListedRun], position: UInt64, isAtEnd: Bool) = ([], position, true)
        var others: [ListedRun] = []
        // A status and a type may each have many runs and none in common.
        if state.knownCount(filter)?.isEmpty != true {
            look = listResident(in: state, namespace: namespace, order: order, after: position, limit: limit)
            others = try StoredSearch(filter, in: state)
                .list(namespace: ByteText(namespace), order: order, after: position, limit: limit + 1)
                .compactMap { run in state.info(of: run.key).map { ListedRun(info: $0, position: run.head.sequence) } }
        }
        // A bulk operation could not change a moving run, and finds it in its next pass.
        for moving in state.transfers.outgoing.values where filter.unlessChanged == nil {
            let (run, key) = (moving.run, moving.key)
            guard key.namespace == ByteText(namespace), filter.includes(run, key, status: run.status) else { continue }
            others.append(ListedRun(info: WorkflowInfo(run, key: key), position: run.sequence))
        }
        func precedes(_ one: UInt64, _ other: UInt64) -> Bool { order == .oldest ? one < other : one > other }
        look.runs += others.filter { precedes(position, $0.position) }
        look.runs.sort { precedes($0.position, $1.position) }
        guard look.runs.count > limit else { return look }
        look.runs.removeLast(look.runs.count - limit)
        return (look.runs, look.runs.last?.position ?? position, false)
    }

    private func listResident(
        in state: WorkflowState, namespace: String, order: ListOrder, after position: UInt64, limit: Int
    ) -> (runs: [ListedRun], position: UInt64, isAtEnd: Bool) {
        var found: [ListedRun] = []
        var position = position
        let (namespace, unserved) = (ByteText(namespace), state.unservedNeeds)
        while case let some = sequences(in: state, order, after: position, limit: 256), !some.isEmpty {
            for sequence in some {
                guard found.count < limit else { return (found, position, false) }
                position = sequence
                guard let key = state.residentOrder[sequence], key.namespace == namespace,
                    status(ofMatch: key, in: state, unserved) != nil, let info = state.info(of: key)
                else { continue }
                found.append(ListedRun(info: info, position: sequence))
            }
        }
        return (found, position, true)
    }

    /// Counts the matches by status. Takes time in proportion to the candidates: not for a loop.
    package func count(in state: WorkflowState) -> [WorkflowStatus: Int] {
        var counts = StoredSearch(filter, in: state).count()
        let unserved = state.unservedNeeds
        var position: UInt64 = 0
        while true {
            let some = sequences(in: state, .oldest, after: position, limit: 1_024)
            guard let last = some.last else { return counts }
            for sequence in some {
                guard let key = state.residentOrder[sequence], let status = status(ofMatch: key, in: state, unserved)
                else { continue }
                counts[status, default: 0] += 1
            }
            position = last
        }
    }

    /// - Returns: the status that users see, or nil if the run does not match.
    private func status(
        ofMatch key: RunKey, in state: WorkflowState, _ unserved: Set<AssignmentIndex.Need>
    ) -> WorkflowStatus? {
        guard let run = state.runs.resident(key), mayMatch(run) else { return nil }
        return filter.status(ofMatch: run.value, key, unserved)
    }

    /// Single fields rule out most runs without a copy of them.
    private func mayMatch(_ run: Boxed<Run>) -> Bool {
        run.value.startedAt >= filter.startedFrom ?? .min && run.value.startedAt <= filter.startedBefore ?? .max
            && filter.includes(finishedAt: run.value.finishedAt)
            && (filter.parent == nil || run.value.relations != nil) && (filter.queueKey == nil || run.value.gate != nil)
            && conditions.allSatisfy { $0.mayHold(for: run.value.attributes) }
    }

    private func sequences(in state: WorkflowState, _ order: ListOrder, after position: UInt64, limit: Int) -> [UInt64]
    {
        func keys<Value>(of map: OrderedMap<UInt64, Value>, after position: UInt64) -> [UInt64] {
            (order == .oldest
                ? map.elements(after: position, limit: limit) : map.elements(before: position, limit: limit))
                .map(\.key)
        }
        switch candidates {
        case .all: return keys(of: state.residentOrder, after: position)
        case .terms(let terms):
            // No run has two statuses or two types, so the union has no duplicates.
            var found = terms.flatMap { state.index.sequences(of: $0, order, after: position, limit: limit) }
            if terms.count > 1 { found.sort { order == .oldest ? $0 < $1 : $0 > $1 } }
            return Array(found.prefix(limit))
        case .listed(let listed): return keys(of: listed, after: position)
        }
    }
}

extension WorkflowFilter {
    /// The terms that every match has.
    var attributeTerms: [RunIndex.Term] {
        attributes.filter { $1 != QueueAttribute.no.text || !QueueAttribute.flags.values.contains($0) }
            .sorted { $0.key < $1.key }.map { RunIndex.Term(attribute: $0.key, $0.value) }
    }

    /// Whether an outline does not tell if its run matches.
    func needsWhole(_ outline: Run) -> Bool {
        guard unlessChanged != nil, let createdBefore else { return false }
        return outline.startedAt >= createdBefore && outline.existed(before: createdBefore)
    }

    /// - Returns: the status that users see, or nil if the run does not match.
    func status(ofMatch run: Run, _ key: RunKey, _ unserved: Set<AssignmentIndex.Need>) -> WorkflowStatus? {
        let looksParked = run.isDormant && !unserved.isEmpty && unserved.contains(AssignmentIndex.Need(run, key))
        let status = looksParked ? .parked : run.status
        return includes(run, key, status: status) ? status : nil
    }
}
