import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

// Requests between nodes about runs. Each is a call of the engine; names and members stay for ever.

/// A workflow that is to begin, in the one shape that it has from whoever asks for it until its group takes it.
package struct WorkflowStart: Codable, Sendable {
    package var type: String
    /// Nil: the one that the run has, or the newest that a node of the group has.
    package var version: UInt32?
    @Base64 package var input: [UInt8]
    /// What lists find it by.
    package var attributes: [String: String]
    /// Of a child.
    package var parent: RunRelations.Parent?
    /// What it is asked for in.
    package var trace: TraceContext?
    /// From `FeatureLevel.release3` on, like `signal`. Older nodes would ignore both.
    package var options: StartOptions?
    package var signal: StartSignal?
    package var headers: RunHeaders?

    package init(
        _ type: String, version: UInt32? = nil, input: [UInt8], attributes: [String: String] = [:],
        parent: RunRelations.Parent? = nil, trace: TraceContext? = nil
    ) {
        self.type = type
        self.version = version
        self.input = input
        self.attributes = attributes
        self.parent = parent
        self.trace = trace
    }

    /// For what comes from outside: schedules, jobs and the like have requests of their own, and roles for them.
    package func checkIsForUsers() throws(WorkflowError) {
        guard type.hasPrefix("$") else { return }
        throw WorkflowError(.invalidInput, "'\(type)' is an internal workflow, which only nodes can start")
    }
}

