import FlotillaActors
import FlotillaIO
import FlotillaValues

/// Works through the rows of a snapshot that a lagging member has fetched, a few segments at a time. Its calls block.
struct RowFetch {
    private static let segmentsPerRound = 16
    private static let answerBytesMax = 1 << 20

    /// The runs that are here with their history. It outlasts a snapshot, so a newer one does not start over.
    private var verified: [UInt64: SegmentSlots] = [:]
    private var segments: ArraySlice<(key: UInt64, value: RowManifest.Segment)> = []
    private var completeBefore: UInt64 = 0
    private var isRoundComplete = false
    private var wanted: ArraySlice<RowReference> = []
    /// The start of the first wanted row, if that is larger than an answer.
    private var partial: [UInt8] = []

    var isAsking: Bool { !wanted.isEmpty }
    var isFinished: Bool { segments.isEmpty }

    mutating func begin(_ manifest: RowManifest, completeBefore: UInt64) {
        (segments, self.completeBefore) = (manifest.segments.elements[...], completeBefore)
        (isRoundComplete, wanted, partial) = (false, [], [])
        // The other rows are deleted, and a new leader may offer an older snapshot that has them.
        for (number, slots) in verified { verified[number] = manifest.segments[number]?.live.intersection(slots) }
    }

    /// Finds the next rows to ask for. Call it when all earlier rows, and the history of their runs, have arrived.
    /// - Parameter expect: gets each run that has a history, once the rows of its round are here.
    /// - Returns: whether it has read any run.
    mutating func advance(_ source: RowSource, expect: (RunKey, Run) throws(LogError) -> Void) throws(LogError) -> Bool
    {
        if exchange(&isRoundComplete, with: false) {
            for (number, segment) in segments.prefix(Self.segmentsPerRound) { verified[number] = segment.live }
            segments = segments.dropFirst(Self.segmentsPerRound)
        }
        var present: [StoredRuns.Entry] = []
        for (number, segment) in segments.prefix(Self.segmentsPerRound) {
            let reference = RowReference(summaryOf: segment, number)
            let unverified = segment.live.subtracting(verified[number] ?? SegmentSlots())
            guard try isPresent(reference, source), number >= completeBefore, !unverified.isEmpty else { continue }
            let runs = StoredRuns.Segment(
                number: number, live: unverified, summary: try source.summary(reference), epochFloor: 0)
            for slot in unverified where try isPresent(runs[slot].reference, source) { present.append(runs[slot]) }
        }
        guard wanted.isEmpty else { return !present.isEmpty }
        for entry in present where entry.outline.hasHistory { try expect(entry.key, try source.run(entry.reference)) }
        isRoundComplete = true
        return !present.isEmpty
    }

    private mutating func isPresent(_ row: RowReference, _ source: RowSource) throws(LogError) -> Bool {
        guard try source.bytes(row) == nil else { return true }
        wanted.append(row)
        return false
    }

    /// Fields 2 and 3 of `CheckpointQuestion`.
    func writeQuestion(to writer: inout ProtobufWriter) {
        writer.packed(2, wanted.map(\.number))
        writer.varint(3, UInt64(partial.count))
    }

    /// Field 3 of `CheckpointPage`.
    /// - Throws: `missing` if this member has deleted one of the rows.
    static func answer(_ rows: [UInt64], from offset: Int, _ source: RowSource) throws(LogError) -> [UInt8] {
        var (writer, room, offset) = (ProtobufWriter(), answerBytesMax, offset)
        for number in rows where room > 0 {
            guard let bytes = try source.read(source.group, number) else {
                throw LogError(.missing, "row \(number) of \(source.group) is not stored here")
            }
            let piece = bytes.dropFirst(offset).prefix(room)
            writer.message(3) { writer in
                writer.varint(1, number)
                writer.varint(2, UInt64(offset))
                writer.bytes(3, Array(piece))
                writer.bool(4, piece.endIndex == bytes.count)
            }
            (room, offset) = (room - piece.count, 0)
        }
        return writer.bytes
    }

    /// Discards the pieces of an incomplete row.
    mutating func restartRow() { partial = [] }

    /// - Returns: the row that a piece of an answer completes.
    mutating func take(from reader: inout ProtobufReader) throws(WireError) -> StoredRow? {
        var (number, offset, bytes, isLast) = (UInt64(0), UInt64(0), [UInt8](), false)
        while let field = try reader.next() {
            switch field {
            case 1: number = try reader.varint()
            case 2: offset = try reader.varint()
            case 3: bytes = try reader.bytes()
            case 4: isLast = try reader.bool()
            default: throw reader.unknownField(in: "a piece of a row")
            }
        }
        guard let row = wanted.first, row.number == number, offset == partial.count else { return nil }
        partial += bytes
        guard isLast else { return nil }
        let whole = exchange(&partial, with: [])
        guard CRC32C.checksum(whole) == row.checksum else {
            throw WireError(.invalidValue, "row \(number) does not match its checksum")
        }
        wanted.removeFirst()
        return StoredRow(number: number, bytes: whole)
    }
}
