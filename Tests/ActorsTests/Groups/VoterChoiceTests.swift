import FlotillaRaft
import Testing

@testable import FlotillaActors

@Suite struct VoterChoiceTests {
    @Test("a group that shrinks keeps a draining voter with a disk instead of one without")
    func shrinking() {
        let (disk, removed, memory) = (NodeID(1), NodeID(2), NodeID(3))
        var wanted = DesiredMembers([disk, memory], eligible: [disk, memory], votersMax: 3)
        wanted.preferences = VoterPreferences(declining: [disk], reluctance: [memory: 2])
        #expect(
            VoterChoice(wanted, voters: [disk, removed, memory], ready: [], silent: [], leader: memory).next == [disk])
    }
}
