import FlotillaIO
public import FlotillaRuns
import FlotillaValues
public import FlotillaWorkflows

/// An action, and the runs that a bulk operation applies it to.
public struct BulkRequest: Codable, Sendable {
    /// The default of `rate`.
    public static let rateDefault = 200
    package static let rateMax = 10_000
    package static let idsMax = 1_000
    /// The value travels with the request for each run.
    private static let signalBytesMax = 64 << 10

    package enum Subject: String, Codable, Sendable {
        case workflows, jobs

        package var actions: [BulkAction] {
            self == .jobs ? [.cancel, .pause, .resume, .retry, .prune] : BulkAction.allCases
        }
    }

    /// What to do to each run.
    public var action: BulkAction
    /// Selects the runs. Only those whose status allows the action count.
    public var filter: WorkflowFilter
    /// Up to 1,000 workflow IDs, which narrow the filter further. Nil selects by the filter alone.
    public var ids: [String]?
    /// Whether the runs that implement jobs, schedules and other bulk operations can be selected.
    public var includesInternal = false
    /// A note that is stored with each run that is cancelled, terminated or paused.
    public var reason = ""
    /// The maximum number of runs per second, from 1 to 10,000.
    public var rate = rateDefault
    /// Leaves out runs that started at this moment or later, in nanoseconds since 1970. Relative times count from it.
    ///
    /// Set it to `WorkflowCount.asOf` of a count that somebody has confirmed. Nil is the start of the operation.
    public var asOf: Int64?
    /// With `resume`: accepts each run's differences from its history, as `WorkflowClient.resumeAccepting` does.
    public var acceptsDifferences: Bool {
        get { accepts == true }
        set { accepts = newValue ? true : nil }
    }
    /// Optional, because older nodes and clients do not send it.
    private var accepts: Bool?
    /// The target of a move; nil for other operations.
    public package(set) var target: WorkflowTarget?
    package var signal: BulkOrder.Signal?
    package var subject = Subject.workflows

    /// Creates a request for any action other than a signal.
    public init(_ action: BulkAction, _ filter: WorkflowFilter) { (self.action, self.filter) = (action, filter) }

    /// Creates a request that moves open and failed runs to another version or build.
    ///
    /// Its `action` is `resume`, because `BulkAction` has no case for a move. Paused runs stay paused.
    public init(moveTo target: WorkflowTarget, _ filter: WorkflowFilter) {
        self.init(.resume, filter)
        self.target = target
    }

    /// The name of a move in routes and in output.
    package static let moveVerb = "move"
    var verb: String { target == nil ? action.rawValue : Self.moveVerb }
    private var allowedStatuses: [WorkflowStatus] {
        if action == .retry, filter.attributes[QueueAttribute.timedOut.text] == QueueAttribute.yes.text {
            return [.failed, .cancelled, .terminated]
        }
        // Unfinished cleanup continues only if the filter asks for terminated runs alone.
        if target == nil, subject != .jobs, action == .resume || action == .retry,
            WorkflowStatus.allCases.filter({ filter.includes($0) }) == [.terminated]
        {
            return [.terminated]
        }
        return target == nil ? action.statuses : WorkflowTarget.statuses
    }

    /// Creates a request that sends a signal to each open run.
    /// - Throws: `WorkflowError` with `unencodable`.
    public init<Value>(signal: WorkflowSignal<Value>, _ value: Value, _ filter: WorkflowFilter) throws {
        self.init(.signal, filter)
        self.signal = BulkOrder.Signal(name: signal.name, value: try encodeValue(value, "signal '\(signal.name)'"))
    }

    /// - Throws: `WorkflowError` with `invalidInput`.
    func order(at now: Int64) throws -> BulkOrder {
        if let problem = selectionProblem { throw WorkflowError(.invalidInput, problem) }
        let statuses = allowedStatuses.filter { self.filter.includes($0) }
        guard !statuses.isEmpty else {
            let known = allowedStatuses.map(\.description).joined(separator: ", ")
            throw WorkflowError(
                .invalidInput,
                "'\(verb)' does not apply to that status" + (subject == .jobs ? "" : "; it applies to: \(known)"))
        }
        var filter = filter.resolved(at: asOf ?? now)
        (filter.status, filter.statuses, filter.createdBefore) = (nil, statuses, asOf)
        if !includesInternal { filter.excludesInternal = true }
        // Lists know cancelled jobs as terminated runs.
        let change = subject == .jobs && action == .cancel ? .terminate : action
        var order = BulkOrder(action: change, filter: filter, reason: reason, signal: signal)
        (order.accepts, order.target) = (accepts, target)
        // A subscription that has just continued as new is not a recent run.
        if order.endsRuns { order.filter.createdFrom = filter.startedFrom }
        return order
    }

