import FlotillaRaft
import FlotillaValues

/// Selects the runs of a list or a count. A run must match every part of the filter.
public struct WorkflowFilter: Hashable, Codable, Sendable {
    /// Only runs with this status; nil for all.
    public var status: WorkflowStatus?
    /// Only runs of workflows of this name; nil for all.
    public var type: String?
    /// Only runs whose workflow ID starts with this text; nil for all.
    public var idPrefix: String?
    /// The values that attributes must have.
    public var attributes: [String: String] = [:]
    /// Started at this moment or later, in nanoseconds since 1970.
    public var startedFrom: Int64?
    /// Started before this moment, in nanoseconds since 1970.
    public var startedBefore: Int64?

    /// All runs, but for what is named.
    public init(status: WorkflowStatus? = nil, type: String? = nil, attributes: [String: String] = [:]) {
        self.status = status
        self.type = type
        self.attributes = attributes
    }

    /// - Parameter status: the run's status as users see it.
    func includes(_ run: borrowing Run, _ key: RunKey, status: WorkflowStatus) -> Bool {
        (self.status.map { $0 == status } ?? true) && (type.map { ByteText($0) == ByteText(run.type.name) } ?? true)
            && (idPrefix.map { key.workflowID.text.utf8.starts(with: $0.utf8) } ?? true)
            && (startedFrom.map { $0 <= run.startedAt } ?? true) && (startedBefore.map { $0 > run.startedAt } ?? true)
            && attributes.allSatisfy { run.attribute(ByteText($0.key)) == ByteText($0.value) }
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

    /// All of them.
    public var total: Int { byStatus.values.reduce(0, +) }

    package init(byStatus: [WorkflowStatus: Int] = [:], asOf: Int64, unavailable: [String] = []) {
        self.byStatus = byStatus
        self.asOf = asOf
        self.unavailable = unavailable
    }
}

extension WorkflowState {
    /// How many runs there are, without a look at them; nil for a filter that names more than status and type.
    package func knownCount(_ filter: WorkflowFilter) -> [WorkflowStatus: Int]? {
        guard filter.attributes.isEmpty, filter.idPrefix == nil, filter.startedFrom == nil, filter.startedBefore == nil
        else { return nil }
        var counts: [WorkflowStatus: Int] = [:]
        for (type, byStatus) in visibleCounts where ByteText(filter.type ?? type.name) == ByteText(type.name) {
            for (status, count) in byStatus where count > 0 && filter.status ?? status == status {
                counts[status, default: 0] += count
            }
        }
        return counts
    }
}

/// A group's runs as they were at one moment, to be looked through away from the loop.
package enum RunCensus: Sendable {
    case known([WorkflowStatus: Int])
    case toCount(WorkflowState, RunSearch)

    package init(_ state: WorkflowState, _ filter: WorkflowFilter) {
        self = state.knownCount(filter).map(Self.known) ?? .toCount(state, RunSearch(filter, in: state))
    }

    /// The number of runs by status. Unless it is known, this takes time in proportion to the candidates.
    package var count: [WorkflowStatus: Int] {
        switch self {
        case .known(let counts): counts
        case .toCount(let state, let search): search.resolved().count(in: state)
        }
    }
}
