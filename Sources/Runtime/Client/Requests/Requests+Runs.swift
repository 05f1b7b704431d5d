import FlotillaFeatures
import FlotillaRouting
import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

extension Requests {
    package struct Start: WorkflowRequest {
        package static let routes = ["startRun"]
        var id: String
        package var start: WorkflowStart

        package var subject: String? { id }
        /// A second start that may reuse the ID would replace the run of the first, if that has finished.
        package var isRepeatable: Bool { start.options?.reuseID ?? .never == .never }

        package mutating func identify(by key: String) { start.signal?.sender = RunMessages.Sender.singlePrefix + key }
        package mutating func setHeaders(_ headers: RunHeaders?) { start.headers = headers }

        package func interceptedCall() throws -> InterceptedCall? {
            InterceptedCall(.start, start.type, workflowID: id, headers: try start.headers?.texts() ?? [:])
        }

        package mutating func validate() throws {
            // Without an ID, a start that is resent would create another run.
            guard !id.isEmpty else {
                throw WorkflowError(.invalidName, "a client's start request must include a workflow ID")
            }
            try InternalID.checkNew(id)
            try canonicalize(&start.input)
            if var signal = start.signal {
                try canonicalize(&signal.value)
                start.signal = signal
            }
            try start.checkIsForUsers()
            start.headers = try RunHeaders(start.headers?.texts())
            guard start.parent == nil else { throw WorkflowError(.invalidInput, "only a workflow can start a child") }
            // Decoding skips the checks of the initializer.
            start.trace = start.trace.flatMap { TraceContext(traceparent: $0.traceparent, tracestate: $0.tracestate) }
        }

        package func perform(on node: some ServingNode) async throws -> StartedRun {
            try await node.router.start(start, id: id)
        }
    }

    /// The failure of a run with its cause, which the reply to `ClientResult` has no field for.
    package struct Failure: WorkflowRequest {
        package static let routes = ["awaitResult"]
        var id: String

        package struct Reply: Codable, Sendable {
            var failure: WorkflowFailure?
        }

        package var subject: String? { id }
        package var isRepeatable: Bool { true }

        package func perform(on node: some ServingNode) async throws -> Reply {
            guard case .failed(let failure) = try await node.router.outcome(of: id, timeout: .zero) else {
                return Reply()
            }
            return Reply(failure: failure)
        }
    }

    struct Describe: WorkflowRequest {
        static let routes = ["describeRun"]
        var id: String

        var subject: String? { id }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> WorkflowDescription {
            do {
                return try await node.router.perform(DescribeRun(id: id), on: id)
            } catch let error as WorkflowError where error.code == .unavailable {
                throw await node.explaining(error, of: id)
            }
        }
    }

    struct Checkpoints: WorkflowRequest {
        static let routes = ["listCheckpoints"]
        var id: String
        var key: String
        var start: UInt64
        var limit: Int

        var subject: String? { id }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> CheckpointPage {
            try await node.router.perform(ReadCheckpoints(id: id, key: key, start: start, limit: limit), on: id)
        }
    }

    struct LatestCheckpoint: WaitingRequest {
        static let routes = ["awaitCheckpoint"]
        var id: String
        var key: String
        var timeout: Duration?

        var subject: String? { id }
        var isRepeatable: Bool { true }
        static func isPending(_ reply: CheckpointPage) -> Bool { reply.checkpoints.isEmpty }
        mutating func validate() { limitWait() }

        func perform(on node: some ServingNode) async throws -> CheckpointPage {
            CheckpointPage(
                checkpoints: try await node.router.checkpoint(key, of: id, timeout: timeout).map { [$0] } ?? [])
        }
    }

    struct History: WorkflowRequest {
        static let routes = ["readHistory"]
        var id: String
        var after: String?
        var limit: Int
        var withValues: Bool

        var subject: String? { id }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> WorkflowHistory {
            try await node.router.perform(
                ReadHistory(id: id, after: after, limit: limit, withValues: withValues), on: id)
        }
    }

    /// Not repeatable: a second retry could redo a new failure, and a second pause could undo a resume.
    struct Control: WorkflowRequest {
        static let routes = WorkflowAction.allCases.map { "\($0)Run" }
        var id: String
        var action: WorkflowAction
        var reason: String
        /// Only with `resume`.
        var accepts: Bool?

        var route: String { "\(action)Run" }
        var subject: String? { id }

        func perform(on node: some ServingNode) async throws -> WorkflowInfo {
            if action == .resume, accepts == true {
                return try await node.router.perform(AcceptRun(id: id, reason: reason), on: id)
            }
            return try await node.router.perform(ControlRun(id: id, action: action, reason: reason), on: id)
        }
    }

