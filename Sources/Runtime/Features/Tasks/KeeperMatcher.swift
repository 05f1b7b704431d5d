import FlotillaFeatures
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// The tasks that wait for workers, and the workers that wait for tasks: who gets what. Nothing here knows of time or
/// messages.
package struct KeeperMatcher: Sendable {
    /// A task that waits.
    package struct Waiting: Hashable, Sendable {
        package var offer: TaskOffer
        /// Whose run waits for it.
        package var node: NodeID
        package var name: Name { Name(node: node, number: offer.number) }
    }

    /// Tells a task from all others that are known.
    package struct Name: Hashable, Sendable {
        package var node: NodeID
        package var number: UInt64
    }

    /// A task and the worker that is to do it.
    package struct Match: Hashable, Sendable {
        package var waiting: Waiting
        /// Which question of a worker it answers.
        package var question: UInt64
        package var reason: Reason
    }

    /// Why a worker was chosen.
    package enum Reason: String, Sendable {
        case onlyOneThatFits = "only one that fits"
        case hasRunThisBefore = "has run this before"
        case leastLoaded = "least loaded"
    }

    /// How much of a queue may be given out now.
    package struct Allowance: Sendable {
        /// How many tasks workers may have at the same time; nil where they are not counted.
        package var concurrency: Int?
        /// How many may begin now.
        package var starts = Int.max

        package init(concurrency: Int? = nil, starts: Int = .max) {
            (self.concurrency, self.starts) = (concurrency, starts)
        }
    }

    private struct Queue {
        var lines: [TaskKind: FairQueue<Waiting>] = [:]
        /// By their places: who asked first stands first.
        var questions = OrderedMap<UInt64, TaskWorker>()
        /// When tenants had their last turn.
        var turns: [String: UInt64] = [:]
        /// How many tasks workers have, where that is counted.
        var given = 0
        /// The part of those that are executions of workflows.
        var executions = 0
        var waiting = 0
    }

    private struct Habit: Hashable {
        var queue: String
        var kind: TaskKind
    }

    private struct Place {
        var queue: String
        var kind: TaskKind
        var tenant: String
        var order: FairPlace
        /// A worker has it, and it counts for the queue's limit.
        var isGiven = false
    }

    private var queues: [String: Queue] = [:]
    private var places: [Name: Place] = [:]
    /// How many tasks of each node wait here, and how many workers have: asked for with each offer.
    private var counts: [NodeID: Counts] = [:]
    private var lastPlace: UInt64 = 0
    /// Which worker had a kind of task last. All is forgotten where there is too much of it, and so are turns.
    private var lastWorkers: [Habit: String] = [:]
    private static let lastWorkersMax = 4_096
    private static let turnsMax = 10_000
    /// Of the inputs that a worker gets at a time: nodes answer each other with 16 MiB at most.
    private static let bytesMax = 4 << 20

    package init() {}

    /// How many tasks of a node are known here.
    package struct Counts: Codable, Hashable, Sendable {
        package var waiting = 0
        package var given = 0

        package init(waiting: Int = 0, given: Int = 0) { (self.waiting, self.given) = (waiting, given) }
    }

    package func count(of node: NodeID) -> Counts { counts[node] ?? Counts() }

    /// How many wait in each queue.
    package var lengths: [String: Int] { queues.mapValues(\.waiting).filter { $0.value > 0 } }

    // MARK: Tasks

    /// Takes a task, unless it is here.
    package mutating func add(_ offer: TaskOffer, of node: NodeID) {
        let name = Name(node: node, number: offer.number)
        guard places[name] == nil else { return }
        lastPlace += 1
        let place = Place(
            queue: offer.queue, kind: TaskKind(task: offer.task, needs: offer.needs), tenant: offer.tenant,
            order: FairPlace(priority: offer.priority, number: lastPlace), isGiven: offer.isGiven == true)
        insert(place, name)
        guard !place.isGiven else { return }
        let last = queues[place.queue]?.turns[place.tenant] ?? 0
        queues[place.queue]?.lines[place.kind, default: FairQueue(.tenantFirst)].insert(
            Waiting(offer: offer, node: node), at: place.order, of: place.tenant, last: last)
    }

    private mutating func insert(_ place: Place, _ name: Name) {
        places[name] = place
        queues[place.queue, default: Queue()].given += place.isGiven ? 1 : 0
        queues[place.queue, default: Queue()].waiting += place.isGiven ? 0 : 1
        if place.isGiven, Self.isExecution(place.kind) { queues[place.queue]?.executions += 1 }
        counts[name.node, default: Counts()].given += place.isGiven ? 1 : 0
        counts[name.node, default: Counts()].waiting += place.isGiven ? 0 : 1
    }

    /// Forgets a task that nobody waits for any more, or that no worker has any more.
    /// - Returns: its queue, which may have room for another one now; nil where the task was not here.
    @discardableResult
    package mutating func remove(_ number: UInt64, of node: NodeID) -> String? {
        guard let place = places.removeValue(forKey: Name(node: node, number: number)) else { return nil }
        if place.isGiven {
            queues[place.queue]?.given -= 1
            if Self.isExecution(place.kind) { queues[place.queue]?.executions -= 1 }
            counts[node]?.given -= 1
        } else {
            queues[place.queue]?.waiting -= 1
            counts[node]?.waiting -= 1
            queues[place.queue]?.lines[place.kind]?.remove(place.order, of: place.tenant)
            if queues[place.queue]?.lines[place.kind]?.first == nil { queues[place.queue]?.lines[place.kind] = nil }
        }
        if counts[node] == Counts() { counts[node] = nil }
        shrink(place.queue)
        return place.queue
    }

    /// Forgets all tasks of a node: it has ended, or offers them anew.
    package mutating func removeAll(of node: NodeID) {
        for name in places.keys where name.node == node { remove(name.number, of: node) }
    }

    /// A worker gets a task that waits.
    package mutating func give(_ waiting: Waiting, within allowance: Allowance = Allowance()) {
        let name = waiting.name
        guard var place = places[name] else { return }
        lastPlace += 1
        if queues[place.queue]?.turns.count ?? 0 >= Self.turnsMax { queues[place.queue]?.turns = [:] }
        queues[place.queue]?.turns[place.tenant] = lastPlace
        for kind in (queues[place.queue]?.lines ?? [:]).keys {
            queues[place.queue]?.lines[kind]?.note(lastPlace, of: place.tenant)
        }
        remove(name.number, of: name.node)
        guard allowance.concurrency != nil else { return }
        place.isGiven = true
        insert(place, name)
    }

    // MARK: Workers

    /// Gives a worker what it can do, as much as it takes.
    package mutating func take(for worker: TaskWorker, within allowance: Allowance = Allowance()) -> [Waiting] {
        var (worker, taken, bytes) = (worker, [Waiting](), 0)
        while worker.slots > 0, taken.count < allowance.starts,
            let (kind, waiting) = firsts(in: worker.queue).first(where: {
                hasRoom(for: $0.waiting.offer, $0.kind, allowance) && worker.takes($0.waiting.offer, of: $0.kind)
            })
        {
            bytes += waiting.offer.bytes
            guard taken.isEmpty || bytes <= Self.bytesMax else { break }
            give(waiting, within: allowance)
            worker.take(waiting.offer.needs)
            note(worker, kind)
            taken.append(waiting)
        }
        return taken
    }

    /// An execution keeps its place while it waits for a task or an object, so those must not wait for that place.
    private func hasRoom(for offer: TaskOffer, _ kind: TaskKind, _ allowance: Allowance) -> Bool {
        guard let limit = allowance.concurrency, let queue = queues[offer.queue] else { return true }
        guard Self.isExecution(kind) else { return queue.given - queue.executions < limit }
        return queue.executions < limit || offer.priority >= LentBody.objectPriority
    }

    private static func isExecution(_ kind: TaskKind) -> Bool { kind.needs.labels[LentBody.semanticsLabel.name] != nil }

    /// The next task of each kind, in the order in which they are to go.
    private func firsts(in queue: String) -> [(kind: TaskKind, waiting: Waiting)] {
        let firsts = (queues[queue]?.lines ?? [:]).compactMap { kind, line in line.first.map { (kind, $0) } }
        return firsts.sorted { $0.1.turn < $1.1.turn }.map { ($0.0, $0.1.element) }
    }

    /// Finds a worker that waits for a task that does. It asks no more; the task waits until it is given.
    package mutating func match(in queue: String, within allowance: Allowance = Allowance()) -> Match? {
        guard allowance.starts > 0, hasBoth(queue) else { return nil }
        for (kind, waiting) in firsts(in: queue) where hasRoom(for: waiting.offer, kind, allowance) {
            if let match = match(waiting, kind) { return match }
        }
        return nil
    }

    /// Whether tasks wait in a queue and workers as well: for each other, unless a limit keeps them apart.
    package func hasBoth(_ queue: String) -> Bool {
        queues[queue].map { !$0.lines.isEmpty && $0.questions.first != nil } ?? false
    }

    /// Lets a worker wait for its next task.
    /// - Returns: the question's number.
    package mutating func ask(_ worker: TaskWorker) -> UInt64 {
        lastPlace += 1
        queues[worker.queue, default: Queue()].questions.insert(worker, for: lastPlace)
        return lastPlace
    }

    package mutating func withdraw(_ question: UInt64, from queue: String) {
        queues[queue]?.questions.remove(question)
        shrink(queue)
    }

    /// What a worker has asked in a queue.
    package func questions(of worker: String, in queue: String) -> [UInt64] {
        queues[queue]?.questions.elements.filter { $0.value.id == worker }.map(\.key) ?? []
    }

    /// The queues in which workers wait.
    var polledQueues: [String] { queues.filter { $0.value.questions.first != nil }.keys.sorted() }

    func questions(in queue: String) -> [UInt64] { queues[queue]?.questions.elements.map(\.key) ?? [] }

    /// Who waits for tasks.
    package var idleWorkers: [TaskWorker] { queues.values.flatMap { $0.questions.elements.map(\.value) } }

    /// The worker that has done this kind of task last has what it needs at hand; else the one that does least, of which
    /// the one that has waited longest.
    private mutating func match(_ waiting: Waiting, _ kind: TaskKind) -> Match? {
        let questions = queues[waiting.offer.queue]?.questions.elements ?? []
        let fitting = questions.filter { $0.value.slots > 0 && $0.value.takes(waiting.offer, of: kind) }
        guard let least = fitting.min(by: { ($0.value.running, $0.key) < ($1.value.running, $1.key) }) else {
            return nil
        }
        let last = lastWorkers[Habit(queue: waiting.offer.queue, kind: kind)]
        let known = fitting.first { $0.value.id == last && $0.value.running <= least.value.running }
        var (question, worker) = known ?? least
        if waiting.offer.isReferral == true {
            // Without builds, the same choice would bring an object to the same code each time.
            var hash = StableHash()
            hash.add("\(lastPlace)")
            (question, worker) = fitting[Int(hash.value % UInt64(fitting.count))]
        }
        withdraw(question, from: waiting.offer.queue)
        note(worker, kind)
        let reason: Reason =
            fitting.count == 1 ? .onlyOneThatFits : known != nil ? .hasRunThisBefore : .leastLoaded
        return Match(waiting: waiting, question: question, reason: reason)
    }

    private mutating func note(_ worker: TaskWorker, _ kind: TaskKind) {
        if lastWorkers.count >= Self.lastWorkersMax { lastWorkers = [:] }
        lastWorkers[Habit(queue: worker.queue, kind: kind)] = worker.id
    }

    /// A queue that nobody uses takes no room.
    private mutating func shrink(_ name: String) {
        guard let queue = queues[name], queue.lines.isEmpty, queue.questions.first == nil, queue.given == 0 else {
            return
        }
        queues[name] = nil
    }
}