/// A start on its way to the group that is to run it; its members and those of `start` are one object in JSON.
package struct StartRunRequest: RunRequest {
    package typealias Reply = StartedRun
    package static let name = "start"
    package var start: WorkflowStart
    package var id: String
    /// The run that it becomes unless there is one. So a start that is sent again finds its own run.
    package var runID: RunID
    /// The newest version of the type, where the group has heard of none.
    package var newest: UInt32?
    package var placement = Placement.alone
    /// Refused where so many runs have not ended; 0 for no limit.
    package var admitBelow: UInt64 = 0

    /// How it is known that no other run has the id; see `WorkflowOperation.StartRun.Placement`.
    package enum Placement: Codable, Hashable, Sendable {
        case alone
        case atHome
        case reserved(epoch: UInt64)
        case generated

        package var operation: WorkflowOperation.StartRun.Placement {
            switch self {
            case .alone: .alone
            case .atHome: .atHome
            case .reserved(let epoch): .reserved(epoch: epoch)
            case .generated: .generated
            }
        }
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> StartedRun { try await engine.start(self) }

    package init(_ start: WorkflowStart, id: String, runID: RunID) {
        self.start = start
        self.id = id
        self.runID = runID
    }

    private enum CodingKeys: String, CodingKey {
        case id, runID, newest, placement, admitBelow
    }

    package init(from decoder: any Decoder) throws {
        start = try WorkflowStart(from: decoder)
        let members = try decoder.container(keyedBy: CodingKeys.self)
        id = try members.decode(String.self, forKey: .id)
        runID = try members.decode(RunID.self, forKey: .runID)
        newest = try members.decodeIfPresent(UInt32.self, forKey: .newest)
        placement = try members.decode(Placement.self, forKey: .placement)
        admitBelow = try members.decode(UInt64.self, forKey: .admitBelow)
    }

    package func encode(to encoder: any Encoder) throws {
        try start.encode(to: encoder)
        var members = encoder.container(keyedBy: CodingKeys.self)
        try members.encode(id, forKey: .id)
        try members.encode(runID, forKey: .runID)
        try members.encodeIfPresent(newest, forKey: .newest)
        try members.encode(placement, forKey: .placement)
        try members.encode(admitBelow, forKey: .admitBelow)
    }
}

/// Takes an id at its home for a run that is to begin in another group.
package struct ReserveRun: RunRequest {
    package static let name = "reserve"
    package var id: String
    package var runID: RunID
    package var group: GroupID
    package var replacing: Replaced?

    package struct Replaced: Codable, Sendable {
        package var runID: RunID
        package var group: GroupID
        package var isLost: Bool

        package init(_ replaced: TransferOperation.Reservation.Replaced) {
            (runID, group, isLost) = (replaced.runID, replaced.group, replaced.isLost)
        }
    }

    package struct Reply: Codable, Sendable {
        /// The run that has the id: the one that was asked for, or another one that was there before.
        package var runID: RunID
        package var group: GroupID
        package var slotEpoch: UInt64
    }

    // It is asked of the id's home alone, which answers for itself.
    package var subject: String? { nil }
    package func perform(on engine: WorkflowEngine) async throws -> Reply { try await engine.reserve(self) }

    package init(id: String, runID: RunID, group: GroupID, replacing: Replaced? = nil) {
        self.id = id
        self.runID = runID
        self.group = group
        self.replacing = replacing
    }
}

package struct DescribeRun: RunRequest {
    package typealias Reply = WorkflowDescription
    package static let name = "describe"
    package var id: String
    /// Leaves out what may be large: input, output, results and checkpoints. Nodes of earlier versions do not.
    package var isBrief: Bool?
    /// Asks only for the run's summary and for the task record with this digest. Nodes of earlier versions ignore it.
    package var taskDigest: [UInt8]?

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowDescription {
        if let taskDigest { return try await engine.describe(id, taskDigest: taskDigest) }
        return try await isBrief == true ? engine.describeBriefly(id) : engine.describe(id)
    }

    package init(id: String, isBrief: Bool? = nil, taskDigest: [UInt8]? = nil) {
        self.id = id
        self.isBrief = isBrief
        self.taskDigest = taskDigest
    }
}

/// Which group has a run.
package struct LocateRun: RunRequest {
    package static let name = "locate"
    package var id: String

    package struct Reply: Codable, Sendable {
        package var group: GroupID
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        _ = try await engine.recordedRun(RunKey(defaultNamespace, id))
        return Reply(group: engine.environment.group)
    }

    package init(id: String) {
        self.id = id
    }
}

package struct ReadCheckpoints: RunRequest {
    package typealias Reply = CheckpointPage
    package static let name = "checkpoints"
    package var id: String
    package var key: String
    package var start: UInt64
    package var limit: Int

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> CheckpointPage {
        try await engine.checkpoints(key, of: id, from: start, limit: limit)
    }

    package init(id: String, key: String, start: UInt64, limit: Int) {
        self.id = id
        self.key = key
        self.start = start
        self.limit = limit
    }
}

package struct ReadHistory: RunRequest {
    package typealias Reply = WorkflowHistory
    package static let name = "history"
    package var id: String
    package var after: String?
    package var limit: Int
    package var withValues: Bool

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowHistory {
        try await engine.history(of: id, after: after, limit: limit, withValues: withValues)
    }

    package init(id: String, after: String? = nil, limit: Int, withValues: Bool) {
        self.id = id
        self.after = after
        self.limit = limit
        self.withValues = withValues
    }
}

package struct AwaitRun: RunRequest {
    package typealias Reply = WorkflowOutcome?
    package static let name = "await"
    package var id: String
    package var timeout: Duration

    package var subject: String? { id }
    package var patience: Duration { timeout + .seconds(10) }
    /// Nil when the time is over.
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowOutcome? {
        try await engine.outcome(of: id, timeout: timeout)
    }

    package init(id: String, timeout: Duration) {
        self.id = id
        self.timeout = timeout
    }
}

/// Resumes a run and accepts its differences. It is a request of its own, so that an older node cannot ignore that.
package struct AcceptRun: RunRequest {
    package typealias Reply = WorkflowInfo
    package static let name = "accept"
    package static let isRepeatable = false
    package var id: String
    package var reason: String

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowInfo {
        guard engine.environment.context.featureLevel.agreed >= FeatureLevel.release4 else {
            throw WorkflowError(
                .wrongState, "accepting a difference needs version 0.3.0 on all nodes; upgrade them first")
        }
        return try await engine.control(id, .resume, reason: reason, accepts: true)
    }

    package init(id: String, reason: String) { (self.id, self.reason) = (id, reason) }
}

package struct ControlRun: RunRequest {
    package typealias Reply = WorkflowInfo
    package static let name = "control"
    package static let isRepeatable = false
    package var id: String
    package var action: WorkflowAction
    package var reason: String

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> WorkflowInfo {
        try await engine.control(id, action, reason: reason)
    }

    package init(id: String, action: WorkflowAction, reason: String) {
        self.id = id
        self.action = action
        self.reason = reason
    }
}

package struct PruneRun: RunRequest {
    package typealias Reply = Nothing
    package static let name = "prune"
    package static let isRepeatable = false
    package var id: String

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.prune(id)
        return Nothing()
    }

    package init(id: String) {
        self.id = id
    }
}

