package import FlotillaValues

/// The state that one node has gathered from all nodes that answer. Gathering it needs no quorum.
package struct FleetFacts: Sendable {
    /// A task queue that has waiting tasks or workers.
    package struct Queue: Hashable, Sendable {
        package var name: String
        package var waiting: Int
        package var workers: Int
        /// The numbers of waiting runs that none of the workers can execute, by what they need.
        package var unserved: [String: Int] = [:]
        /// The same for tasks, if the queue has other workers.
        package var unservedTasks: [String: Int] = [:]

        package init(name: String, waiting: Int, workers: Int) {
            (self.name, self.waiting, self.workers) = (name, waiting, workers)
        }
    }

    /// Every node of the fleet was asked.
    package var view: FleetView
    /// Sorted by node.
    package var machines: [MachineStatus]
    /// Sorted by name.
    package var queues: [Queue]
    /// Why services have fewer ready instances than wanted, by name.
    package var serviceProblems: [String: String]
    /// Set if the observing node is no member, so that the others do not answer it.
    package var exclusion: (node: String, reason: String)?
    /// The nodes that reject writes for lack of space.
    package var fullNodes: Set<UInt64> = []

    package init(
        view: FleetView, machines: [MachineStatus] = [], queues: [Queue] = [], serviceProblems: [String: String] = [:]
    ) {
        (self.view, self.machines, self.queues, self.serviceProblems) = (view, machines, queues, serviceProblems)
    }

    var holdings: [GroupHoldings] { view.inspections.values.compactMap { view.best(of: $0)?.holdings } }

    /// Sorted by name. The parts of a moving queue are added up.
    package var workflowQueues: [QueueHealth] {
        Dictionary(holdings.flatMap { $0.queues ?? [] }.map { ($0.name, $0) }) { one, other in
            var sum = QueueHealth(
                name: one.name, running: one.running + other.running, queued: one.queued + other.queued,
                oldestSeconds: max(one.oldestSeconds, other.oldestSeconds))
            sum.blockage = one.blockage ?? other.blockage
            return sum
        }.values.sorted { $0.name < $1.name }
    }
}
