import FlotillaRaft
import FlotillaValues

/// Selects the runs of a list or a count. A run must match every part of the filter.
public struct WorkflowFilter: Hashable, Codable, Sendable {
    /// Only runs with this status; nil for all.
    public var status: WorkflowStatus?
    /// Only runs with one of these statuses; nil for all. An empty list matches no run.
    public var statuses: [WorkflowStatus]?
    /// Only runs of workflows of this name; nil for all.
    public var type: String?
    /// Only runs of this version; nil for all.
    public var version: UInt32?
    /// Only runs that are pinned to this build; nil for all.
    public var build: String?
    /// Only runs whose workflow ID starts with this text; nil for all.
    public var idPrefix: String?
    /// The values that attributes must have.
    public var attributes: [String: String] = [:]
    /// Started at this moment or later, in nanoseconds since 1970.
    public var startedFrom: Int64?
    /// Started before this moment, in nanoseconds since 1970.
    public var startedBefore: Int64?
    /// Only runs that finished at this moment or later, in nanoseconds since 1970.
    public var finishedFrom: Int64?
    /// Only runs that finished before this moment, in nanoseconds since 1970.
    public var finishedBefore: Int64?
    /// Only the children of the workflow with this ID.
    public var parent: String?
    /// Only runs that were started with this key of a queue.
    public var queueKey: String?
    /// The texts that the values of attributes must start with.
    public var attributePrefixes: [String: String]?
    /// The lowest values that attributes may have.
    ///
    /// A bound that is a decimal number matches only numbers, by their value. Any other bound compares the bytes of texts.
    public var attributesFrom: [String: String]?
    /// The values that attributes must be below. See `attributesFrom`.
    public var attributesBefore: [String: String]?
    /// Only runs that started at most this long ago, by the clock of the node that is asked.
    public var since: Duration?
    /// Only runs that started more than this long ago, by the clock of the node that is asked.
    public var until: Duration?
    /// Whether to leave out the runs that implement jobs, schedules and bulk operations.
    public var excludesInternal: Bool {
        get { withoutInternal == true }
        set { withoutInternal = newValue ? true : nil }
    }
    /// Optional, because older nodes do not send it.
    private var withoutInternal: Bool?
    /// Only runs that existed before this moment. Unlike `startedBefore`, it holds on to a run that continues as new.
    package var createdBefore: Int64?
    /// Only runs whose first execution began at this moment or later. Older nodes ignore it.
    package var createdFrom: Int64?
    /// Leaves out the executions since `createdBefore` that a bulk operation is done with. Older nodes ignore it.
    package var unlessChanged: BulkOrder.Change?

    /// All runs, but for what is named.
    public init(status: WorkflowStatus? = nil, type: String? = nil, attributes: [String: String] = [:]) {
        self.status = status
        self.type = type
        self.attributes = attributes
    }

    /// Creates a filter for the runs that have one of several statuses.
    public init(statuses: [WorkflowStatus], type: String? = nil, attributes: [String: String] = [:]) {
        self.init(type: type, attributes: attributes)
        self.statuses = statuses
    }

    /// The same filter with `since` and `until` turned into moments.
    package func resolved(at now: Int64) -> WorkflowFilter {
        func moment(_ age: Duration) -> Int64 { max(0, now) - max(0, age.clampedNanoseconds) }
        var filter = self
        (filter.since, filter.until) = (nil, nil)
        if let since { filter.startedFrom = max(startedFrom ?? .min, moment(since)) }
        if let until { filter.startedBefore = min(startedBefore ?? .max, moment(until)) }
        return filter
    }

    /// Whether it has a member that a node below `FeatureLevel.release3` would ignore.
    package var hasNewerMembers: Bool { statuses != nil || excludesInternal || createdBefore != nil }

    /// Whether it has a member that a node below `FeatureLevel.release4` would ignore.
    package var needsRelease4: Bool { version != nil || build != nil || hasDetails }

    var hasDetails: Bool {
        finishedFrom != nil || finishedBefore != nil || parent != nil || queueKey != nil || comparesAttributes
    }

    var comparesAttributes: Bool { attributePrefixes != nil || attributesFrom != nil || attributesBefore != nil }

    func includes(finishedAt time: Int64?) -> Bool {
        guard let time else { return finishedFrom == nil && finishedBefore == nil }
        return time >= finishedFrom ?? .min && finishedBefore.map { time < $0 } ?? true
    }

