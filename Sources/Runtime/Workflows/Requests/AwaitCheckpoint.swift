import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

/// Reads the last value of a checkpoint, and waits for the first one. The page is empty if the timeout expires.
package struct AwaitCheckpoint: RunRequest {
    package typealias Reply = CheckpointPage
    package static let name = "awaitCheckpoint"
    /// Each earlier execution may cost a read from disk.
    private static let executionsMax = 100

    private let id: String
    private let key: String
    private let timeout: Duration

    package init(id: String, key: String, timeout: Duration) { (self.id, self.key, self.timeout) = (id, key, timeout) }

    package var subject: String? { id }
    package var patience: Duration { timeout + .seconds(10) }

    package func perform(on engine: WorkflowEngine) async throws -> CheckpointPage {
        let (environment, runKey) = (engine.environment, RunKey(defaultNamespace, id))
        let deadline = environment.loop.now.advanced(by: timeout)
        try await engine.namingErrors { try await environment.client.barrier() }
        var searched: UInt64 = 0
        while true {
            let bell = environment.bells.bell(for: runKey)
            defer { environment.bells.giveBack(bell, for: runKey) }
            guard let current = try await look(at: id, engine) else { throw engine.notFound(id) }
            if let page = current.page { return page }
            let former = stride(from: current.execution - 1, to: searched, by: -1).prefix(Self.executionsMax)
            for number in former {
                if let page = try await look(at: ExecutionID.text(id, execution: number), engine)?.page { return page }
            }
            searched = current.execution - 1
            guard !current.status.isFinished else {
                throw WorkflowError(
                    .wrongState, "workflow '\(id)' is \(current.status), and has no checkpoint '\(key)'")
            }
            guard environment.loop.now < deadline else { return CheckpointPage(checkpoints: []) }
            let cancelTimer = environment.loop.promise(bell, fulfilledAt: deadline, with: ()).cancel
            defer { cancelTimer() }
            try await bell.wait()
            guard !environment.bells.isClosed else {
                throw WorkflowError(.stopped, "\(engine.node) is shutting down; use another node")
            }
        }
    }

    private func look(
        at id: String, _ engine: WorkflowEngine
    ) async throws -> (execution: UInt64, status: WorkflowStatus, page: CheckpointPage?)? {
        let (runKey, name) = (RunKey(defaultNamespace, id), ByteText(key))
        let found = try await engine.namingErrors { try await engine.environment.withMachine { $0.state.runs[runKey] } }
        guard let run = found else { return nil }
        guard run.checkpoints[name] != nil, let latest = try await engine.withContent(run, runKey).checkpoints[name]
        else {
            return (run.execution, run.status, nil)
        }
        let checkpoint = CheckpointPage.Checkpoint(
            number: latest.count - 1, value: try engine.environment.codec.decode(latest.value),
            recordedAt: latest.recordedAt)
        return (run.execution, run.status, CheckpointPage(checkpoints: [checkpoint]))
    }
}
