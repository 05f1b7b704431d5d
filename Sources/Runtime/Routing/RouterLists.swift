import FlotillaActors
import FlotillaFleet
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

// What concerns the runs of all clusters.

extension WorkflowRouter {
    /// Clusters that are asked at the same time.
    private static let breadth = 64
    /// How often a list or a count is repeated because runs have moved meanwhile.
    private static let attemptsMax = 20

    /// The runs of all clusters in the order of their starts, or against it. Each cluster's part is as of a moment after
    /// the call. A run that moves between two pages may be on both, or, from the newest on, on neither.
    package func list(
        _ filter: WorkflowFilter, order: ListOrder = .oldest, after: String?, limit: Int
    ) async throws -> WorkflowPage {
        var (earlier, attempt) = (Set<MoveMarks.Mark>(), 0)
        while true {
            var (page, missed) = try await listOnce(filter, order: order, after: after, limit: limit)
            // A difference that stays comes from a forced recovery, and not from a move.
            let targets = Set(missed.subtracting(earlier).map(\.peer))
            if targets.isEmpty || page.isPartial { return page }
            guard attempt < Self.attemptsMax else {
                page.unavailable += targets.sorted().map(directory.name(of:))
                return page
            }
            try await core.loop.sleep(for: .milliseconds(2 * attempt))
            (earlier, attempt) = (missed, attempt + 1)
        }
    }

    private func listOnce(
        _ filter: WorkflowFilter, order: ListOrder, after: String?, limit: Int
    ) async throws -> (WorkflowPage, missed: Set<MoveMarks.Mark>) {
        let limit = max(1, min(limit, WorkflowLimits.listLimitMax))
        guard var place = ListPlace(after) else {
            throw WorkflowError(
                .invalidPage, "'\(after ?? "")' is not a valid pagination cursor; use 'next' from the previous page")
        }
        let filter = filter.resolved(at: core.loop.wallNow.nanoseconds)
        let groups = try await workflowGroups(for: filter)
        let start = place
        let answers = await inPortions(groups) { group in
            switch order {
            case .oldest:
                let request = ListRuns(filter: filter, after: start.position(of: group), limit: limit)
                return try? await self.perform(request, in: group)
            case .newest:
                let request = ListNewestRuns(filter: filter, before: start.position(of: group), limit: limit)
                return try? await self.perform(request, in: group)
            }
        }
        // A page that was given up is not a page of clusters that do not answer.
        try Task.checkCancellation()
        var parts: [(group: GroupID, reply: ListRuns.Reply)] = []
        var page = WorkflowPage(runs: [], next: nil)
        for (group, reply) in answers {
            if let reply {
                parts.append((group, reply))
            } else if !directory.hasEnded(group) {
                // One that was destroyed meanwhile has nothing to say.
                page.unavailable.append(directory.name(of: group))
            }
        }
        guard !parts.isEmpty else {
            throw WorkflowError(.unavailable, "none of the \(groups.count) clusters responds; try again")
        }
        page.asOf = parts.map(\.reply.asOf).min() ?? 0
        var taken = Array(repeating: 0, count: parts.count)
        // A moving run can be in two parts.
        var listed: Set<RunID> = []
        while page.runs.count < limit {
            let heads = parts.indices.filter { taken[$0] < parts[$0].reply.runs.count }
            func start(of part: Int) -> (Int64, String, GroupID) {
                let info = parts[part].reply.runs[taken[part]].info
                return (info.startedAt, info.workflowID, parts[part].group)
            }
            let isNext = { (one: Int, other: Int) in
                order == .oldest ? start(of: one) < start(of: other) : start(of: one) > start(of: other)
            }
            guard let first = heads.min(by: isNext) else { break }
            let run = parts[first].reply.runs[taken[first]]
            taken[first] += 1
            if listed.insert(run.info.runID).inserted { page.runs.append(run.info) }
            place.set(parts[first].group, run.position)
        }
        // A cluster that does not answer makes no further page, or whoever reads all pages would never be done.
        var hasMore = false
        for (part, count) in zip(parts, taken) {
            let isExhausted = count == part.reply.runs.count
            // What it looked at behind the last match need not be looked at again.
            if isExhausted, let next = part.reply.next { place.set(part.group, next) }
            // What starts from now on is newer than all that follows.
            if order == .newest {
                if isExhausted, part.reply.next == nil { place.set(part.group, 1) }
                if !isExhausted, count == 0 { place.set(part.group, part.reply.runs[0].position + 1) }
            }
            hasMore = hasMore || !isExhausted || part.reply.next != nil
        }
        if hasMore { page.next = place.text }
        return (
            page,
            MoveMarks.missed(
                by: Dictionary(uniqueKeysWithValues: parts.map { ($0.group, $0.reply.moves) }).compactMapValues(\.self))
        )
    }

    private typealias Crossings = [GroupID: Set<[RunCensus.Moves.Link]>]

    /// Counts each run once, also while it moves. Otherwise the count names the run's cluster as unavailable.
    package func count(_ filter: WorkflowFilter) async throws -> WorkflowCount {
        let filter = filter.resolved(at: core.loop.wallNow.nanoseconds)
        var (earlier, attemptsLeft) = (Crossings(), Self.attemptsMax)
        while true {
            let groups = try await workflowGroups(for: filter)
            var (count, crossed) = try await count(filter, in: groups)
            // A difference that stays comes from a forced recovery, and not from a move.
            let moving = crossed.filter { !$1.isSubset(of: earlier[$0] ?? []) }.keys
            let unsettled = Set(try await workflowGroups()).symmetricDifference(groups).union(moving)
            if unsettled.isEmpty { return count }
            guard attemptsLeft > 0, count.unavailable.isEmpty || moving.isEmpty else {
                count.unavailable += unsettled.sorted().map(directory.name(of:)).filter {
                    !count.unavailable.contains($0)
                }
                return count
            }
            try await core.loop.sleep(for: .milliseconds(2 * (Self.attemptsMax - attemptsLeft)))
            (earlier, attemptsLeft) = (crossed, attemptsLeft - 1)
        }
    }

