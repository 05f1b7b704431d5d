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

    package init(workers: [KeeperQueues.Known], lengths: [String: Int], limits: [String: QueueLimits]) {
        (self.workers, self.lengths, self.limits) = (workers, lengths, limits)
    }

    /// Merges the answers of the queues' keepers.
    package init(_ replies: [ListQueues.Reply], limits: [String: QueueLimits]) {
        // A worker whose queue has moved is known to two keepers.
        let workers = Dictionary(grouping: replies.flatMap(\.workers), by: \.worker.id)
            .compactMap { $0.value.min { $0.silence < $1.silence } }
        self.init(
            workers: workers.sorted { ($0.worker.queue, $0.worker.id) < ($1.worker.queue, $1.worker.id) },
            lengths: replies.reduce(into: [:]) { $0.merge($1.lengths, uniquingKeysWith: +) }, limits: limits)
    }

    /// The queues that have waiting tasks or workers, sorted by name.
    package var loads: [FleetFacts.Queue] {
        let served = Dictionary(grouping: workers, by: \.worker.queue)
        return Set(lengths.keys).union(served.keys).sorted().map {
            FleetFacts.Queue(name: $0, waiting: lengths[$0] ?? 0, workers: served[$0]?.count ?? 0)
        }
    }
}
