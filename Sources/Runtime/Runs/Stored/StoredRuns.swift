import FlotillaActors
import FlotillaIO
import FlotillaValues

/// The runs of a group that are on disk. Their outlines stay in memory, and are found by key or by sequence number.
struct StoredRuns: Sendable {
    /// One stored run.
    struct Entry {
        let row: UInt64
        let summary: SegmentSummary
        let position: Int
        let epochFloor: UInt64

        var head: SegmentSummary.Head { summary.head(at: position) }
        var rowBytes: Int { Int(head.rowBytes) }
        var key: RunKey { summary.key(at: position) }
        var reference: RowReference { RowReference(number: row, checksum: head.checksum, epochFloor: epochFloor) }

        var outline: Run {
            var run = summary.outline(at: position)
            run.epoch = max(run.epoch, epochFloor)
            return run
        }
    }

    /// The live runs of a segment.
    struct Segment {
        let number: UInt64
        let live: SegmentSlots
        let summary: SegmentSummary
        let epochFloor: UInt64

        subscript(slot: Int) -> Entry {
            Entry(
                row: RowManifest.row(number, slot: slot), summary: summary, position: summary.slots.position(of: slot),
                epochFloor: epochFloor)
        }
    }

    private(set) var manifest = RowManifest()
    private var summaries = OrderedMap<UInt64, SegmentSummary>()
    /// Rows by sequence number.
    private(set) var rows = OrderedMap<UInt64, UInt64>()
    /// Rows, with a hash of the workflow ID in the bits above them. The hash differs between processes.
    private var names = OrderedMap<UInt64, Void>()
    /// The segments that the current command has taken runs from.
    private(set) var thinned: [UInt64] = []
    /// About how many bytes of runs have come or gone. Not part of the state.
    var turnover = 0

    private static let rowMask: UInt64 = 1 << RowManifest.rowBits - 1

    var count: Int { rows.count }
    var isEmpty: Bool { rows.count == 0 }
    var hasNumbersLeft: Bool { RowManifest.row(manifest.next, slot: 0) < Self.rowMask }

    private static func name(_ id: UnsafeRawBufferPointer) -> UInt64 {
        var hasher = Hasher()
        hasher.combine(bytes: id)
        return UInt64(truncatingIfNeeded: hasher.finalize()) & ~rowMask
    }

    private static func name(of entry: Entry) -> UInt64 { entry.summary.withID(at: entry.position, name) | entry.row }

    // MARK: Lookups

    subscript(key: RunKey) -> Entry? {
        guard !isEmpty else { return nil }
        var id = key.workflowID.text
        let name = id.withUTF8 { Self.name(UnsafeRawBufferPointer($0)) }
        for (candidate, _) in names.elements(in: name...name | Self.rowMask, limit: .max) {
            if let entry = entry(candidate & Self.rowMask), entry.key == key { return entry }
        }
        return nil
    }

    subscript(sequence sequence: UInt64) -> Entry? { rows[sequence].flatMap(entry) }

    func entry(_ row: UInt64) -> Entry? {
        let (number, slot) = RowManifest.place(of: row)
        return summaries[number].map { segment(number, $0, live: $0.slots)[slot] }
    }

    private func segment(_ number: UInt64, _ summary: SegmentSummary, live: SegmentSlots) -> Segment {
        let floor = manifest.epochFloor
        return Segment(number: number, live: live, summary: summary, epochFloor: number < floor.end ? floor.epoch : 0)
    }

    /// Not for a loop.
    var segments: [Segment] {
        zip(manifest.segments.elements, summaries.elements).map { segment($0.key, $1.value, live: $0.value.live) }
    }

    /// Not for a loop.
    func visit<Failure: Error>(_ body: (Entry) throws(Failure) -> Void) throws(Failure) {
        for segment in segments {
            for slot in segment.live { try body(segment[slot]) }
        }
    }

    // MARK: Changes

