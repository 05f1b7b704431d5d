/// A set of the slots of one segment, in ascending order.
struct SegmentSlots: Equatable, Sendable, Sequence, IteratorProtocol {
    static let capacity = 128

    var low: UInt64 = 0
    var high: UInt64 = 0

    // Swift's shifts give 0 for a distance outside 0..<64, in both directions.

    static func below(_ end: Int) -> SegmentSlots {
        SegmentSlots(low: (1 << end) &- 1, high: end > 64 ? (1 << (end - 64)) &- 1 : 0)
    }

    private static func only(_ slot: Int) -> SegmentSlots { SegmentSlots(low: 1 << slot, high: 1 << (slot - 64)) }

    var count: Int { low.nonzeroBitCount + high.nonzeroBitCount }
    var isEmpty: Bool { low | high == 0 }

    /// The number of members below a slot.
    func position(of slot: Int) -> Int { count - subtracting(.below(slot)).count }

    /// The members with the given positions.
    func members(at positions: SegmentSlots) -> SegmentSlots {
        guard !positions.isEmpty, self != .below(count) else { return positions }
        var found = SegmentSlots()
        for (position, slot) in enumerated() where !positions.intersection(.only(position)).isEmpty {
            found.insert(slot)
        }
        return found
    }

    func intersection(_ other: SegmentSlots) -> SegmentSlots {
        SegmentSlots(low: low & other.low, high: high & other.high)
    }

    func subtracting(_ other: SegmentSlots) -> SegmentSlots {
        SegmentSlots(low: low & ~other.low, high: high & ~other.high)
    }

    mutating func insert(_ slot: Int) { (low, high) = (low | Self.only(slot).low, high | Self.only(slot).high) }
    mutating func remove(_ slot: Int) { self = subtracting(.only(slot)) }

    mutating func next() -> Int? {
        guard !isEmpty else { return nil }
        let slot = low != 0 ? low.trailingZeroBitCount : 64 + high.trailingZeroBitCount
        remove(slot)
        return slot
    }
}
