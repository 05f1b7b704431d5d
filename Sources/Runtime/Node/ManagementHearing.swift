import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting

/// Whether this node knows what the management group has decided lately, such as which tokens are revoked.
final class ManagementHearing: Sendable {
    /// Nothing of the group for so long, and a node knows nothing for certain.
    static let limit: Duration = .seconds(10)
    private static let checkInterval: Duration = .seconds(1)

    private let lastHeard = Lock<MonotonicTime?>(nil)

    func isFresh(at now: MonotonicTime) -> Bool {
        lastHeard.withLock { $0.map { $0.duration(to: now) < Self.limit } ?? false }
    }

    /// With every tick, on the loop: whoever hears the leader is told of all that is decided, and a leader decides
    /// while it hears a majority. Who was away for longer may lack a part of the log, and has to ask.
    func tick(_ core: NodeCore, hasTokens: Bool) {
        let now = core.loop.now
        guard isFresh(at: now), let leader = core.hosted[ManagementState.group]?.assumeIsolatedLeader else { return }
        // A full disk can keep the leader's entries out while its heartbeats arrive.
        guard !hasTokens || !core.isShortOfSpace else { return }
        // A learner remembers a leader that has lost its majority, so it has to ask.
        guard !hasTokens || leader.voters.contains(core.node) else { return }
        let heard = leader.node == core.node ? leader.voters : [leader.node]
        let silences = heard.map { $0 == core.node ? .zero : core.silence(of: $0) ?? Self.limit }.sorted()
        guard !silences.isEmpty else { return }
        let last = now.advanced(by: .zero - silences[silences.count / 2])
        lastHeard.withLock { known in known = known.map { max($0, last) } }
    }

    /// Catches up after a start, and whenever the group was not heard. Until the task is cancelled.
    func run(_ core: NodeCore) async {
        while !Task.isCancelled {
            let begin = core.loop.now
            if !isFresh(at: begin.advanced(by: Self.limit * 2 / 3)),
                let group = try? await core.hosted.group(ManagementState.group),
                (try? await group.barrier()) != nil
            {
                lastHeard.withLock { $0 = begin }
            }
            do { try await core.loop.sleep(for: Self.checkInterval) } catch { return }
        }
    }
}
