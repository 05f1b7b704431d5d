public import Flotilla
import FlotillaIO
import FlotillaNode
import FlotillaRaft
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// Workflows as a client sees them that knows all nodes and does not die with one.
//
// Together with `addNode`, `eventLog` and `verifyDeterminism` these are the verbs of a cluster simulation:
// add_coordinator is `addNode(workflows: [])`, add_workers(3) is three times `addNode(workflows:)`, submit_workflow is
// `submit`, run_until_complete is `runUntilComplete`, get_event_log is `eventLog`, verify_determinism is
// `verifyDeterminism`.

extension SimulatedCluster {
    /// How long the client waits for one node before it asks another.
    static let patience: Duration = .seconds(5)

    /// Starts a workflow through any available node, and retries until a node accepts it.
    ///
    /// The returned handle gets the result from any node. Unlike the handle from `Node.start`, it survives node
    /// crashes.
    /// - Throws: `WorkflowError` if the cluster rejects the start.
    @discardableResult
    public func submit<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input
    ) async throws -> WorkflowRun<Output> {
        let started = try await ask { node in try await node.start(workflow, id: id, input: input).started }
        note("run '\(id)' of \(workflow.type) is started", node: nil)
        return WorkflowRun(started) { timeout in try await self.result(of: id, as: Output.self, timeout: timeout) }
    }

    /// Starts a workflow that takes no input, through any available node.
    @discardableResult
    public func submit<Output>(_ workflow: Workflow<NoInput, Output>, id: String) async throws -> WorkflowRun<Output> {
        try await submit(workflow, id: id, input: NoInput())
    }

    /// Cancels, terminates, pauses, resumes or retries a run through any available node.
    ///
    /// The request is resent until a node accepts it.
    /// - Throws: `WorkflowError` with `notFound` or `wrongState`.
    @discardableResult
    public func control(_ id: String, _ action: WorkflowAction, reason: String = "") async throws -> WorkflowInfo {
        let info = try await ask { node in try await node.control(id, action, reason: reason) }
        note("run '\(id)': \(action)", node: nil)
        return info
    }

    /// Waits on any available node for a run to finish, and returns its output.
    /// - Parameter timeout: the maximum time to wait. Nil waits until the simulation reaches its limits.
    /// - Throws: `WorkflowError` with `failed`, `cancelled`, `terminated`, `notFound`, `timedOut` or
    ///   `undecodableResult`.
    public func result<Output: Decodable & Sendable>(
        of id: String, as type: Output.Type, timeout: Duration? = nil
    ) async throws -> Output {
        let deadline = timeout.map { world.now.advanced(by: $0) }
        while true {
            do {
                let result = try await ask { node in
                    try await node.result(of: id, as: type, timeout: Self.patience)
                }
                note("run '\(id)' has completed", node: nil)
                return result
            } catch let error as WorkflowError where error.code == .timedOut {
                if let deadline, world.now >= deadline { throw error }
            }
        }
    }

    /// Waits until all runs have finished.
    /// - Throws: `SimulationError` (`conditionNotMet`) after `limit`.
    public func runUntilComplete(within limit: Duration = .seconds(600)) async throws {
        try await wait(until: "all runs have ended", within: limit) {
            try await ask { node in
                for status in WorkflowStatus.allCases where !status.isFinished {
                    let page = try await node.list(WorkflowFilter(status: status), limit: 1)
                    guard page.runs.isEmpty, !page.isPartial else { return false }
                }
                return true
            }
        }
        note("all runs have ended", node: nil)
    }

    /// Returns the number of the node that owns a run, or nil if the run's status is not `running`.
    /// - Throws: `WorkflowError` with `notFound`.
    public func owner(of id: String) async throws -> Int? {
        let info = try await ask { node in try await node.describe(id).info }
        return info.status == .running ? info.owner.map { Int($0.rawValue) } : nil
    }

    /// Waits until all running nodes have applied the same entries, and compares their state hashes.
    /// - Throws: `SimulationError` with `conditionNotMet` after `limit`, or with `diverged` if two states differ at the
    ///   same index.
    public func untilConverged(within limit: Duration = .seconds(60)) async throws {
        try await wait(until: "equal indexes on all running nodes", within: limit) {
            var hashes: [UInt64: [UInt64: (node: Int, hash: String?)]] = [:]
            for number in runningNodes {
                guard let status = try? await node(number).status(withHashes: true) else { return false }
                for group in status.groups {
                    let known = hashes[group.group]?[group.appliedIndex]
                    guard let known else {
                        hashes[group.group, default: [:]][group.appliedIndex] = (number, group.stateHash)
                        continue
                    }
                    guard known.hash == group.stateHash else {
                        throw world.error(
                            .diverged,
                            "node \(known.node) and node \(number) have different states of group \(group.group) at "
                                + "index \(group.appliedIndex)")
                    }
                }
            }
            return hashes.values.allSatisfy { $0.count == 1 }
        }
    }

    /// Asks running nodes, picked by the seed, until one answers.
    package func ask<Answer: Sendable>(
        _ question: @escaping @Sendable (Node) async throws -> Answer
    ) async throws -> Answer {
        while true {
            if let number = pickRunningNode(), let node = try? node(number) {
                do {
                    return try await question(node)
                } catch let error as WorkflowError where Self.isTemporary(error) {
                    // The next one may know better.
                } catch is NodeError {
                    // It stops, or has not started yet.
                }
            }
            try await world.sleep(for: .milliseconds(50))
        }
    }

    private func pickRunningNode() -> Int? {
        let running = runningNodes
        return running.isEmpty ? nil : running[Int(world.random(below: UInt64(running.count)))]
    }

    private static func isTemporary(_ error: WorkflowError) -> Bool {
        switch error.code {
        case .stopped, .unavailable, .overloaded, .diskFull, .mailboxFull: true
        case .duplicateStep, .resultTooLarge, .invalidName, .unencodable, .undecodableInput, .undecodableResult,
            .contextEnded, .inputTooLarge, .invalidInput, .conflict, .unknownWorkflow, .notFound, .wrongState,
            .cancelled, .terminated, .stepFailed, .stepTimedOut, .outcomeUnknown, .invalidPage, .failed, .timedOut,
            .duplicateWorkflow,
            .unexpectedAnswer, .rejected, .unknownQuery, .invalidAttribute, .outboxFull, .compensationFailed,
            .messageOutOfOrder, .alreadyCompleted, .unknownPayloadKey, .damagedPayload, .payloadUnavailable,
            .tooManyWorkflows, .unknownMethod:
            false
        }
    }
}
