import FlotillaIO
package import FlotillaRaft

extension RaftGroup {
    var isPaused: Bool { pauseCount > 0 && core.status.role == .leader }
}

/// Briefly keeps the groups that a node leads from appending commands, so that several nodes can capture the states of
/// one instant.
///
/// The pause only makes that likely. The proof is `confirm`: if no group has committed anything between its capture and
/// a read that began after the last capture, then all captured states were current at the same time.
package final class GroupPause: Sendable {
    /// The state of a group after an entry.
    package struct Capture: Sendable {
        package let group: RaftGroup
        package let index: LogIndex
        package let view: any SnapshotView
    }

    private let core: NodeCore
    private let deadline: MonotonicTime
    private let paused: Lock<[RaftGroup]>

    /// Pauses the groups that the node leads, until `end` or for `limit` at most.
    package init(of core: NodeCore, limit: Duration) async {
        let groups = await core.onLoop {
            core.hosted.all.filter { group in
                group.assumeOnLoop { group in
                    guard group.core.status.role == .leader, group.stopReason == nil, group.withdrawal == nil,
                        group.pauseCount < .max
                    else { return false }
                    group.pauseCount += 1
                    return true
                }
            }
        }
        (self.core, deadline, paused) = (core, core.loop.now.advanced(by: limit), Lock(groups))
        core.loop.execute { [self] in _ = core.loop.schedule(at: deadline) { self.end() } }
    }

    /// Waits until the paused groups have applied their whole logs, and captures their states.
    /// - Returns: nil if the pause ended before.
    package func capture() async throws -> [Capture]? {
        while core.loop.now < deadline {
            let groups = paused.withLock { $0 }
            let captures = await core.onLoop { () -> [Capture]? in
                guard groups.allSatisfy({ $0.assumeOnLoop { $0.core.appliedIndex == $0.core.lastIndex } }) else {
                    return nil
                }
                return groups.map { group in
                    group.assumeOnLoop {
                        Capture(group: group, index: $0.core.appliedIndex, view: $0.stateMachine.snapshotView())
                    }
                }
            }
            if mutated(.backsUpWithoutPause), captures != nil { end() }
            if let captures { return captures }
            try await core.loop.sleep(for: .milliseconds(1))
        }
        return nil
    }

    /// Returns whether the groups have committed nothing since they were captured, by a linearizable read of each.
    package func confirm(_ captures: [Capture]) async -> Bool {
        if mutated(.backsUpWithoutPause) { return true }
        return await withTaskGroup(of: Bool.self) { tasks in
            for capture in captures {
                tasks.addTask { [group = capture.group, index = capture.index] in
                    let applied = try? await group.readState { _ in group.assumeOnLoop { $0.core.appliedIndex } }
                    return applied == index
                }
            }
            tasks.addTask { [self] in
                try? await core.loop.sleep(until: deadline)
                return false
            }
            defer { tasks.cancelAll() }
            for _ in captures where await tasks.next() != true { return false }
            return true
        }
    }

    /// Lets the groups continue. Idempotent; any thread.
    package func end() {
        let groups = paused.withLock { exchange(&$0, with: []) }
        guard !groups.isEmpty else { return }
        core.loop.execute {
            for group in groups {
                group.assumeOnLoop { group in
                    group.pauseCount -= 1
                    group.proposeGathered()
                    group.wake()
                }
            }
        }
    }
}