    private func count(_ filter: WorkflowFilter, in groups: [GroupID]) async throws -> (WorkflowCount, Crossings) {
        var moves: [GroupID: RunCensus.Moves] = [:]
        let answers = await inPortions(groups) { group in try? await self.perform(CountRuns(filter: filter), in: group)
        }
        var count = WorkflowCount(asOf: .max)
        for (group, reply) in answers {
            guard let reply else {
                count.unavailable.append(directory.name(of: group))
                continue
            }
            count.asOf = min(count.asOf, reply.asOf)
            count.queued += reply.queued ?? 0
            count.timedOut += reply.timedOut ?? 0
            moves[group] = reply.moves
            for (name, number) in reply.counts {
                guard let status = WorkflowStatus(name: name) else { continue }
                count.byStatus[status, default: 0] += number
            }
        }
        guard count.unavailable.count < groups.count else {
            throw WorkflowError(.unavailable, "none of the \(groups.count) clusters responds; try again")
        }
        // An older node does not say which of the moving runs it has counted.
        guard moves.count + count.unavailable.count == groups.count else { return (count, [:]) }
        let crossed = RunCensus.Moves.settle(moves, in: &count)
        return (count, crossed)
    }

    /// - Parameter keepingLast: removes only what `retention` has no place for and what is none of the last ones.
    package func pruneFinished(
        keeping retention: WorkflowRetention, limit: Int, keepingLast: PruneFinishedRuns.KeepingLast? = nil
    ) async throws -> (count: Int, hasMore: Bool) {
        var count = 0
        for group in try await workflowGroups() {
            while true {
                guard count < limit else { return (count, true) }
                let request = PruneFinishedRuns(
                    retention: retention, limit: min(limit - count, PruneFinishedRuns.portion),
                    keepingLast: keepingLast)
                let reply = try await perform(request, in: group)
                count += reply.count
                guard reply.hasMore else { break }
            }
        }
        return (count, false)
    }

    /// The groups that run workflows, ascending; waits until this node has heard of one.
    package func workflowGroups() async throws -> [GroupID] {
        try await directory.untilHeard(on: core.loop, patience: Self.patience)
        return directory.read { $0.clusters.members.map(\.value.group).sorted() }
    }

    private func workflowGroups(for filter: WorkflowFilter) async throws -> [GroupID] {
        let groups = try await workflowGroups()
        if filter.version != nil || filter.build != nil {
            try await requireRelease4(for: "filtering by version or build")
        } else if filter.needsRelease4 {
            try await requireRelease4(
                for: "filtering by finish time, parent, queue key, or a prefix or range of attributes")
        }
        for name in QueueAttribute.flags.values.sorted() {
            guard let value = filter.attributes[name] else { continue }
            guard Bool(value) != nil else { throw WorkflowError(.invalidInput, "\(name) must be true or false") }
            if value == "false" || name != QueueAttribute.queued.text {
                try await requireRelease4(for: "filtering by \(name)=\(value)")
            }
        }
        // An older node would ignore the prefix and answer with all of its runs.
        guard filter.idPrefix == nil || core.featureLevel.agreed >= FeatureLevel.release3 else {
            throw WorkflowError(.unavailable, "filtering by ID prefix works once all nodes are upgraded")
        }
        guard !filter.hasNewerMembers || core.featureLevel.agreed >= FeatureLevel.release3 else {
            throw WorkflowError(
                .unavailable, "filtering by several statuses or without internal runs works once all nodes are upgraded"
            )
        }
        return groups
    }

    package func inPortions<Answer: Sendable>(
        _ groups: [GroupID], _ body: @escaping @Sendable (GroupID) async -> Answer
    ) async -> [(group: GroupID, answer: Answer)] {
        var answers: [GroupID: Answer] = [:]
        for start in stride(from: 0, to: groups.count, by: Self.breadth) {
            let batch = groups[start..<min(groups.count, start + Self.breadth)]
            for (group, answer) in zip(batch, await concurrently(batch, body)) { answers[group] = answer }
        }
        return answers.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }
}

/// Where a page of the fleet's runs begins: behind a position in each cluster's order of starts.
package struct ListPlace: Hashable, Sendable {
    private var positions: [GroupID: UInt64] = [:]

    /// - Returns: nil unless the text is what a page has named.
    package init?(_ text: String?) {
        guard let text, !text.isEmpty else { return }
        // A fleet with the common cluster alone writes a number.
        if let position = UInt64(text) {
            positions[GroupID.common] = position
            return
        }
        for part in text.split(separator: "-", omittingEmptySubsequences: false) {
            let numbers = part.split(separator: ".", omittingEmptySubsequences: false).map { UInt64($0) }
            guard numbers.count == 2, let group = numbers[0], let position = numbers[1],
                positions.updateValue(position, forKey: GroupID(group)) == nil
            else { return nil }
        }
    }

    package func position(of group: GroupID) -> UInt64 { positions[group] ?? 0 }

    package mutating func set(_ group: GroupID, _ position: UInt64) { positions[group] = position }

    package var text: String {
        if Array(positions.keys) == [GroupID.common] {
            return "\(position(of: GroupID.common))"
        }
        return positions.sorted { $0.key < $1.key }.map { "\($0.key.rawValue).\($0.value)" }.joined(separator: "-")
    }
}
