import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Node {
    /// Sets the time of all groups back to the nodes' wall clocks, after those were wrong and have been corrected.
    ///
    /// Sleeps and signal timeouts that began while the time was ahead start over.
    /// - Throws: `NodeError` with `refused` if a node has an older version; `WorkflowError` with `unavailable` if a
    ///   cluster does not answer. It is safe to call again.
    public func resetTime() async throws {
        let services = try await running()
        try await services.requireOperationsLevel(for: "resetting the time")
        try await services.managementGroup.resetTime()
        for (_, cluster) in services.directory.state.clusters.sorted() {
            if case .sealed = cluster.phase { continue }
            try await services.resetTime(of: cluster)
        }
        logger.warning("the fleet's time was reset to the wall clock")
    }
}

private struct ResetTime: RemoteRequest {
    typealias Reply = Bool
    static let name = "resetTime"
    var group: GroupID
}

extension NodeServices {
    fileprivate func resetTime(of cluster: ExecutionCluster) async throws {
        var isReset = false
        for node in cluster.members.keys.sorted() where !isReset {
            isReset = (try? await ask(ResetTime(group: cluster.group), of: node)) ?? false
        }
        guard isReset else {
            throw WorkflowError(.unavailable, "the time of \(cluster.id) was not reset, because no majority answered")
        }
        var result = OperationResult(hasMore: true)
        while result.hasMore {
            result = try await groupAccess.apply([.replayRunsAhead(after: result.sequence)], to: cluster.group)[0]
        }
    }

    /// In seconds, to the millisecond; see `MachineStatus`.
    func clockReadings() async -> (skew: Double, ahead: Double) {
        await core.onLoop { [core] in
            let latest = core.hosted.all.map(\.appliedTime).max() ?? 0
            let ahead = max(0, latest &- core.loop.wallNow.nanoseconds)
            return (Double(core.clockSkew / 1_000_000) / 1_000, Double(ahead / 1_000_000) / 1_000)
        }
    }

    var resetTimeAnswer: NodeAnswer {
        NodeAnswer(to: ResetTime.self) { [core] request in try await core.hosted[request.group]?.resetTime() != nil }
    }
}
