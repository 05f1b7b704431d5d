package import FlotillaValues

/// A group's queues, delays and timeouts. It is computed from the runs alone, so a slot cannot leak: a run holds one exactly
/// while it is open and admitted.
package struct QueueIndex: Sendable {
    typealias Timer = AssignmentIndex.Wake

    /// By name.
    package private(set) var lines: [ByteText: QueueLine] = [:]
    /// The ends of delays, and at time 0 the work that is due at once.
    private var timers = OrderedMap<Timer, Void>()
    /// The ends of timeouts and grace periods, by the `TimeoutClock`.
    private var timeouts = OrderedMap<Timer, Void>()
    /// The queues that the current command has changed. The empty name stands for runs without a queue.
    var touched: [ByteText] = []

    mutating func insert(_ run: Run, _ key: RunKey) { change(run, key, by: 1) }
    mutating func remove(_ run: Run, _ key: RunKey) { change(run, key, by: -1) }

    /// The timer that fires next, in the group's time.
    func firstTimer(by clock: TimeoutClock) -> Timer? {
        let first = timers.first?.key
        guard !clock.isHeld else { return first?.time == 0 ? first : nil }
        guard let known = timeouts.first?.key else { return first }
        let timeout = Timer(time: known.time &+ clock.lag, sequence: known.sequence)
        return min(first ?? timeout, timeout)
    }

    /// At least the runs of the first `limit` timers that are due, also if a hold ends now.
    func timers(dueBy time: Int64, _ clock: TimeoutClock, limit: Int) -> [UInt64] {
        let delays = timers.elements(in: Timer.until(time), limit: limit)
        let ends = timeouts.elements(in: Timer.until(time &- clock.lag(at: time)), limit: limit)
        return (delays + ends).map(\.key.sequence)
    }

    /// The delays and timeouts that are due, in the order of the group's time.
    func timers(from start: AssignmentIndex.Wake, dueBy time: Int64, _ clock: TimeoutClock, limit: Int)
        -> [AssignmentIndex.Wake]
    {
        func due(in timers: OrderedMap<Timer, Void>, lag: Int64) -> [AssignmentIndex.Wake] {
            let first = Timer(time: start.time == .min ? .min : start.time &- lag, sequence: start.sequence)
            guard case let last = Timer.until(time &- lag).upperBound, first <= last else { return [] }
            return timers.elements(in: first...last, limit: limit).map {
                AssignmentIndex.Wake(time: $0.key.time &+ lag, sequence: $0.key.sequence)
            }
        }
        let ends = clock.isHeld ? [] : due(in: timeouts, lag: clock.lag)
        return Array((due(in: timers, lag: 0) + ends).sorted().prefix(limit))
    }

    func isDue(_ run: Run, by time: Int64, _ clock: TimeoutClock) -> Bool {
        guard let due = run.gateTimer else { return false }
        return due == 0 || !clock.isHeld && due <= time &- (run.isQueued ? 0 : clock.lag)
    }

    private mutating func change(_ run: Run, _ key: RunKey, by step: Int) {
        let name = run.gate?.queue ?? ByteText(String(key.workflowID.text.dropFirst(InternalID.queuePrefix.count)))
        if touched.last != name { touched.append(name) }
        if let time = run.gateTimer {
            let timer = Timer(time: time, sequence: run.sequence)
            if time == 0 || run.isQueued {
                timers.change(timer, to: (), by: step)
            } else {
                timeouts.change(timer, to: (), by: step)
            }
        }
        guard run.isBoundToQueue else { return }
        lines[name, default: QueueLine(name, in: key.namespace)].change(run, by: step)
        if step < 0, lines[name]?.bound.count == 0 { lines[name] = nil }
    }
}

extension Run {
    /// Debounced runs supersede each other if they share this.
    var debounceKey: ByteText {
        guard let gate, gate.debouncedUntil != 0 else { return gate?.key ?? ByteText("") }
        return Self.debounceKey(type, gate.key.text)
    }

    static func debounceKey(_ type: WorkflowType, _ key: String) -> ByteText { ByteText("\(type.name)\0\(key)") }

    /// When the run's gate has something to do.
    var gateTimer: Int64? {
        guard let gate, !status.isFinished else { return nil }
        if gate.phase == .waiting { return !gate.hasQueue && status == .running ? 0 : nil }
        return gate.dueAt != 0 || gate.phase == .expired && status == .running ? gate.dueAt : nil
    }
}

