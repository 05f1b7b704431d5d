import FlotillaFeatures
import FlotillaIO
import FlotillaNode
import FlotillaServices
import FlotillaValues
import FlotillaWorkflows

/// Runs a node as this process's only job: handles its signals, and reports its state to systemd.
final class NodeProcess: Sendable {
    /// How long systemd's start waits for a node that has opened its data and ports but is not ready.
    ///
    /// A healthy node is ready well within this time, so a restart returns when the node serves again. A node without a
    /// majority never is, and must not block the boot or a package upgrade.
    static let readinessPatience: Duration = .seconds(10)

    private let systemd = SystemdNotifier()
    private let current = Lock<Node?>(nil)
    private let hasStarted = Lock(false)

    /// Returns after SIGTERM or SIGINT.
    /// - Parameter onReady: called each time the node has become ready.
    func run(
        _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow], services: [FleetService],
        onReady: @escaping @Sendable (Node) async -> Void
    ) async throws {
        let (hangUps, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let hangUp: @Sendable () -> Void = { continuation.yield() }
        do {
            // A terminal that is closed sends SIGHUP too, and then the node ends.
            try await TerminationSignals.cancelling(onHangUp: Terminal.isInteractive(.error) ? nil : hangUp) {
                try await withThrowingTaskGroup { group in
                    group.addTask {
                        for await _ in hangUps { self.reload() }
                        if self.hasStarted.withLock({ $0 }) { self.systemd.noteStop() }
                    }
                    defer { group.cancelAll() }
                    while true {
                        do {
                            let node = Node(configuration, workflows: workflows, services: services)
                            return try await self.run(node, onReady)
                        } catch let error as NodeError where error.needsRestart {}
                    }
                }
            }
        } catch is CancellationError {
            // What a signal asked for: an orderly stop is a success.
        }
    }

    private func run(_ node: Node, _ onReady: @escaping @Sendable (Node) async -> Void) async throws {
        current.withLock { $0 = node }
        try await withThrowingTaskGroup { group in
            group.addTask {
                // What keeps the node from starting is thrown by its own task.
                guard (try? await node.addresses()) != nil else { return }
                let isReady = await Self.announce(within: Self.readinessPatience, node.untilReady) { status in
                    self.hasStarted.withLock { $0 = true }
                    self.systemd.noteReady(status: status)
                }
                if isReady { await onReady(node) }
            }
            try await node.run()
            group.cancelAll()
        }
    }

    /// Calls `note` with an empty status once `untilReady` returns, and before that with the reason if it takes too long.
    /// - Returns: false if `untilReady` throws.
    static func announce(
        within patience: Duration, _ untilReady: @Sendable () async throws -> Void,
        note: @escaping @Sendable (_ status: String) -> Void
    ) async -> Bool {
        let isReady = await withTaskGroup { group in
            group.addTask {
                guard (try? await Task.sleep(for: patience)) != nil else { return }
                note("not ready: waiting for a majority of the fleet, or catching up")
            }
            defer { group.cancelAll() }
            return (try? await untilReady()) != nil
        }
        if isReady { note("") }
        return isReady
    }

    private func reload() {
        // The end of a reload is READY=1, which would also end systemd's wait for the start.
        let notifies = hasStarted.withLock { $0 }
        if notifies { systemd.noteReload() }
        current.withLock { $0 }?.renewCertificates()
        if notifies { systemd.noteReady() }
    }
}