    /// The workflow IDs of the selection, each once.
    var workflowIDs: [String]? {
        var seen: Set<[UInt8]> = []
        return ids?.filter { seen.insert(Array($0.utf8)).inserted }
            .map { subject == .jobs ? InternalID.jobPrefix + $0 : $0 }
    }

    private var attributeConditions: [(sign: String, values: [String: String]?)] {
        [
            ("=", filter.attributes), ("^=", filter.attributePrefixes), (">=", filter.attributesFrom),
            ("<", filter.attributesBefore),
        ]
    }

    private var selectionProblem: String? {
        guard subject.actions.contains(action) else { return "'\(verb)' does not apply to \(subject)" }
        // An empty value is usually an unset variable.
        if filter.type == "" { return "the type is empty" }
        if filter.build == "" { return "the build is empty" }
        if filter.idPrefix == "" { return "the ID prefix is empty" }
        if filter.parent == "" { return "the parent is empty" }
        if filter.queueKey == "" { return "the queue key is empty" }
        for (_, conditions) in attributeConditions {
            if let name = conditions?.filter(\.value.isEmpty).keys.min() { return "the attribute \(name) is empty" }
        }
        if let ids, !(1...Self.idsMax).contains(ids.count) || ids.contains("") {
            return "ids must have 1 to \(Self.idsMax) IDs, and no empty one"
        }
        return nil
    }

    /// What is wrong with the members that a count does not need.
    var startProblem: String? {
        guard (1...Self.rateMax).contains(rate) else { return "the rate must be from 1 to \(Self.rateMax) per second" }
        guard reason.utf8.count <= WorkflowLimits.reasonBytesMax else {
            return "a reason must not exceed \(WorkflowLimits.reasonBytesMax) bytes"
        }
        if let target {
            guard action == .resume else { return "'\(action)' takes no version or build" }
            if let problem = target.problem { return problem }
            if target.version != nil, filter.type == nil, ids == nil {
                return "a move to a version needs a type in its filter"
            }
        }
        if acceptsDifferences, action != .resume || target != nil { return "only 'resume' accepts differences" }
        guard let signal else { return action == .signal ? "the signal's name is missing" : nil }
        guard action == .signal else { return "'\(verb)' sends no signal" }
        guard (1...WorkflowLimits.nameBytesMax).contains(signal.name.utf8.count), !signal.name.hasPrefix("$") else {
            return "a signal's name must have 1 to \(WorkflowLimits.nameBytesMax) bytes, and not begin with '$'"
        }
        return signal.value.count > Self.signalBytesMax
            ? "the value of a bulk signal must not exceed \(Self.signalBytesMax) bytes" : nil
    }

    /// The selection, for people.
    var selectionText: String {
        var parts = ids.map { ["\($0.count) selected"] } ?? []
        if subject == .workflows || filter.status != nil {
            let statuses = allowedStatuses.filter { filter.includes($0) }
            if statuses != allowedStatuses {
                parts.append("status=" + statuses.map(\.description).joined(separator: ","))
            }
        }
        let members: [(String, String?)] = [
            ("type", subject == .jobs ? nil : filter.type), ("idPrefix", filter.idPrefix),
            ("version", filter.version.map { "\($0)" }), ("build", filter.build),
            ("since", filter.since.map(DurationText.text)), ("until", filter.until.map(DurationText.text)),
            ("startedFrom", filter.startedFrom.map { WallTime(nanoseconds: $0).rfc3339 }),
            ("startedBefore", filter.startedBefore.map { WallTime(nanoseconds: $0).rfc3339 }),
            ("finishedFrom", filter.finishedFrom.map { WallTime(nanoseconds: $0).rfc3339 }),
            ("finishedBefore", filter.finishedBefore.map { WallTime(nanoseconds: $0).rfc3339 }),
            ("parent", filter.parent), ("queueKey", filter.queueKey),
            ("internal", subject == .workflows && includesInternal ? "1" : nil),
        ]
        parts += members.compactMap { name, value in value.map { "\(name)=\($0)" } }
        for (sign, values) in attributeConditions { parts += (values ?? [:]).map { "\($0)\(sign)\($1)" }.sorted() }
        return parts.isEmpty ? "all" : parts.joined(separator: " ")
    }
}
