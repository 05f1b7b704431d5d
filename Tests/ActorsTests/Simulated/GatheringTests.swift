import FlotillaIO
import FlotillaRaft
import FlotillaScenarios
import FlotillaSimulation
import Testing

@testable import FlotillaActors

/// Commands that reach a leader while a round is under way.
@Suite struct GatheringTests {
    private static let near = Duration.microseconds(400)

    /// Runs `body` with the leader of three nodes whose disks are fast, and whose messages take `delay` each way.
    private func withLeader(
        delay: Duration = near, _ body: @escaping @Sendable (SimulatedFleet, RaftGroup) async throws -> Void
    ) async throws {
        try await withFleets(nodes: 3, seeds: 3) { fleet in
            fleet.world.links.conditions = LinkConditions(delay: delay...delay)
            for node in fleet.nodes { fleet.world.disk(of: node).latency = .microseconds(1)...(.microseconds(1)) }
            try await fleet.waitForVoters(3)
            try await fleet.world.sleep(for: .seconds(1))
            let leader = try await fleet.group(try #require(try await fleet.group(NodeID(1)).report().leader))
            _ = try await leader.propose([Journal.operation(0)], ownerEpoch: 0)
            try await body(fleet, leader)
        }
    }

    private func follower(of leader: RaftGroup, _ fleet: SimulatedFleet) async throws -> RaftGroup {
        try await fleet.group(try #require(fleet.nodes.first { $0 != leader.node }))
    }

    /// Returns as the leader has appended an empty command of a follower.
    private func beginRound(of leader: RaftGroup, _ fleet: SimulatedFleet) async throws {
        try await follower(of: leader, fleet).propose([], ownerEpoch: 0) { _ in }
        while try await uncommitted(leader) == 0 { try await fleet.world.sleep(for: .microseconds(20)) }
    }

    /// Proposes the numbers from 1 on, each in a pass of its own, and does not wait for them.
    private func propose(
        _ count: Int, padding: Int = 0, to group: RaftGroup, _ fleet: SimulatedFleet
    ) async throws -> [Completion<Answer>] {
        var answers: [Completion<Answer>] = []
        for number in 1...UInt64(count) {
            let answer = Completion<Answer>()
            group.propose([Journal.operation(number, padding: padding)], ownerEpoch: 0) { answer.finish($0) }
            answers.append(answer)
            try await fleet.world.sleep(for: .microseconds(4))
        }
        return answers
    }

    private func uncommitted(_ group: RaftGroup) async throws -> UInt64 {
        try await group.perform { $0.core.lastIndex.rawValue - $0.core.commitIndex.rawValue }
    }

    private func expectAppliedOnce(_ answers: [Completion<Answer>], _ fleet: SimulatedFleet) async throws {
        for answer in answers { _ = try await answer.wait() }
        for node in fleet.nodes {
            try await fleet.group(node).barrier()
            let numbers = try await fleet.numbers(node)
            #expect(numbers == Array(0...UInt64(answers.count)), "FLOTILLA_SEED=\(fleet.world.seed)")
        }
    }

    @Test("they share the next round and its fsync, in their order", arguments: [false, true])
    func shared(areForwarded: Bool) async throws {
        try await withLeader { fleet, leader in
            let follower = try await follower(of: leader, fleet)
            let disk = fleet.world.disk(of: leader.node)
            let syncs = disk.counts.syncs
            try await beginRound(of: leader, fleet)
            try await expectAppliedOnce(try await propose(20, to: areForwarded ? follower : leader, fleet), fleet)
            #expect(disk.counts.syncs - syncs == 2, "FLOTILLA_SEED=\(fleet.world.seed)")
        }
    }

    @Test("the leader's own do not wait for each other")
    func own() async throws {
        try await withLeader { fleet, leader in
            let answers = try await propose(20, to: leader, fleet)
            #expect(try await uncommitted(leader) == 20)
            try await expectAppliedOnce(answers, fleet)
        }
    }

    @Test("they do not wait where the members are distant")
    func distant() async throws {
        try await withLeader(delay: .milliseconds(1)) { fleet, leader in
            try await beginRound(of: leader, fleet)
            let answers = try await propose(20, to: leader, fleet)
            #expect(try await uncommitted(leader) == 21)
            try await expectAppliedOnce(answers, fleet)
        }
    }

    @Test("they do not wait where rounds were short once and are long now")
    func slowed() async throws {
        try await withLeader { fleet, leader in
            fleet.world.links.conditions = LinkConditions(delay: .milliseconds(20)...(.milliseconds(20)))
            _ = try await leader.propose([], ownerEpoch: 0)
            try await beginRound(of: leader, fleet)
            let answers = try await propose(20, to: leader, fleet)
            #expect(try await uncommitted(leader) == 21)
            try await expectAppliedOnce(answers, fleet)
        }
    }

    @Test(
        "many or large ones get a round beside the one under way",
        arguments: [(GatheredCommands.countMax, 0), (1, GatheredCommands.bytesMax)])
    func full(count: Int, padding: Int) async throws {
        try await withLeader { fleet, leader in
            try await beginRound(of: leader, fleet)
            let answers = try await propose(count, padding: padding, to: leader, fleet)
            #expect(try await uncommitted(leader) == UInt64(count + 1))
            try await expectAppliedOnce(answers, fleet)
        }
    }

    @Test("they are applied once although the round that they wait for is lost")
    func lostRound() async throws {
        try await withLeader { fleet, leader in
            try await beginRound(of: leader, fleet)
            fleet.world.links.conditions.loss = 1
            let answers = try await propose(5, to: leader, fleet)
            #expect(try await uncommitted(leader) == 1)
            try await fleet.world.sleep(for: Self.near * 2)
            fleet.world.links.conditions.loss = 0
            try await expectAppliedOnce(answers, fleet)
        }
    }

    @Test("they are applied once although their leader steps down")
    func deposed() async throws {
        try await withLeader { fleet, leader in
            try await beginRound(of: leader, fleet)
            let answers = try await propose(5, to: leader, fleet)
            #expect(try await uncommitted(leader) == 1)
            try await leader.perform { group in
                let (own, term) = (group.identity.replica, Term(group.core.status.term.rawValue + 1))
                let other = group.core.configuration.voters.first { $0 != own }!
                group.core.step(Message(from: other, to: own, term: term, body: .voteResponse(granted: false)))
            }
            try await expectAppliedOnce(answers, fleet)
        }
    }
}
