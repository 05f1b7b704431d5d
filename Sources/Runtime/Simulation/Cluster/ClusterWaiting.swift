import Flotilla
import FlotillaIO

// What lets virtual time pass.

extension SimulatedCluster {
    /// Advances virtual time by `duration`, and runs everything that happens in that time.
    public func advance(by duration: Duration) async {
        // Thrown only when the simulation is ending, which the caller's next step will find out.
        try? await world.sleep(for: duration)
    }

    /// Moves the wall clocks of all nodes forward by `duration`, which takes only a few seconds of virtual time.
    ///
    /// Durable sleeps, timeouts, schedules and retention become due. Nothing else happens in the skipped time: there
    /// are no heartbeats, and timers inside steps do not advance. A wait that has not started yet counts from the new
    /// time. To simulate every second instead, use `advance`.
    public func skip(_ duration: Duration) async {
        for number in nodes { jumpWallClock(of: number, by: duration) }
        world.skipped += duration
        // Who waits for a moment looks at the wall clock this often.
        await advance(by: Self.wallClockCheckInterval * 2)
    }

    /// Advances virtual time until `condition` is true, checking it every 50 ms.
    /// - Parameter what: a description of the condition, for the error message.
    /// - Throws: `SimulationError` (`conditionNotMet`) after `limit`, with the status of each node; any error of the
    ///   condition.
    public func wait(
        until what: String, within limit: Duration = .seconds(60), _ condition: () async throws -> Bool
    ) async throws {
        let deadline = world.now.advanced(by: limit)
        while try await !condition() {
            guard world.now < deadline else {
                throw world.error(.conditionNotMet, "not within \(limit): \(what)\n\(await description())")
            }
            try await world.sleep(for: .milliseconds(50))
        }
    }

    /// Waits until all nodes are running and ready, and the membership of every group is stable.
    ///
    /// Each group then has the largest odd number of voters that it can have, and no membership change is in progress.
    /// The policy limits the management group's voters. Other groups have at most five.
    public func untilFormed(within limit: Duration = .seconds(60)) async throws {
        let count = nodes.count
        try await wait(until: "a fleet of \(count) nodes with as many voters as its groups can have", within: limit) {
            for number in nodes {
                guard let node = try? node(number), let status = try? await node.status(), status.ready,
                    try await node.isFormed(of: count)
                else { return false }
            }
            return true
        }
    }

    /// What each node says of itself, for the message of a failure.
    private func description() async -> String {
        var lines: [String] = []
        for number in nodes {
            do {
                let status = try await node(number).status()
                let groups = status.groups.map { group in
                    "\(group.kind) replica \(group.replica) \(group.role) term \(group.term) leader "
                        + "\(group.leader.map(String.init) ?? "unknown") applied \(group.appliedIndex) of "
                        + "\(group.commitIndex) of \(group.lastIndex), voters \(group.voters), outgoing \(group.outgoingVoters), "
                        + "learners \(group.learners), quiet \(group.quiet)"
                }
                lines.append("node \(number), ready \(status.ready): \(groups) \(status.warnings)")
            } catch let error as SimulationError {
                lines.append(error.message)
            } catch {
                lines.append("node \(number): \(error)")
            }
        }
        return lines.joined(separator: "\n")
    }
}
