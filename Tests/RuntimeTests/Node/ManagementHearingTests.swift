import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode

@Suite struct ManagementHearingTests {
    @Test("a learner stops trusting its tokens once the leader that it hears has lost its majority")
    func learner() async throws {
        try await withSimulation(seed: 1, nodes: 4, workflows: []) { simulation in
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(20))
            let membership = try await simulation.node(1).running().managementGroup.membership()
            let voters = membership.voters.map { Int($0.rawValue) }
            let core = try await simulation.node(try #require((1...4).first { !voters.contains($0) })).running().core
            let hearing = ManagementHearing()
            async let _: Void = hearing.run(core)
            func freshSeconds(of seconds: Int) async -> Int {
                var count = 0
                for _ in 1...seconds {
                    await simulation.advance(by: .seconds(1))
                    await core.onLoop { hearing.tick(core, hasTokens: true) }
                    if hearing.isFresh(at: core.loop.now) { count += 1 }
                }
                return count
            }
            #expect(await freshSeconds(of: 30) == 30)
            for voter in voters where NodeID(UInt64(voter)) != membership.leader { simulation.crash(voter) }
            #expect(await freshSeconds(of: 30) <= 10)
        }
    }
}
