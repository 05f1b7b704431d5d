import FlotillaValues

/// The workflow IDs and attributes of a segment in sorted order, so that a prefix or a range takes a binary search.
///
/// It only points into the entries of its `SegmentSummary`, and every call takes those with their ends.
struct SortedValues: Sendable {
    typealias Bytes = UnsafeRawBufferPointer

    /// The positions of the entries, by workflow ID.
    var ids: [UInt8] = []
    /// The offsets of all attributes, by name and then by the bytes of the value.
    var texts: [UInt32] = []
    /// The offsets of the attributes that are numbers, by name and then by number.
    var numbers: [UInt32] = []

    /// The positions of the entries whose workflow ID has a prefix.
    func positions(withPrefix prefix: Bytes, in entries: Bytes, _ ends: [UInt32]) -> SegmentSlots {
        func id(_ position: UInt8) -> Bytes { Bytes(rebasing: entries[Self.id(at: Int(position), entries, ends)]) }
        var (found, place) = (SegmentSlots(), ids.partitionPoint { id($0).difference(to: prefix) < 0 })
        while place < ids.count, id(ids[place]).starts(with: prefix) {
            found.insert(Int(ids[place]))
            place += 1
        }
        return found
    }

    /// The positions of the entries that meet all conditions. Those have one name, and are all numeric or all not.
    func positions(meeting conditions: [AttributeCondition], in entries: Bytes, _ ends: [UInt32]) -> SegmentSlots {
        let offsets = conditions[0].isNumeric ? numbers : texts
        return conditions[0].name.withUnsafeBytes { name in
            func side(_ offset: UInt32) -> Int {
                let attribute = OutlineScanner.attribute(at: Int(offset), in: entries)
                var (side, next) = (attribute.name.difference(to: name), 0)
                while side == 0, next < conditions.count {
                    side = conditions[next].side(of: attribute.value)
                    next += 1
                }
                return side
            }
            var (found, place) = (SegmentSlots(), offsets.partitionPoint { side($0) < 0 })
            while place < offsets.count, case let offset = offsets[place], side(offset) == 0 {
                let value = OutlineScanner.attribute(at: Int(offset), in: entries).value
                if conditions.allSatisfy({ $0.holds(for: value) }) {
                    found.insert(ends.partitionPoint { $0 <= offset })
                }
                place += 1
            }
            return found
        }
    }

    @inline(__always)
    private static func id(at position: Int, _ entries: Bytes, _ ends: [UInt32]) -> Range<Int> {
        let head = position == 0 ? 0 : Int(ends[position - 1])
        let start = head + SegmentSummary.Head.byteCount
        return start..<start + Int(SegmentSummary.Head(in: entries, at: head).idBytes)
    }
}

extension SortedValues {
    /// Ties are in the order of the entries, because all replicas must write the same bytes.
    init(of entries: Bytes, _ ends: [UInt32]) {
        typealias Item = (place: Int, name: Bytes, number: Double, value: Bytes)
        var (ids, texts, numbers) = ([Item](), [Item](), [Item]())
        let none = Bytes(start: nil, count: 0)
        for position in ends.indices {
            let id = Self.id(at: position, entries, ends)
            ids.append((position, none, 0, Bytes(rebasing: entries[id])))
            OutlineScanner.visitAttributes(within: id.upperBound..<Int(ends[position]), in: entries) { offset in
                let (name, value) = OutlineScanner.attribute(at: offset, in: entries)
                texts.append((offset, name, 0, value))
                if let number = AttributeCondition.number(value) { numbers.append((offset, name, number, none)) }
            }
        }
        func precedes(_ a: Item, _ b: Item) -> Bool {
            (a.name.difference(to: b.name), a.number, a.value.difference(to: b.value), a.place) < (
                0, b.number, 0, b.place
            )
        }
        self.init(
            ids: ids.sorted(by: precedes).map { UInt8($0.place) },
            texts: texts.sorted(by: precedes).map { UInt32($0.place) },
            numbers: numbers.sorted(by: precedes).map { UInt32($0.place) })
    }
}

extension UnsafeRawBufferPointer {
    /// Negative if these bytes sort before the others, and 0 if they are equal.
    @inline(__always)
    func difference(to other: UnsafeRawBufferPointer) -> Int {
        for place in 0..<Swift.min(count, other.count) where self[place] != other[place] {
            return Int(self[place]) - Int(other[place])
        }
        return count - other.count
    }
}

extension Array {
    @inline(__always)
    func partitionPoint(_ isBefore: (Element) -> Bool) -> Int { binarySearch(count) { isBefore(self[$0]) } }
}