    private func includesDetails(of run: Run) -> Bool {
        guard includes(finishedAt: run.finishedAt) else { return false }
        if let parent, run.relations?.parent?.workflowID.utf8.elementsEqual(parent.utf8) != true { return false }
        if let queueKey, run.gate?.key != ByteText(queueKey) || run.gate?.hasQueue != true { return false }
        return !comparesAttributes || attributeConditions.allSatisfy { $0.holds(in: run) }
    }

    package func includes(_ status: WorkflowStatus) -> Bool {
        self.status ?? status == status && statuses?.contains(status) != false
    }

    func includes(type name: String) -> Bool {
        (type.map { ByteText($0) == ByteText(name) } ?? true)
            && !(excludesInternal && InternalID.isInternal(type: name))
    }

    /// - Parameter status: the run's status as users see it.
    func includes(_ run: borrowing Run, _ key: RunKey, status: WorkflowStatus) -> Bool {
        includes(status) && includes(type: run.type.name) && (createdBefore.map { run.existed(before: $0) } ?? true)
            && version ?? run.type.version == run.type.version && (build.map { run.isPinned(to: $0) } ?? true)
            && (idPrefix.map { key.workflowID.text.utf8.starts(with: $0.utf8) } ?? true)
            && (startedFrom.map { $0 <= run.startedAt } ?? true) && (startedBefore.map { $0 > run.startedAt } ?? true)
            && (run.startedAt < createdBefore ?? .max || unlessChanged?.isApplied(to: run) != true)
            && (createdFrom.map { !run.existed(before: $0) } ?? true)
            && attributes.allSatisfy { run.attribute(ByteText($0.key)) == ByteText($0.value) }
            && (!hasDetails || includesDetails(of: copy run))
    }
}

extension Run {
    func existed(before moment: Int64) -> Bool {
        // A later execution keeps the run ID, which has the millisecond of the first start.
        startedAt < moment || (execution > 1 && runID.milliseconds < moment / 1_000_000)
    }
}

/// A part of a list, in the order of the starts.
public struct WorkflowPage: Hashable, Codable, Sendable {
    /// The runs of this part.
    public var runs: [WorkflowInfo]
    /// Where to go on, as `after` of the next page; nil at the end. It stays good whatever becomes of the runs.
    public var next: String?
    /// All that was acknowledged before this moment is taken into account, in nanoseconds since 1970: the earliest of
    /// what the clusters said, each by the clock of the node that answered.
    public var asOf: Int64 = 0
    /// The execution clusters that did not answer: what they have is missing here, and on later pages unless they answer
    /// by then.
    public var unavailable: [String] = []
    /// Whether something is missing.
    public var isPartial: Bool { !unavailable.isEmpty }

    package init(runs: [WorkflowInfo], next: String? = nil, asOf: Int64 = 0, unavailable: [String] = []) {
        self.runs = runs
        self.next = next
        self.asOf = asOf
        self.unavailable = unavailable
    }
}

/// How many runs there are, by status. Each cluster's part is as of one moment.
public struct WorkflowCount: Hashable, Sendable {
    /// Runs by status; none of a status that is missing here.
    public var byStatus: [WorkflowStatus: Int] = [:]
    /// As `WorkflowPage.asOf`.
    public var asOf: Int64
    /// The execution clusters that did not answer: what they have is not counted.
    public var unavailable: [String] = []
    /// How many of the runs wait for a delay or for a slot. They are in `byStatus` too.
    public var queued = 0
    /// How many of the runs have timed out. They are in `byStatus` too.
    public var timedOut = 0

    /// All of them.
    public var total: Int { byStatus.values.reduce(0, +) }

    package init(byStatus: [WorkflowStatus: Int] = [:], asOf: Int64, unavailable: [String] = []) {
        self.byStatus = byStatus
        self.asOf = asOf
        self.unavailable = unavailable
    }
}

extension WorkflowState {
    /// How many runs there are, without a look at them; nil for a filter that names more than status, type and version.
    package func knownCount(_ filter: WorkflowFilter) -> [WorkflowStatus: Int]? {
        guard filter.attributes.isEmpty, filter.idPrefix == nil, filter.startedFrom == nil, filter.startedBefore == nil,
            filter.createdBefore == nil, filter.build == nil, !filter.hasDetails
        else { return nil }
        var counts: [WorkflowStatus: Int] = [:]
        for (type, byStatus) in visibleCounts
        where filter.includes(type: type.name) && filter.version ?? type.version == type.version {
            for (status, count) in byStatus where count > 0 && filter.includes(status) {
                counts[status, default: 0] += count
            }
        }
        return counts
    }
}
