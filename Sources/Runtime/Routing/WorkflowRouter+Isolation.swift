import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

// A node that was removed or is cut off has to send its callers away. To a worker, an empty poll is an empty queue.

extension WorkflowRouter {
    private static let isolationInterval: Duration = .milliseconds(500)
    private static let silenceMax: Duration = .seconds(2)

    /// See `NodeCore.isLeftBehind`.
    package var isLeftBehind: Bool { directory.isLeftBehind.withLock { $0 } }

    /// - Throws: `WorkflowError` with `stopped`, which makes a client use another node.
    package func checkIsolation() throws {
        try directory.checkMembership()
        guard !isLeftBehind else { throw WorkflowError(.stopped, "the disk of \(core.node) is full; use another node") }
        guard directory.isCutOff.withLock({ $0 }) else { return }
        throw WorkflowError(.stopped, "\(core.node) cannot reach a majority of its fleet; use another node")
    }

    /// Serves a request that may wait, and fails it as soon as `checkIsolation` does.
    package func unlessIsolated<Value: Sendable>(_ request: @escaping @Sendable () async throws -> Value) async throws
        -> Value
    {
        try checkIsolation()
        return try await withThrowingTaskGroup(of: Value.self) { [self] group in
            defer { group.cancelAll() }
            group.addTask { try await request() }
            group.addTask {
                while true {
                    try await self.core.loop.sleep(for: Self.isolationInterval)
                    try self.checkIsolation()
                }
            }
            guard let value = try await group.next() else { throw CancellationError() }
            return value
        }
    }

    /// Until the task is cancelled.
    package func watchIsolation() async {
        var count = 0
        while (try? await core.loop.sleep(for: Self.isolationInterval)) != nil {
            count = await seemsCutOff() ? count + 1 : 0
            // A node that has just started has heard of nobody.
            directory.isCutOff.withLock { [count] in $0 = count > 1 }
            let isLeftBehind = await core.isLeftBehind()
            directory.isLeftBehind.withLock { $0 = isLeftBehind }
        }
    }

    /// Either sign alone is harmless: dead nodes stay listed, and an election has no leader.
    private func seemsCutOff() async -> Bool {
        let (nodes, core) = (directory.read { Array($0.nodes.keys) }, core)
        let heard = await core.onLoop {
            nodes.filter { $0 == core.node || core.silence(of: $0).map { $0 < Self.silenceMax } == true }
        }
        guard nodes.count > 1, 2 * heard.count <= nodes.count else { return false }
        for group in core.hosted.all {
            if let leader = try? await group.membership().leader, heard.contains(leader) { return false }
        }
        return true
    }
}
