import FlotillaIO

/// The executions that a worker has, and their links to the runs' owners. It has no clock and sends nothing.
struct WorkerLeases {
    struct Link: Hashable {
        var address: StreamClient.Address
        var number: UInt64
    }

    struct Entry {
        /// Nil between two owners.
        var link: Link?
        var epoch: UInt64
        /// Nil until the terms have arrived.
        var execution: WorkerExecution?
        var ticksWithoutOwner = 0
        /// For how long the function has waited for objects or tasks.
        var waitingTicks = 0

        var isBlocked: Bool { waitingTicks >= WorkerLeases.blockedTicks }
    }

    enum Admission {
        case accepted
        /// A later owner has adopted the execution.
        case ignored
        case declined(BodyEnd)
    }

    private static let reservationTicks = 12
    private static let memoryTicks = 120
    private static let checkTicks = 4
    private static let blockedTicks = 4
    /// A minute, so that a suspect with an endless step does not starve the others.
    private static let trialTicks = 240
    /// At this multiple of its concurrency, a worker takes only objects and queries.
    private static let overcommitMax = 10
    /// Each check costs the fleet a read.
    private static let checksPerTick = 100

    let concurrency: Int
    private(set) var entries: [UInt64: Entry] = [:]
    /// The suspect that keeps other suspects away, with the tick of its start.
    private var trial: (lease: UInt64, since: Int)?
    private var links: [Link: UInt64] = [:]
    /// The leases that the queue has announced and whose starts are on their way, with the tick of that.
    private var reserved: [UInt64: Int] = [:]
    /// The leases that have ended lately, in two generations. A late start must not begin one of them.
    private var (ended, endedBefore) = (Set<UInt64>(), Set<UInt64>())
    private var ticks = 0
    private var blockedCount = 0

    init(concurrency: Int) { self.concurrency = concurrency }

    /// Callers of objects and tasks cannot be evicted. They leave a tenth of the slots, or their objects would get none.
    private var capacity: Int { max(concurrency, blockedCount + max(1, concurrency / 10)) }
    private var takenSlots: Int { entries.count + reserved.count }
    var isFullOfCallers: Bool { takenSlots >= Self.overcommitMax * concurrency }
    var freeSlots: Int {
        max(0, (isFullOfCallers ? capacity : min(capacity, Self.overcommitMax * concurrency)) - takenSlots)
    }
    var hasTrial: Bool { trial.map { ticks - $0.since < Self.trialTicks } ?? false }
    var executions: [WorkerExecution] { entries.sorted { $0.key < $1.key }.compactMap(\.value.execution) }

    subscript(link: Link) -> (lease: UInt64, execution: WorkerExecution?)? {
        links[link].map { ($0, entries[$0]?.execution) }
    }

    private func hasEnded(_ lease: UInt64) -> Bool { ended.contains(lease) || endedBefore.contains(lease) }

    mutating func reserve(_ lease: UInt64) { if entries[lease] == nil, !hasEnded(lease) { reserved[lease] = ticks } }

    /// - Parameter takesNew: the worker is neither closing nor stalled.
    mutating func admit(_ start: LinkStart, on link: Link, takesNew: Bool) -> Admission {
        reserved[start.lease] = nil
        if let known = entries[start.lease] {
            guard start.epoch >= known.epoch else { return .ignored }
            if let old = known.link { links[old] = nil }
            entries[start.lease] = Entry(
                link: link, epoch: start.epoch, execution: known.execution,
                waitingTicks: known.waitingTicks)
        } else if start.isAdoption || hasEnded(start.lease) {
            ended.insert(start.lease)
            return .declined(.released)
        } else if takesNew, entries.count < capacity, !(start.isTrial && hasTrial) {
            entries[start.lease] = Entry(link: link, epoch: start.epoch)
            if start.isTrial { trial = (start.lease, ticks) }
        } else {
            ended.insert(start.lease)
            return .declined(.releasedInOrder)
        }
        links[link] = start.lease
        return .accepted
    }

    mutating func begin(_ execution: WorkerExecution, of lease: UInt64) { entries[lease]?.execution = execution }

    mutating func endTrial(of lease: UInt64) { if trial?.lease == lease { trial = nil } }

    mutating func detach(_ link: Link) { if let lease = links.removeValue(forKey: link) { entries[lease]?.link = nil } }

    @discardableResult
    mutating func remove(_ lease: UInt64) -> Entry? {
        ended.insert(lease)
        reserved[lease] = nil
        guard let entry = entries.removeValue(forKey: lease) else { return nil }
        if let link = entry.link { links[link] = nil }
        endTrial(of: lease)
        if entry.isBlocked { blockedCount -= 1 }
        return entry
    }

    /// - Returns: the leases to check, which have been without an owner that answers for longest.
    mutating func tick(live: Set<StreamClient.Address>) -> [(lease: UInt64, entry: Entry)] {
        ticks += 1
        reserved = reserved.filter { ticks - $0.value < Self.reservationTicks }
        if ticks.isMultiple(of: Self.memoryTicks) { endedBefore = exchange(&ended, with: []) }
        for index in entries.indices {
            let waits = entries.values[index].execution?.owner.hasRemoteCall == true
            entries.values[index].waitingTicks = waits ? entries.values[index].waitingTicks + 1 : 0
        }
        blockedCount = entries.values.count(where: \.isBlocked)
        var due: [(lease: UInt64, entry: Entry)] = []
        for index in entries.indices where entries.values[index].link.map({ live.contains($0.address) }) != true {
            entries.values[index].ticksWithoutOwner += 1
            if entries.values[index].ticksWithoutOwner >= Self.checkTicks {
                due.append((entries[index].key, entries[index].value))
            }
        }
        due.sort { ($1.entry.ticksWithoutOwner, $0.lease) < ($0.entry.ticksWithoutOwner, $1.lease) }
        let checked = Array(due.prefix(Self.checksPerTick))
        for (lease, _) in checked { entries[lease]?.ticksWithoutOwner = -2 * Self.checkTicks }
        return checked
    }
}
