import FlotillaIO
import FlotillaValues

/// The rows that a state refers to. It is all that a snapshot says about the stored runs.
///
/// A row never changes, and its number is never used again. Every replica writes the same rows.
struct RowManifest: Sendable {
    /// Up to 128 runs that one command has stored. Its rows are the runs, and then the generations of its summary.
    struct Segment: Sendable {
        /// The number of runs that it began with.
        var size = 0
        var live = SegmentSlots()
        var generation = 0
        /// The CRC-32C of the summary, which has those of the runs. The state's hash thus covers all rows.
        var checksum: UInt32 = 0
        /// The size of the live runs.
        var bytes: UInt64 = 0
    }

    /// The numbers of rows have at most so many bits.
    static let rowBits: UInt64 = 42

    var segments = OrderedMap<UInt64, Segment>()
    /// The number of the next segment.
    var next: UInt64 = 0
    /// The runs of the segments before `end` have at least this epoch. See `WorkflowState.beginIncarnation`.
    var epochFloor: (epoch: UInt64, end: UInt64) = (0, 0)

    static func row(_ segment: UInt64, slot: Int) -> UInt64 { segment << 8 | UInt64(slot) }
    static func row(_ segment: UInt64, generation: Int) -> UInt64 {
        row(segment, slot: SegmentSlots.capacity + generation)
    }
    static func place(of row: UInt64) -> (segment: UInt64, slot: Int) { (row >> 8, Int(row & 0xFF)) }

    /// The rows that have become unused since an earlier manifest. Not for a loop.
    ///
    /// No later state refers to any of them, whatever `earlier` is. That only keeps rows from being deleted twice.
    func garbage(since earlier: RowManifest) -> [Range<UInt64>] {
        var (rows, gap) = ([Range<UInt64>](), UInt64(0))
        func closeGap(at end: UInt64) {
            guard gap < end, end > earlier.next || !earlier.segments.elements(in: gap...end - 1, limit: 1).isEmpty
            else { return }
            rows.append(Self.row(gap, slot: 0)..<Self.row(end, slot: 0))
        }
        for (number, segment) in segments.elements {
            closeGap(at: number)
            gap = number + 1
            let before = earlier.segments[number] ?? Segment(live: .below(segment.size))
            for slot in before.live.subtracting(segment.live) {
                rows.append(Self.row(number, slot: slot)..<Self.row(number, slot: slot + 1))
            }
            guard before.generation < segment.generation else { continue }
            rows.append(
                Self.row(number, generation: before.generation)..<Self.row(number, generation: segment.generation))
        }
        closeGap(at: next)
        return rows
    }
}

extension RowManifest {
    /// `RowManifest` in workflow.proto.
    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, next)
        writer.varint(2, epochFloor.epoch)
        writer.varint(3, epochFloor.end)
        for (number, segment) in segments.elements {
            let dead = SegmentSlots.below(segment.size).subtracting(segment.live)
            writer.packed(
                4,
                [
                    number, UInt64(segment.size), dead.low, dead.high, UInt64(segment.generation),
                    UInt64(segment.checksum), segment.bytes,
                ])
        }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        while let field = try reader.next() {
            switch field {
            case 1: next = try reader.varint()
            case 2: epochFloor.epoch = try reader.varint()
            case 3: epochFloor.end = try reader.varint()
            case 4:
                var parts: [UInt64] = []
                try reader.packed(into: &parts)
                guard parts.count == 7, parts[0] < next, segments[parts[0]] == nil, parts[1] <= SegmentSlots.capacity,
                    parts[4] < SegmentSlots.capacity
                else { throw WireError(.invalidValue, "a segment of stored runs is invalid") }
                let live = SegmentSlots.below(Int(parts[1])).subtracting(SegmentSlots(low: parts[2], high: parts[3]))
                segments.insert(
                    Segment(
                        size: Int(parts[1]), live: live, generation: Int(parts[4]),
                        checksum: UInt32(clamping: parts[5]), bytes: parts[6]
                    ),
                    for: parts[0])
            default: throw reader.unknownField(in: "the manifest of stored runs")
            }
        }
    }
}
