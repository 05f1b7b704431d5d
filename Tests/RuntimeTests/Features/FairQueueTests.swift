import FlotillaFeatures
import Testing

@Suite struct FairQueueTests {
    /// Each element is a tenant's letter and a priority.
    private func served(_ order: FairOrder, _ elements: [String]) -> [String] {
        func place(_ index: Int) -> FairPlace {
            FairPlace(priority: Int(elements[index].suffix(1)) ?? 0, number: UInt64(index))
        }
        func tenant(_ index: Int) -> String { String(elements[index].prefix(1)) }
        var (queue, served) = (FairQueue<Int>(order), [String]())
        for index in elements.indices { queue.insert(index, at: place(index), of: tenant(index), last: 0) }
        while let index = queue.first?.element {
            served.append(elements[index])
            queue.remove(place(index), of: tenant(index))
            queue.note(UInt64(served.count), of: tenant(index))
        }
        return served
    }

    @Test("with tenants first, a high priority does not hold up another tenant")
    func tenantFirst() {
        #expect(served(.tenantFirst, ["a0", "a3", "a3", "b1", "b0"]) == ["a3", "b1", "a3", "b0", "a0"])
    }

    @Test("with priorities first, tenants take turns only within a priority")
    func priorityFirst() {
        #expect(served(.priorityFirst, ["a0", "a3", "a3", "b1", "b0", "b0"]) == ["a3", "a3", "b1", "a0", "b0", "b0"])
    }
}
