import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

// The executor of a node that was wiped, or that an operator drains.

extension WorkflowEngine {
    func isRegistered(in group: WorkflowState) -> Bool {
        guard let executor = group.executors[node], executor.isAlive, executor.boot == boot else { return false }
        return state.withLock { $0.registration.hasCaughtUp }
    }

    /// Ends the executor that this node ID had with another replica. Call it after a barrier, before registering.
    func succeedFormerExecutor() async throws {
        guard state.withLock({ !$0.registration.hasCaughtUp }) else { return }
        if let former = try await environment.withMachine({ [node] in $0.state.executors[node] }), former.boot >= boot {
            if former.isAlive {
                _ = try await environment.proposeUntilAnswered(
                    .loseExecutor(node: node, registration: former.registration), ownerEpoch: 0)
            }
            for count in 1... {
                guard former.boot > boot, environment.context.featureLevel.agreed < FeatureLevel.release4 else { break }
                // A new node takes a moment to learn the fleet's level.
                if count == 50 {
                    environment.logger.log(
                        .error, "\(node) was wiped, and runs no workflows until all nodes are upgraded")
                }
                try await environment.loop.sleep(for: .milliseconds(100))
            }
        }
        state.withLock { $0.registration.hasCaughtUp = true }
    }

    /// Takes a step towards what `EngineContext.isDrained` asks for. A drained executor stays alive without capabilities,
    /// and keeps only the runs whose steps are in their grace period.
    /// - Returns: whether nothing is left to do.
    package func followDrain() async -> Bool {
        guard !hasEnded else { return true }
        return (try? await environment.withMachine { [self] in followDrain(in: $0.state) }) ?? true
    }

    private func followDrain(in group: WorkflowState) -> Bool {
        let (listeners, registration) = state.withLock { ($0.listeners, $0.registration) }
        guard isRegistered(in: group), let executor = group.executors[node], !registration.isUnderWay,
            !registration.isResigning
        else { return false }
        guard environment.context.isDrained.withLock({ $0 }) else {
            guard executor.capabilities.isEmpty else { return true }
            // A registration reassigns all of the node's runs, which would cut off their steps.
            if group.runs(ownedBy: node).count == 0 || listeners.isEmpty {
                state.withLock { $0.registration.want() }
                ring()
            }
            return false
        }
        let owned = group.runs(ownedBy: node)
        let busy = listeners.map(\.execution.recorded.sequence).filter { owned[$0] != nil }
        guard !executor.capabilities.isEmpty || owned.count > busy.count else { return busy.isEmpty }
        state.withLock { $0.registration.isResigning = true }
        // An empty list would declare the node lost. No run has the highest number.
        let operation = WorkflowOperation.loseExecutor(
            node: node, registration: executor.registration, draining: busy + [.max])
        environment.submit(operation, ownerEpoch: 0) { [self] _ in
            state.withLock { $0.registration.isResigning = false }
        }
        return false
    }
}