    /// Makes a segment of up to 128 runs with ascending sequence numbers.
    /// - Returns: the rows to write: one for each run, and then the summary.
    mutating func add(_ runs: [(key: RunKey, run: Boxed<Run>)]) -> [StoredRow] {
        let number = manifest.next
        var (written, members) = ([StoredRow](), [SegmentSummary.Member]())
        for (slot, (key, run)) in runs.enumerated() {
            var writer = ProtobufWriter(reservingCapacity: 256)
            run.value.write(key, to: &writer)
            let bytes = writer.bytes
            written.append(StoredRow(number: RowManifest.row(number, slot: slot), bytes: bytes))
            members.append(
                SegmentSummary.Member(
                    slot: slot, key: key, run: run.value, checksum: CRC32C.checksum(bytes),
                    rowBytes: UInt32(clamping: bytes.count)))
            turnover += bytes.count + Run.overheadBytes
        }
        let summary = SegmentSummary(members)
        let total = members.reduce(0) { $0 + UInt64($1.rowBytes) }
        manifest.next += 1
        written.append(
            put(summary, as: RowManifest.Segment(size: runs.count, live: summary.slots, bytes: total), number))
        let segment = segment(number, summary, live: summary.slots)
        for slot in segment.live {
            rows.insert(segment[slot].row, for: segment[slot].head.sequence)
            names.insert((), for: Self.name(of: segment[slot]))
        }
        return written
    }

    private mutating func put(_ summary: SegmentSummary, as segment: RowManifest.Segment, _ number: UInt64) -> StoredRow
    {
        var segment = segment
        let bytes = summary.encoded
        segment.checksum = CRC32C.checksum(bytes)
        manifest.segments.insert(segment, for: number)
        summaries.insert(summary, for: number)
        return StoredRow(number: RowManifest.row(number, generation: segment.generation), bytes: bytes)
    }

    mutating func remove(_ entry: Entry) {
        let (number, slot) = RowManifest.place(of: entry.row)
        rows.remove(entry.head.sequence)
        names.remove(Self.name(of: entry))
        manifest.segments.update(number) { segment in
            segment.live.remove(slot)
            segment.bytes -= UInt64(entry.rowBytes)
        }
        if thinned.last != number { thinned.append(number) }
        turnover += entry.rowBytes + Run.overheadBytes
    }

    /// Ends a command: drops empty segments, and shortens the summaries that are half unused.
    /// - Returns: the rows to write.
    mutating func compact() -> [StoredRow] {
        exchange(&thinned, with: []).compactMap { number in
            guard var segment = manifest.segments[number], let summary = summaries[number],
                segment.live.count * 2 <= summary.count
            else { return nil }
            manifest.segments.remove(number)
            summaries.remove(number)
            segment.generation += 1
            return segment.live.isEmpty ? nil : put(summary.keeping(segment.live), as: segment, number)
        }
    }

    mutating func raiseEpochs(to epoch: UInt64) {
        manifest.epochFloor = (max(epoch, manifest.epochFloor.epoch), manifest.next)
    }
}

extension StoredRuns {
    /// Reads the summaries of a manifest. Blocks.
    init(_ manifest: RowManifest, from source: RowSource) throws(LogError) {
        self.init()
        self.manifest = manifest
        var total = 0
        for (number, segment) in manifest.segments.elements {
            summaries.insert(try source.summary(RowReference(summaryOf: segment, number)), for: number)
            total += segment.live.count
        }
        var (rows, names) = ([(key: UInt64, value: UInt64)](), [UInt64]())
        rows.reserveCapacity(total)
        names.reserveCapacity(total)
        visit { entry in
            rows.append((entry.head.sequence, entry.row))
            names.append(Self.name(of: entry))
        }
        rows.sort { $0.key < $1.key }
        self.rows = OrderedMap(sorted: rows)
        self.names.insert(all: names)
    }
}
