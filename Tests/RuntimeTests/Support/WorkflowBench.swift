import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues

/// Applies commands and remembers them.
struct Bench {
    var machine = WorkflowStateMachine()
    var log: [(Command, Int64)] = []
    var time: Int64 = 1000

    @discardableResult
    mutating func apply(
        _ operations: [WorkflowOperation], epoch: UInt64 = 0, by principal: String = "", level: UInt32 = 1
    ) throws -> WorkflowAnswer {
        let request = RequestID(
            client: RequestID.Client(replica: ReplicaID(NodeID(1).rawValue), boot: 1), sequence: UInt64(log.count),
            acknowledgedBelow: 0)
        let command = Command(
            kind: .workflow, featureLevel: level, request: request, timestamp: time, ownerEpoch: epoch,
            principal: principal, operations: operations.map(\.encoded))
        log.append((command, time))
        let answer = try machine.apply(command, at: LogIndex(UInt64(log.count)), time: time)
        return try WorkflowAnswer(answer)
    }

    static let type = WorkflowType("w", version: 1)

    static func start(
        _ id: String, _ type: WorkflowType = type, run: UInt64 = 1, input: String = "1"
    ) -> WorkflowOperation {
        .startRun(
            WorkflowOperation.StartRun(
                workflowID: id, runID: RunID(high: 7, low: run), type: type,
                input: Array(input.utf8),
                contentType: "application/json"))
    }

    static func register(_ node: UInt64, boot: UInt64 = 1, _ types: [WorkflowType] = [type])
        -> WorkflowOperation
    {
        .registerExecutor(node: NodeID(node), boot: boot, capabilities: types)
    }

    static func address(_ id: String, run: UInt64 = 1) -> RunAddress {
        RunAddress(workflowID: id, runID: RunID(high: 7, low: run))
    }
}

extension WorkflowAnswer {
    var refusal: WorkflowRefusal? {
        if case .refused(let refusal, _) = self { refusal } else { nil }
    }
    var result: OperationResult? {
        if case .applied(let results) = self { results.first } else { nil }
    }
}

extension WorkflowState {
    /// What is kept beside the runs must follow from them.
    func check() -> String? {
        var counts: [WorkflowStatus: Int] = [:]
        var (index, assignments) = (RunIndex(), AssignmentIndex())
        let waiting = unassigned(limit: .max)
        var finished: Set<FinishPosition> = []
        var archivableBytes = 0
        for (key, run) in runs.inStartOrder() {
            if let position = FinishPosition(run) {
                finished.insert(position)
                archivableBytes += run.archivableBytes
            }
            if startOrder[run.sequence] != key {
                return "\(key) is not at its place in the order"
            }
            counts[run.status, default: 0] += 1
            index.insert(run, key)
            assignments.insert(run, key)
            switch run.status {
            case .running where run.isDormant || waiting.orphans.contains(run.sequence): break
            case .running:
                guard let owner = run.owner, let executor = executors[owner] else {
                    return "\(key) has no owner"
                }
                guard executor.isAlive, executor.capabilities.contains(run.type) else {
                    return "\(key) belongs to \(owner), which cannot run it"
                }
            case .parked:
                if executors.map(\.value).contains(where: {
                    $0.isAlive && $0.capabilities.contains(run.type)
                }), !waiting.parked.contains(run.sequence) {
                    return "\(key) is parked, and a live node has its type"
                }
            case .paused: if run.owner != nil { return "\(key) is paused, and has an owner" }
            case .completed, .failed, .terminated, .cancelled, .continued:
                if run.finishedAt == nil { return "\(key) ended at no time" }
            }
        }
        let (failed, others) = (self.finished.failed.elements.map(\.key), self.finished.others.elements.map(\.key))
        if Set(failed + others) != finished || failed != failed.sorted() || others != others.sorted() {
            return "the order of the ends differs"
        }
        if self.finished.failed.elements.contains(where: {
            startOrder[$0.key.sequence].flatMap(runs.outline)?.status != .failed
        })
            || self.finished.others.elements.contains(where: {
                startOrder[$0.key.sequence].flatMap(runs.outline)?.status == .failed
            })
        {
            return "a run is under the wrong retention"
        }
        if archivableBytes != self.archivableBytes { return "the bytes that may leave differ" }
        if assignments.lines != self.assignments.lines { return "the assignments differ" }
        if index.count != self.index.count { return "the index differs" }
        var types: [WorkflowType: [WorkflowStatus: Int]] = [:]
        for (_, run) in runs.inStartOrder() {
            types[run.type, default: [:]][run.status, default: 0] += 1
        }
        let known = typeCounts.mapValues { $0.filter { $0.value != 0 } }.filter { !$0.value.isEmpty }
        if types != known { return "the counts by type differ" }
        for status in WorkflowStatus.allCases {
            let known = runs.inStartOrder().filter { $0.run.status == status }.map(\.run.sequence)
            if self.index.sequences(of: RunIndex.Term(status), .oldest, after: 0, limit: .max) != known {
                return "the order of those that are \(status) differs"
            }
        }
        if counts != self.counts.filter({ $0.value != 0 }) { return "the counts differ" }
        return startOrder.count == runs.count
            ? nil : "the order has \(startOrder.count) runs, the state \(runs.count)"
    }
}

extension AssignmentIndex {
    fileprivate var lines: Set<String> {
        Set(
            owned.map { "\($0.key) \($0.value.elements.map(\.key))" }
                + parked.map { "\($0.key) \($0.value.elements.map(\.key))" }
                + dormant.map { "\($0.key) \($0.value.elements.map(\.key))" })
    }
}

extension Bench {
    var state: WorkflowState { machine.state }

    /// Applies an operation at the newest feature level.
    @discardableResult
    mutating func run(_ operation: WorkflowOperation, epoch: UInt64 = 0) throws -> WorkflowAnswer {
        try apply([operation], epoch: epoch, level: FeatureLevel.newest)
    }

    mutating func suspend(_ ids: [String], until: Int64?) throws {
        try run(.suspendRuns(ids.compactMap { state.runs[RunKey("default", $0)] }.map { .init($0, wakeAt: until) }))
    }

    /// All matching IDs, read in small pages.
    func list(_ filter: WorkflowFilter, order: ListOrder = .oldest) -> [String] {
        let search = RunSearch(filter, in: state)
        var (ids, position): ([String], UInt64) = ([], order == .oldest ? 0 : .max)
        while true {
            guard let page = try? search.list(in: state, namespace: "default", order: order, after: position, limit: 7)
            else { return ids + ["(unreadable)"] }
            ids += page.runs.map(\.info.workflowID)
            if page.isAtEnd { return ids }
            position = page.position
        }
    }
}
