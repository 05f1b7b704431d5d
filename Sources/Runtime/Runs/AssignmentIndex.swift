package import FlotillaRaft
package import FlotillaValues

/// A group's running and parked runs, by what they need next: an owner, a node with their type, or their wake-up time.
/// It is computed from the runs.
package struct AssignmentIndex: Sendable {
    package typealias Sequences = OrderedMap<UInt64, Void>

    /// One period in which a node owns runs. It ends when the node is lost or registers again.
    package struct Tenure: Hashable, Comparable, Sendable {
        package var node: NodeID
        package var number: UInt32

        package static func < (a: Tenure, b: Tenure) -> Bool { (a.node, a.number) < (b.node, b.number) }
    }

    /// The code that a node must have to own a run.
    package struct Need: Hashable, Comparable, Sendable {
        package var type: WorkflowType
        /// A durable object also runs on a newer version of its type.
        package var isObject: Bool

        init(type: WorkflowType, isObject: Bool) { (self.type, self.isObject) = (type, isObject) }
        init(_ run: Run, _ key: RunKey) { (type, isObject) = (run.type, run.isObjectWithRecordedState(key)) }

        package static func < (a: Need, b: Need) -> Bool {
            a.type == b.type ? !a.isObject && b.isObject : a.type < b.type
        }
    }

    package struct Wake: Comparable, Sendable {
        package var time: Int64
        package var sequence: UInt64

        /// Whether a wake-up at `now` is a timer's normal firing, and not part of a backlog.
        package func isPunctual(at now: Int64) -> Bool { time >= now &- 10_000_000_000 }

        /// Whether the timer's deadline has passed, so that the run has something to do as soon as it is replayed.
        package func isLate(at now: Int64) -> Bool { time < now &- 2_000_000_000 }

        package static func < (a: Wake, b: Wake) -> Bool { (a.time, a.sequence) < (b.time, b.sequence) }
    }

    // None of these has an empty value.
    package private(set) var owned: [Tenure: Sequences] = [:]
    package private(set) var parked: [Need: Sequences] = [:]
    package private(set) var dormant: [Need: OrderedMap<Wake, Void>] = [:]

    /// The dormant run that wakes first.
    package var firstWake: Wake? { dormant.values.lazy.compactMap { $0.first?.key }.min() }

    mutating func insert(_ run: Run, _ key: RunKey) {
        if run.status == .parked {
            parked[Need(run, key), default: Sequences()].insert((), for: run.sequence)
        } else if run.isDormant {
            dormant[Need(run, key), default: OrderedMap()].insert((), for: Wake(run))
        } else if run.status == .running, let tenure = Tenure(run) {
            owned[tenure, default: Sequences()].insert((), for: run.sequence)
        }
    }

    /// Not for a loop.
    mutating func insert(dormant wakes: [Wake], _ need: Need) {
        dormant[need, default: OrderedMap()].insert(all: wakes)
    }

    mutating func remove(_ run: Run, _ key: RunKey) {
        if run.status == .parked {
            Self.remove(run.sequence, at: Need(run, key), from: &parked)
        } else if run.isDormant {
            Self.remove(Wake(run), at: Need(run, key), from: &dormant)
        } else if run.status == .running, let tenure = Tenure(run) {
            Self.remove(run.sequence, at: tenure, from: &owned)
        }
    }

    private static func remove<Key, Member>(
        _ member: Member, at key: Key, from sets: inout [Key: OrderedMap<Member, Void>]
    ) {
        guard let place = sets.index(forKey: key) else { return }
        sets.values[place].remove(member)
        if sets.values[place].count == 0 { sets.remove(at: place) }
    }
}

extension AssignmentIndex.Tenure {
    init(_ node: NodeID, _ executor: WorkflowState.Executor) { self.init(node: node, number: executor.tenure) }

    fileprivate init?(_ run: Run) {
        guard let owner = run.owner else { return nil }
        self.init(node: owner, number: run.tenure)
    }
}

extension AssignmentIndex.Wake {
    fileprivate init(_ run: Run) { self.init(time: run.wakeAt, sequence: run.sequence) }

    static func until(_ time: Int64) -> ClosedRange<Self> {
        Self(time: .min, sequence: 0)...Self(time: time, sequence: .max)
    }
}