package struct PruneFinishedRuns: RunRequest {
    package static let name = "pruneFinished"
    /// How many runs one request removes at most.
    package static let portion = 10_000
    package var retention: WorkflowRetention
    package var limit: Int
    /// Set where all but the last so many are removed that `retention` does not keep. Its request says in `retention`
    /// that all are kept, for members that know nothing of this.
    package var keepingLast: KeepingLast?

    package struct KeepingLast: Codable, Sendable {
        package var count: Int
        package var age: Duration

        package init(count: Int, age: Duration) {
            self.count = count
            self.age = age
        }
    }

    package struct Reply: Codable, Sendable {
        package var count: Int
        package var hasMore: Bool
    }

    package var subject: String? { nil }
    package var patience: Duration { .seconds(60) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        let (count, hasMore) =
            if let last = keepingLast {
                try await engine.pruneFinished(olderThan: last.age, keepingLast: last.count, limit: limit)
            } else {
                try await engine.pruneFinished(keeping: retention, limit: limit)
            }
        return Reply(count: count, hasMore: hasMore)
    }

    package init(retention: WorkflowRetention, limit: Int, keepingLast: KeepingLast? = nil) {
        self.retention = retention
        self.limit = limit
        self.keepingLast = keepingLast
    }
}

package struct ListRuns: RunRequest {
    package static let name = "list"
    package var filter: WorkflowFilter
    package var after: UInt64
    package var limit: Int

    package struct Reply: Codable, Sendable {
        package var runs: [ListedRun]
        /// Nil at the end.
        package var next: UInt64?
        package var asOf: Int64
        package var moves: MoveMarks?
    }

    package var subject: String? { nil }
    package var patience: Duration { .seconds(3) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        try await engine.list(filter, after: after, limit: limit)
    }

    package init(filter: WorkflowFilter, after: UInt64, limit: Int) {
        self.filter = filter
        self.after = after
        self.limit = limit
    }
}

/// The same from the newest run on. Nodes that do not know it are named as those that do not answer.
package struct ListNewestRuns: RunRequest {
    package typealias Reply = ListRuns.Reply
    package static let name = "list-newest"
    package var filter: WorkflowFilter
    /// 0 begins with the newest.
    package var before: UInt64
    package var limit: Int

    package var subject: String? { nil }
    package var patience: Duration { .seconds(3) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        try await engine.list(
            filter, order: .newest, after: before == 0 ? .max : before, limit: limit)
    }

    package init(filter: WorkflowFilter, before: UInt64, limit: Int) {
        (self.filter, self.before, self.limit) = (filter, before, limit)
    }
}

package struct CountRuns: RunRequest {
    package static let name = "count"
    package var filter: WorkflowFilter

    package struct Reply: Codable, Sendable {
        /// By the names of the statuses.
        package var counts: [String: Int]
        package var asOf: Int64
        /// These three are nil from earlier versions.
        package var queued: Int?
        package var timedOut: Int?
        package var moves: RunCensus.Moves?
    }

    package var subject: String? { nil }
    package var patience: Duration { .seconds(3) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        let (count, moves) = try await engine.countWithMoves(filter)
        let named = count.byStatus.map { ($0.key.description, $0.value) }
        return Reply(
            counts: Dictionary(uniqueKeysWithValues: named), asOf: count.asOf, queued: count.queued,
            timedOut: count.timedOut, moves: moves)
    }

    package init(filter: WorkflowFilter) {
        self.filter = filter
    }
}
