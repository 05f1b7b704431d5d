import FlotillaActors
import FlotillaValues

// Which stored runs a command needs whole. An operation that reads or changes a run other than its subject needs a case here.

extension WorkflowState {
    /// It may name more runs than the operation needs, but never fewer.
    func storedRuns(neededBy operation: WorkflowOperation, _ context: ApplyContext) -> [StoredRuns.Entry] {
        func named(_ id: String?) -> [StoredRuns.Entry] {
            guard let id, case let key = RunKey(context.namespace, id), runs.resident(key) == nil else { return [] }
            return runs.stored[key].map { [$0] } ?? []
        }
        let inline = context.featureLevel >= FeatureLevel.release3 ? Self.inlineAssignmentsMax : .max
        var sequences: [UInt64]
        switch operation {
        case .fork(let fork): return named(fork.subject) + named(fork.origin.source.workflowID)
        case .registerExecutor(let node): sequences = parked(limit: inline, alsoOf: node.capabilities.map(\.name))
        case .loseExecutor: sequences = parked(limit: inline)
        case .assignRuns(let order):
            let wakes = order.wakes && !mutated(.missesPrefetch)
            sequences = nextAssignments(limit: Int(order.limit), wakingUntil: wakes ? context.time : nil)
        case .advanceQueues(let order):
            sequences = storedFronts(limit: Int(order.limit), at: context.time)
            sequences += queues.timers(dueBy: context.time, timeoutClock, limit: Int(order.limit))
        case .replayRunsAhead(let order): sequences = order.candidates(in: self).map(\.key)
        case .death(let report): sequences = report.suspects.map(\.sequence)
        default: return named(operation.subject)
        }
        return sequences.compactMap { runs.stored[sequence: $0] }
    }

    /// The runs that `assignWaiting` would assign, in its order.
    func nextAssignments(limit: Int, wakingUntil time: Int64?) -> [UInt64] {
        let (orphans, parked) = unassigned(limit: limit)
        return orphans + parked + (time.map { due(limit: limit - orphans.count - parked.count, by: $0) } ?? [])
    }

    private func parked(limit: Int, alsoOf names: [String] = []) -> [UInt64] {
        assignments.parked.filter { isServed($0.key) || names.contains($0.key.type.name) }
            .flatMap { $0.value.elements(after: 0, limit: limit).map(\.key) }.sorted()
    }

    private func due(limit: Int, by time: Int64) -> [UInt64] {
        assignments.dormant.values.flatMap {
            $0.elements(in: AssignmentIndex.Wake.until(time), limit: limit).map(\.key)
        }
        .sorted().prefix(limit).map(\.sequence)
    }
}
