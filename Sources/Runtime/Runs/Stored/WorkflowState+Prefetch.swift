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
            guard !mutated(.missesPrefetch) else { return [] }
            sequences = order.chosen ?? unassigned(limit: Int(order.limit)).parked
            guard order.chosen == nil, order.wakes else { break }
            sequences += wakes(from: .earliest, dueBy: context.time, limit: Int(order.limit)).map(\.sequence)
        case .advanceQueues(let order):
            sequences = order.chosen ?? storedFronts(limit: Int(order.limit), at: context.time)
            guard order.chosen == nil else { break }
            sequences += queues.timers(dueBy: context.time, timeoutClock, limit: Int(order.limit))
        case .replayRunsAhead(let order): sequences = order.candidates(in: self).map(\.key)
        case .death(let report): sequences = report.suspects.map(\.sequence)
        default: return named(operation.subject)
        }
        return sequences.compactMap { runs.stored[sequence: $0] }
    }

    private func parked(limit: Int, alsoOf names: [String] = []) -> [UInt64] {
        assignments.parked.filter { isServed($0.key) || names.contains($0.key.type.name) }
            .flatMap { $0.value.elements(after: 0, limit: limit).map(\.key) }.sorted()
    }

    func wakes(from start: AssignmentIndex.Wake, dueBy time: Int64, limit: Int) -> [AssignmentIndex.Wake] {
        let end = AssignmentIndex.Wake.until(time).upperBound
        guard start <= end else { return [] }
        let wakes = assignments.dormant.values.flatMap { $0.elements(in: start...end, limit: limit).map(\.key) }
        return Array(wakes.sorted().prefix(limit))
    }
}