/// The part of one queue that is in this group. Each operation is logarithmic.
package struct QueueLine: Sendable {
    private struct Place: Comparable, Sendable {
        var key: ByteText
        var rank: Int64
        var ticket: Int64
        var sequence: UInt64

        static func first(of key: ByteText) -> Place { Place(key: key, rank: .min, ticket: .min, sequence: 0) }

        static func < (a: Place, b: Place) -> Bool {
            let order = ByteText.difference(a.key, b.key)
            return order == 0 ? (a.rank, a.ticket, a.sequence) < (b.rank, b.ticket, b.sequence) : order < 0
        }
    }

    private typealias Turn = AssignmentIndex.Wake

    /// The key of the run that carries the `QueueRecord`, wherever that is.
    package let record: RunKey
    /// The sequence numbers of the record and of the runs that must be with it.
    package private(set) var bound = OrderedMap<UInt64, Void>()
    /// Open runs that have not joined the queue, and finished runs that have not left it.
    private(set) var unsettled = OrderedMap<UInt64, Void>()
    private(set) var members = 0
    /// The finished runs among `unsettled`.
    private(set) var leaving = OrderedMap<UInt64, Void>()
    /// The runs that hold a slot.
    private(set) var holders = OrderedMap<UInt64, Void>()
    /// The runs that wait for a slot, by the time since which they do.
    private var ages = OrderedMap<Turn, Void>()
    private(set) var held = 0
    private var runningByKey = BucketedMap<ByteText, Int>()
    /// The runs that wait for a slot, with their turns.
    private var places = OrderedMap<Place, Int64>()
    /// The first run of each key, by the number of slots that the key holds. A new limit per key thus reorders nothing.
    private var heads: [Int: OrderedMap<Turn, Void>] = [:]
    private var debounced = OrderedMap<Place, Void>()

    fileprivate init(_ name: ByteText, in namespace: ByteText) {
        record = RunKey(namespace.text, InternalID.queue(name.text))
    }

    var waiting: Int { places.count }
    var running: Int { holders.count }
    var waitingSince: Int64? { ages.first?.key.time }

    func running(of key: ByteText) -> Int { runningByKey[key] ?? 0 }

    /// The run whose turn it is, among the keys that are below the limit.
    func next(perKey: Int?) -> UInt64? {
        heads.lazy.filter { $0.key < perKey ?? .max }.compactMap { $0.value.first?.key }.min()?.sequence
    }

    func first(of key: ByteText) -> UInt64? { head(of: key)?.sequence }

    func first(_ count: Int, of key: ByteText) -> [UInt64] {
        places.elements(after: .first(of: key), limit: count).prefix { $0.key.key == key }.map(\.key.sequence)
    }

    /// The first runs of the keys whose turns come next. Keys that are at their limit come last.
    func firstHeads(_ count: Int, perKey: Int?) -> [UInt64] {
        let turns = [true, false].flatMap { isBelowLimit in
            heads.filter { ($0.key < perKey ?? .max) == isBelowLimit }
                .flatMap { $0.value.elements(in: Turn.until(.max), limit: count).map(\.key) }.sorted()
        }
        return turns.prefix(count).map(\.sequence)
    }

    /// The oldest debounced run of a key that has not started, and the one that supersedes it.
    func superseded(of key: ByteText) -> (old: UInt64, new: UInt64)? {
        let found = debounced.elements(after: .first(of: key), limit: 2).filter { $0.key.key == key }
        return found.count == 2 ? (found[0].key.sequence, found[1].key.sequence) : nil
    }

    func hasDebounced(_ key: ByteText) -> Bool {
        debounced.elements(after: .first(of: key), limit: 1).first?.key.key == key
    }

    private func head(of key: ByteText) -> Turn? {
        guard let (place, turn) = places.elements(after: .first(of: key), limit: 1).first, place.key == key else {
            return nil
        }
        return Turn(time: turn, sequence: place.sequence)
    }

    fileprivate mutating func change(_ run: Run, by step: Int) {
        bound.change(run.sequence, to: (), by: step)
        guard let gate = run.gate else { return }
        let isOpen = !run.status.isFinished
        if gate.isMember { members += step }
        if gate.isMember != isOpen { unsettled.change(run.sequence, to: (), by: step) }
        if gate.isMember, !isOpen { leaving.change(run.sequence, to: (), by: step) }
        guard isOpen else { return }
        guard gate.isHeld else {
            holders.change(run.sequence, to: (), by: step)
            return changeKey(gate.key, by: step, nil)
        }
        held += step
        guard gate.isMember else { return }
        let order = gate.firstTicket == 0 ? gate.ticket : gate.firstTicket
        var place = Place(key: run.debounceKey, rank: 0, ticket: order, sequence: run.sequence)
        if gate.isDebounced, !gate.hasRun { debounced.change(place, to: (), by: step) }
        (place.key, place.rank, place.ticket) = (gate.key, -Int64(gate.priority), gate.ticket)
        guard gate.phase == .waiting, run.status == .running else { return }
        changeKey(gate.key, by: step, (place, gate.turn))
        let since = gate.keepsTurn && !gate.hasRun ? gate.ticket : max(gate.ticket, gate.dueAt)
        ages.change(Turn(time: since, sequence: run.sequence), to: (), by: step)
    }

    /// - Parameter waiter: nil changes the number of the key's slots.
    private mutating func changeKey(_ key: ByteText, by step: Int, _ waiter: (place: Place, turn: Int64)?) {
        var slots = running(of: key)
        if let head = head(of: key) {
            heads[slots]?.remove(head)
            if heads[slots]?.count == 0 { heads[slots] = nil }
        }
        if let waiter {
            places.change(waiter.place, to: waiter.turn, by: step)
        } else {
            slots += step
            if slots == 0 { runningByKey.remove(key) } else { runningByKey.insert(slots, for: key) }
        }
        if let head = head(of: key) { heads[slots, default: OrderedMap()].insert((), for: head) }
    }
}

extension OrderedMap {
    fileprivate mutating func change(_ key: Key, to value: Value, by step: Int) {
        if step > 0 { insert(value, for: key) } else { remove(key) }
    }
}