    struct Fork: WorkflowRequest {
        static let routes = ["forkRun"]
        var id: String
        var step: String
        var occurrence: UInt64
        var newID: String?
        var version: UInt32?

        var subject: String? { id }
        var isRepeatable: Bool { newID != nil }

        mutating func identify(by key: String) { newID = newID ?? key }
        func validate() throws { if let newID { try InternalID.checkNew(newID) } }

        func perform(on node: some ServingNode) async throws -> StartedRun {
            try await node.router.fork(id, from: step, occurrence: occurrence, as: newID, version: version)
        }
    }

    /// Not repeatable: the ID may belong to a new run by then.
    struct Prune: WorkflowRequest {
        static let routes = ["removeRun"]
        var id: String

        var subject: String? { id }

        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.perform(PruneRun(id: id), on: id)
        }
    }

    /// Not repeatable: it could delete twice the limit.
    struct PruneFinished: WorkflowRequest {
        static let routes = ["removeEndedRuns"]
        var retention: WorkflowRetention
        var limit: Int

        struct Reply: Codable, Sendable {
            var count: Int
            var hasMore: Bool
        }

        var subject: String? { nil }
        var wait: Duration { .seconds(60) }

        mutating func validate() throws {
            guard retention.age ?? .zero >= .zero, retention.count ?? 0 >= 0 else {
                throw WorkflowError(.invalidInput, "the age and the count of a retention must not be negative")
            }
            retention.age = retention.age.map { min($0, .nanoseconds(Int64.max)) }
            limit = min(limit, PruneFinishedRuns.portion)
        }

        func perform(on node: some ServingNode) async throws -> Reply {
            let (count, hasMore) = try await node.router.pruneFinished(keeping: retention, limit: limit)
            return Reply(count: count, hasMore: hasMore)
        }
    }

    struct List: WorkflowRequest {
        static let routes = ["listRuns"]
        var filter: WorkflowFilter
        var order: ListOrder?
        var after: String?
        var limit: Int

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> WorkflowPage {
            try await node.router.list(filter, order: order ?? .oldest, after: after, limit: limit)
        }
    }

    struct Count: WorkflowRequest {
        static let routes = ["countRuns"]
        var filter: WorkflowFilter

        struct Reply: Codable, Sendable {
            var byStatus: [WorkflowStatus: Int]
            var asOf: Int64
            var unavailable: [String]
            /// Both are nil from earlier versions.
            var queued, timedOut: Int?

            init(_ count: WorkflowCount) {
                (queued, timedOut) = (count.queued, count.timedOut)
                (byStatus, asOf, unavailable) = (count.byStatus, count.asOf, count.unavailable)
            }

            var count: WorkflowCount {
                var count = WorkflowCount(byStatus: byStatus, asOf: asOf, unavailable: unavailable)
                (count.queued, count.timedOut) = (queued ?? 0, timedOut ?? 0)
                return count
            }
        }

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> Reply {
            Reply(try await node.router.count(filter))
        }
    }

    struct Move: WorkflowRequest {
        static let routes = ["moveRun"]
        var id: String
        var target: WorkflowTarget

        var subject: String? { id }
        func perform(on node: some ServingNode) async throws -> WorkflowInfo {
            try await node.router.move(id, to: target)
        }
    }

    struct Unregister: WorkflowRequest {
        static let routes = ["unregisterWorkflow"]
        var name: String
        var version: UInt32?
        var force: Bool
        var queue: String?

        var subject: String? { name }
        func perform(on node: some ServingNode) async throws -> Nothing {
            try await node.router.unregister(name, version: version, force: force, toQueue: queue)
            return Nothing()
        }
    }

    struct Versions: WorkflowRequest {
        static let routes = ["listVersions"]

        struct Reply: Codable, Sendable {
            var versions: [WorkflowVersion]
            /// Nil from older nodes, like `patches`.
            var builds: [WorkflowBuild]?
            var patches: [WorkflowPatch]?
            var unavailable: [String]
        }

        var subject: String? { nil }
        var isRepeatable: Bool { true }

        func perform(on node: some ServingNode) async throws -> Reply {
            let known = try await node.router.versionUsage()
            return Reply(
                versions: known.versions, builds: known.builds, patches: known.patches, unavailable: known.unavailable)
        }
    }
}

extension Requests.Start {
    package init(_ plain: ClientStart) {
        id = plain.id
        start = WorkflowStart(plain.type, version: plain.version, input: plain.input, attributes: plain.attributes)
    }
}
