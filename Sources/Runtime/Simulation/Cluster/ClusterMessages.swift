public import Flotilla
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// What a client tells and asks running workflows that knows all nodes and does not die with one. Each may be sent more
// than once, to several nodes, and counts once.

extension SimulatedCluster {
    /// Sends a signal through any available node, and retries until a node accepts it.
    /// - Parameter sender: a sender ID and a sequence number, which starts at 1 for each run.
    /// - Throws: `WorkflowError` with `notFound`, `wrongState` or `messageOutOfOrder`.
    public func signal<Value>(
        _ id: String, _ signal: WorkflowSignal<Value>, _ value: Value, from sender: (name: String, number: UInt64)
    ) async throws {
        try await ask { node in try await node.signal(id, signal, value, from: sender) }
        note("run '\(id)': signal '\(signal.name)' \(sender.number) of \(sender.name)", node: nil)
    }

    /// Sends a signal without naming a sender. It is received once, although it may be sent to several nodes.
    /// - Throws: `WorkflowError` with `notFound` or `wrongState`.
    public func signal<Value>(_ id: String, _ signal: WorkflowSignal<Value>, _ value: Value) async throws {
        unnamedSignalCount += 1
        let sender = "\(RunMessages.Sender.singlePrefix)simulation-\(unnamedSignalCount)"
        try await self.signal(id, signal, value, from: (sender, 1))
    }

    /// Sends an update through any available node, and retries until the workflow function answers.
    /// - Throws: `WorkflowError` with `rejected`, `notFound`, `wrongState` or `conflict`.
    public func update<Input, Output>(
        _ id: String, _ update: WorkflowUpdate<Input, Output>, _ input: Input, updateID: String
    ) async throws -> Output {
        while true {
            do {
                let output = try await ask { node in
                    try await node.update(id, update, input, updateID: updateID, timeout: Self.patience)
                }
                note("run '\(id)': update '\(updateID)' is answered", node: nil)
                return output
            } catch let error as WorkflowError where error.code == .timedOut {
                continue
            }
        }
    }

    /// Queries a run through any node that can answer.
    /// - Throws: `WorkflowError` with `notFound`, `unknownQuery` or `rejected`.
    public func query<Input, Output>(
        _ id: String, _ query: WorkflowQuery<Input, Output>, _ input: Input
    ) async throws -> Output {
        try await ask { node in try await node.query(id, query, input) }
    }

    /// Completes an awakeable through any available node, and retries until a node accepts the request.
    /// - Throws: `WorkflowError` with `notFound` or `alreadyCompleted`.
    public func resolve<Value: Encodable & Sendable>(_ token: String, _ value: Value) async throws {
        try await ask { node in try await node.resolve(token, value) }
        note("an awakeable is completed", node: nil)
    }
}
