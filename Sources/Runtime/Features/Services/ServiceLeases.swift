import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

/// What the management leader has promised to nodes with single instances, while it leads.
///
/// A leader counts from when it began to lead, because it does not know what the one before it promised; and that one could
/// promise nothing later, since each answer comes after a barrier of the group.
final class ServiceLeases: Sendable {
    private struct Reign {
        let term: UInt64
        let since: MonotonicTime
        /// When each node was answered last.
        var renewals: [NodeID: MonotonicTime] = [:]
        /// Instances that are not renewed any more: others take their place.
        var givenUp: Set<UInt64> = []
    }

    private let reign = Lock<Reign?>(nil)

    func begin(term: UInt64, now: MonotonicTime) {
        reign.withLock { if ($0?.term ?? 0) < term { $0 = Reign(term: term, since: now) } }
    }

    func end() { reign.withLock { $0 = nil } }

    // MARK: Answering

    func renew(_ node: NodeID, _ core: NodeCore) async throws -> RenewServices.Reply {
        let group = try await core.hosted.group(ManagementState.group)
        let term = try await leadingTerm(group)
        try await group.barrier()
        // One that led before and after the barrier in one term has led all the time.
        guard try await leadingTerm(group) == term else { throw notLeading }
        let held = try await group.withState { [self] machine -> [UInt64]? in
            guard let services = (machine as? ManagementStateMachine)?.state.services else { return nil }
            // Until the group knows of this term, what a former leader has planned may still be carried out.
            guard services.leaderTerm == term else { return nil }
            return answer(node, services.instances(on: node), term: term, now: core.loop.now)
        }
        guard let held else { throw notLeading }
        return RenewServices.Reply(instances: held)
    }

    /// On the loop, in one step with what the state says: there instances are given up as well.
    private func answer(_ node: NodeID, _ instances: [ServiceInstance], term: UInt64, now: MonotonicTime) -> [UInt64]? {
        reign.withLock { reign in
            guard var known = reign, known.term == term else { return nil }
            known.renewals[node] = now
            reign = known
            return instances.filter { $0.lease != nil && $0.phase != .failed && !known.givenUp.contains($0.number) }
                .map(\.number)
        }
    }

    private func leadingTerm(_ group: RaftGroup) async throws -> UInt64 {
        let membership = try await group.membership()
        guard membership.isLeader else { throw notLeading }
        // A leader's own log ends with an entry of its term.
        return membership.lastTerm
    }

    private var notLeading: WorkflowError {
        WorkflowError(.unavailable, "this node does not lead the management group; use its leader")
    }

    // MARK: Giving up

    /// On the loop. Gives up instances of lost nodes whose lease has ended, so that no answer renews it any more.
    /// - Parameter instances: all of lost nodes that have a lease.
    /// - Returns: what was given up and is still on record, and when the next lease ends.
    func giveUp(
        _ instances: [ServiceInstance], now: MonotonicTime, isKnown: (UInt64) -> Bool
    ) -> (givenUp: Set<UInt64>, next: MonotonicTime?) {
        reign.withLock { reign in
            guard var known = reign else { return ([], nil) }
            var next: MonotonicTime?
            for instance in instances {
                guard let lease = instance.lease else { continue }
                let start = max(known.since, known.renewals[instance.node] ?? known.since)
                let end = start.advanced(by: lease)
                if end <= now { known.givenUp.insert(instance.number) } else { next = min(next ?? end, end) }
            }
            known.givenUp = known.givenUp.filter(isKnown)
            reign = known
            return (known.givenUp, next)
        }
    }
}
