package import FlotillaFleet
package import FlotillaRaft

/// The known state of the fleet's queues.
package struct TaskQueues: Sendable {
    package var workers: [KeeperQueues.Known]
    /// How many tasks wait, by the queues' names.
    package var lengths: [String: Int]
    package var limits: [String: QueueLimits]
    /// The queues that these nodes keep are missing.
    package var unreachableNodes: [NodeID] = []
    private var runs: [WaitingRuns] = []
    private var tasks: [WaitingRuns] = []

    package init(workers: [KeeperQueues.Known], lengths: [String: Int], limits: [String: QueueLimits]) {
        (self.workers, self.lengths, self.limits) = (workers, lengths, limits)
    }

    /// Merges the answers of the queues' keepers.
    package init(_ replies: [ListQueues.Reply], limits: [String: QueueLimits]) {
        // A worker whose queue has moved is known to two keepers.
        let workers = Dictionary(grouping: replies.flatMap(\.workers), by: { [$0.worker.id, $0.worker.queue] })
            .compactMap { $0.value.min { $0.silence < $1.silence } }
        self.init(
            workers: workers.sorted { ($0.worker.queue, $0.worker.id) < ($1.worker.queue, $1.worker.id) },
            lengths: replies.reduce(into: [:]) { $0.merge($1.lengths, uniquingKeysWith: +) }, limits: limits)
        runs = replies.flatMap { $0.runs ?? [] }
        tasks = replies.flatMap { $0.tasks ?? [] }
    }

    /// The queues that have waiting tasks or workers, sorted by name.
    package var loads: [FleetFacts.Queue] {
        let served = Dictionary(grouping: workers, by: \.worker.queue)
        return Set(lengths.keys).union(served.keys).sorted().map { name in
            var queue = FleetFacts.Queue(name: name, waiting: lengths[name] ?? 0, workers: served[name]?.count ?? 0)
            for waiting in runs where waiting.offer.queue == name {
                let kind = TaskKind(task: waiting.offer.task, needs: TaskNeeds(labels: waiting.offer.needs.labels))
                if served[name]?.contains(where: { $0.isLive && $0.worker.fits(kind) }) != true {
                    queue.unserved[waiting.subject, default: 0] += waiting.count
                }
            }
            for waiting in tasks where waiting.offer.queue == name {
                let kind = TaskKind(task: waiting.offer.task, needs: waiting.offer.needs)
                // A busy worker's heartbeat may name no tasks.
                if served[name]?.contains(where: { $0.worker.tasks.isEmpty || $0.worker.fits(kind) }) == false {
                    queue.unservedTasks[waiting.subject, default: 0] += waiting.count
                }
            }
            return queue
        }
    }
}
