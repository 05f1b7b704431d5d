import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns

@Suite("The slots that a group is the home of") struct HomeSlotsTests {
    @Test(
        "they are what was set last, in as few stretches as can be, whatever the order",
        arguments: 0..<20 as Range<UInt64>)
    func asSet(seed: UInt64) {
        var random = SeededGenerator(seed: seed)
        let states = [
            HomeSlots.Slot(epoch: 1, phase: .open), HomeSlots.Slot(epoch: 2, phase: .open),
            HomeSlots.Slot(epoch: 2, phase: .closed(for: GroupID(21))), HomeSlots.Slot(epoch: 2, phase: .released),
        ]
        var (slots, model) = (HomeSlots(), [Int: HomeSlots.Slot]())
        for _ in 0..<200 {
            let first = Int.random(in: 0..<24, using: &random)
            let (changed, state) = (
                first..<Int.random(in: first + 1...24, using: &random), states.randomElement(using: &random)!
            )
            slots.set(changed, state)
            for slot in changed { model[slot] = state }
            #expect((0..<24).allSatisfy { slots[$0] == model[$0] }, "seed \(seed)")
            #expect(slots.heldCount == model.values.count { $0.phase != .released })
            for (one, next) in zip(slots.stretches, slots.stretches.dropFirst()) {
                #expect(one.slots.upperBound < next.slots.lowerBound || one.state != next.state, "seed \(seed)")
            }
        }
        let groups = slots.byState
        #expect(groups.map { $0.slots[0].lowerBound } == groups.map { $0.slots[0].lowerBound }.sorted())
        #expect(Set(groups.map(\.state)).count == groups.count)
        #expect(groups.flatMap(\.slots).reduce(0) { $0 + $1.count } == model.count)
    }
}
