import FlotillaValues

/// A list or a count of a group's runs. It examines only the candidates of the filter's most selective part.
package struct RunSearch: Sendable {
    private enum Candidates: Sendable {
        case all
        /// The runs that have any of the terms.
        case terms(Set<RunIndex.Term>)
        /// The index is held until `resolved` has collected the prefix's runs from it.
        case prefix(String, RunIndex, through: UInt64)
        /// The candidates up to a sequence number. Every later run is one too.
        case listed(OrderedMap<UInt64, Void>, through: UInt64)
    }

    /// A prefix's runs must be sorted before the first page. Above this share of all runs, a scan finds a page sooner.
    private static let prefixShareMax = 8
    /// Each term of a union costs a lookup per turn of the loop.
    private static let termsMax = 32

    private let filter: WorkflowFilter
    private var candidates = Candidates.all

    /// Chooses the candidates. Loop only.
    package init(_ filter: WorkflowFilter, in state: WorkflowState) {
        self.filter = filter
        let indexed = filter.attributes.filter {
            $1 != QueueAttribute.no.text || !QueueAttribute.flags.values.contains($0)
        }
        var unions: [Set<RunIndex.Term>] = indexed.sorted { $0.key < $1.key }.map {
            [RunIndex.Term(attribute: $0.key, $0.value)]
        }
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
        var fewest = state.runs.count
        for terms in unions where terms.count <= Self.termsMax {
            let count = terms.reduce(0) { $0 + state.index.estimatedCount(of: $1) }
            if count < fewest { (fewest, candidates) = (count, .terms(terms)) }
        }
        if let prefix = filter.idPrefix, state.index.estimatedCount(ofPrefix: prefix) * Self.prefixShareMax < fewest {
            candidates = .prefix(prefix, state.index, through: state.startCount)
        }
    }

    /// The search, ready to be used. Takes time in proportion to a prefix's runs: not for a loop.
    package consuming func resolved() -> RunSearch {
        if case .prefix(let prefix, let index, let through) = candidates {
            var sequences = OrderedMap<UInt64, Void>()
            for sequence in index.sequences(withPrefix: prefix) { sequences.insert((), for: sequence) }
            candidates = .listed(sequences, through: through)
        }
        return self
    }

    /// Examines up to `examine` candidates that follow `position` in the given order.
    /// - Returns: at most `limit` matches, the position to continue from, and whether no candidate is left.
    package func list(
        in state: WorkflowState, namespace: String, order: ListOrder, after position: UInt64, limit: Int, examine: Int
    ) -> (runs: [ListedRun], position: UInt64, isAtEnd: Bool) {
        var look = listSettled(
            in: state, namespace: namespace, order: order, after: position, limit: limit, examine: examine)
        // A bulk operation could not change a moving run, and finds it in its next pass.
        guard !state.transfers.outgoing.isEmpty, filter.unlessChanged == nil else { return look }
        func precedes(_ one: UInt64, _ other: UInt64) -> Bool { order == .oldest ? one < other : one > other }
        for moving in state.transfers.outgoing.values where moving.key.namespace == ByteText(namespace) {
            let run = moving.run
            guard precedes(position, run.sequence), look.isAtEnd || !precedes(look.position, run.sequence),
                filter.includes(run, moving.key, status: run.status)
            else { continue }
            look.runs.append(ListedRun(info: WorkflowInfo(run, key: moving.key), position: run.sequence))
        }
        look.runs.sort { precedes($0.position, $1.position) }
        guard look.runs.count > limit else { return look }
        look.runs.removeLast(look.runs.count - limit)
        return (look.runs, look.runs.last?.position ?? position, false)
    }

    /// The same without the runs that are moving to another group.
    private func listSettled(
        in state: WorkflowState, namespace: String, order: ListOrder, after position: UInt64, limit: Int, examine: Int
    ) -> (runs: [ListedRun], position: UInt64, isAtEnd: Bool) {
        // A status and a type may each have many runs and none in common.
        if state.knownCount(filter)?.isEmpty == true { return ([], position, true) }
        var found: [ListedRun] = []
        var position = position
        let (namespace, unserved) = (ByteText(namespace), state.unservedNeeds)
        for sequence in sequences(in: state, order, after: position, limit: examine) {
            guard found.count < limit else { return (found, position, false) }
            position = sequence
            guard let key = state.startOrder[sequence], key.namespace == namespace,
                status(ofMatch: key, in: state, unserved) != nil, let run = state.visibleRun(key)
            else { continue }
            found.append(ListedRun(info: WorkflowInfo(run, key: key), position: sequence))
        }
        return (found, position, sequences(in: state, order, after: position, limit: 1).isEmpty)
    }

    /// Counts the matches by status. Takes time in proportion to the candidates: not for a loop.
    package func count(in state: WorkflowState) -> [WorkflowStatus: Int] {
        var counts: [WorkflowStatus: Int] = [:]
        let unserved = state.unservedNeeds
        var position: UInt64 = 0
        while true {
            let some = sequences(in: state, .oldest, after: position, limit: 1_024)
            guard let last = some.last else { return counts }
            for sequence in some {
                guard let key = state.startOrder[sequence], let status = status(ofMatch: key, in: state, unserved)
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
        state.runs.read(key) { run in
            let looksParked = run.isDormant && !unserved.isEmpty && unserved.contains(AssignmentIndex.Need(run, key))
            let status = looksParked ? .parked : run.status
            return filter.includes(run, key, status: status) ? status : nil
        } ?? nil
    }

    private func sequences(in state: WorkflowState, _ order: ListOrder, after position: UInt64, limit: Int) -> [UInt64]
    {
        func keys<Value>(of map: OrderedMap<UInt64, Value>, after position: UInt64) -> [UInt64] {
            (order == .oldest
                ? map.elements(after: position, limit: limit) : map.elements(before: position, limit: limit))
                .map(\.key)
        }
        switch candidates {
        case .all, .prefix: return keys(of: state.startOrder, after: position)
        case .terms(let terms):
            // No run has two statuses or two types, so the union has no duplicates.
            var found = terms.flatMap { state.index.sequences(of: $0, order, after: position, limit: limit) }
            if terms.count > 1 { found.sort { order == .oldest ? $0 < $1 : $0 > $1 } }
            return Array(found.prefix(limit))
        case .listed(let listed, let through):
            let found = keys(of: listed, after: position)
            // A run that continues as new meanwhile gets a later sequence number.
            return found.isEmpty && order == .oldest ? keys(of: state.startOrder, after: max(position, through)) : found
        }
    }
}
