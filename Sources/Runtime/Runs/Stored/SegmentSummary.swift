import FlotillaIO
import FlotillaValues

/// The outlines of the runs that were stored together, packed into one buffer. It never changes, so copies of a state share it.
final class SegmentSummary: Sendable {
    /// The fields that many runs have in common.
    struct Kind: Equatable, Sendable {
        var namespace: ByteText
        var need: AssignmentIndex.Need
        var status: WorkflowStatus
        var semantics: SemanticsVersion
        var isListed, isFailure, hasGate: Bool
    }

    /// The fields at the start of an entry. The workflow ID follows them, and then `Run.writeOutline`.
    struct Head {
        static let byteCount = 51

        var sequence: UInt64
        var startedAt: Int64
        /// `finishedAt` of a finished run, and `wakeAt` of others.
        var time: Int64
        var runID: (high: UInt64, low: UInt64)
        /// The CRC-32C of the run's row.
        var checksum: UInt32
        var idBytes: UInt16
        var kind: UInt8
        var rowBytes: UInt32
    }

    /// The least and the greatest values among the heads, so that a search can skip the segment.
    struct Bounds {
        var sequence = (min: UInt64.max, max: UInt64.min)
        var startedAt = (min: Int64.max, max: Int64.min)
        var time = (min: Int64.max, max: Int64.min)

        fileprivate init(of entries: UnsafeRawBufferPointer, _ ends: [UInt32]) {
            for start in ([0] + ends).dropLast() {
                let head = Head(in: entries, at: Int(start))
                sequence = (min(sequence.min, head.sequence), max(sequence.max, head.sequence))
                startedAt = (min(startedAt.min, head.startedAt), max(startedAt.max, head.startedAt))
                time = (min(time.min, head.time), max(time.max, head.time))
            }
        }
    }

    struct Member {
        var slot: Int
        var key: RunKey
        var run: Run
        var checksum: UInt32
        var rowBytes: UInt32
    }

    /// The slots that have an entry. Entries are in the order of their slots, which is that of their sequence numbers.
    let slots: SegmentSlots
    let kinds: [Kind]
    /// The sorted `RunIndex.Term.short` of all entries' attributes, so that a search can skip the segment.
    private let terms: [UInt32]
    let bounds: Bounds
    private let sorted: SortedValues
    private let ends: [UInt32]
    private let entries: [UInt8]

    var count: Int { ends.count }

    init(_ members: [Member]) {
        var (slots, kinds, terms) = (SegmentSlots(), [Kind](), Set<UInt32>())
        var (ends, entries, rest) = ([UInt32](), [UInt8](), ProtobufWriter())
        for member in members {
            let (run, id, kind) = (member.run, member.key.workflowID.text.utf8, Kind(member.run, member.key))
            let known = kinds.firstIndex(of: kind) ?? kinds.count
            if known == kinds.count { kinds.append(kind) }
            entries.append(littleEndian: run.sequence)
            entries.append(littleEndian: run.startedAt)
            entries.append(littleEndian: run.finishedAt ?? run.wakeAt)
            entries.append(littleEndian: run.runID.high)
            entries.append(littleEndian: run.runID.low)
            entries.append(littleEndian: member.checksum)
            entries.append(littleEndian: UInt16(id.count))
            entries.append(UInt8(known))
            entries.append(littleEndian: member.rowBytes)
            entries.append(contentsOf: id)
            rest.removeAll(keepingCapacity: true)
            run.writeOutline(to: &rest)
            entries += rest.bytes
            ends.append(UInt32(entries.count))
            slots.insert(member.slot)
            RunIndex.Term.visitAttributes(of: run) { terms.insert($0.short) }
        }
        (self.slots, self.kinds, self.terms, self.ends) = (slots, kinds, terms.sorted(), ends)
        // A copy has no spare capacity.
        self.entries = entries.withUnsafeBytes { Array($0) }
        (bounds, sorted) = entries.withUnsafeBytes { (Bounds(of: $0, ends), SortedValues(of: $0, ends)) }
    }

    // MARK: Searches

    func mayHave(_ term: UInt32) -> Bool {
        let place = terms.partitionPoint { $0 < term }
        return place < terms.count && terms[place] == term
    }

    func slots(withPrefix prefix: [UInt8]) -> SegmentSlots {
        prefix.withUnsafeBytes { prefix in
            slots.members(at: entries.withUnsafeBytes { sorted.positions(withPrefix: prefix, in: $0, ends) })
        }
    }

    /// - Parameter conditions: see `SortedValues.positions(meeting:in:_:)`.
    func slots(meeting conditions: [AttributeCondition]) -> SegmentSlots {
        slots.members(at: entries.withUnsafeBytes { sorted.positions(meeting: conditions, in: $0, ends) })
    }

    // MARK: Entries

    private func start(of position: Int) -> Int { position == 0 ? 0 : Int(ends[position - 1]) }

    func head(at position: Int) -> Head {
        let start = start(of: position)
        return entries.withUnsafeBytes { Head(in: $0, at: start) }
    }

    func withID<Result>(at position: Int, _ body: (UnsafeRawBufferPointer) -> Result) -> Result {
        let start = start(of: position) + Head.byteCount
        let end = start + Int(head(at: position).idBytes)
        return entries.withUnsafeBytes { body(UnsafeRawBufferPointer(rebasing: $0[start..<end])) }
    }

    func key(at position: Int) -> RunKey {
        let kind = Int(head(at: position).kind)
        return RunKey(kinds[kind].namespace.text, withID(at: position) { String(decoding: $0, as: UTF8.self) })
    }

    func outline(at position: Int) -> Run {
        let head = head(at: position)
        let kind = kinds[Int(head.kind)]
        var run = Run(
            sequence: head.sequence, runID: RunID(high: head.runID.high, low: head.runID.low), type: kind.need.type,
            contentType: "", input: [],
            startedAt: head.startedAt, status: kind.status)
        (run.semantics, run.isListed) = (kind.semantics, kind.isListed)
        if kind.status.isFinished { run.finishedAt = head.time } else { run.wakeAt = head.time }
        let rest = start(of: position) + Head.byteCount + Int(head.idBytes)..<Int(ends[position])
        var reader = ProtobufReader(Array(entries[rest]))
        do {
            try run.readOutline(from: &reader)
        } catch {
            preconditionFailure("an outline matches its checksum, and cannot be decoded: \(error)")
        }
        return run
    }

    /// The summary of some of the slots.
    func keeping(_ live: SegmentSlots) -> SegmentSummary {
        SegmentSummary(
            live.map { slot in
                let position = slots.position(of: slot)
                let head = head(at: position)
                return Member(
                    slot: slot, key: key(at: position), run: outline(at: position), checksum: head.checksum,
                    rowBytes: head.rowBytes)
            })
    }

    // MARK: Encoding

    /// `SegmentSummary` in workflow.proto.
    var encoded: [UInt8] {
        var writer = ProtobufWriter(reservingCapacity: entries.count + 1_024)
        writer.fixed64(1, slots.low)
        writer.fixed64(2, slots.high)
        for kind in kinds { writer.message(3) { kind.write(to: &$0) } }
        writer.packed(4, terms.map(UInt64.init))
        writer.packed(5, ends.map(UInt64.init))
        writer.bytes(6, entries)
        writer.bytes(7, sorted.ids)
        writer.packed(8, sorted.texts.map(UInt64.init))
        writer.packed(9, sorted.numbers.map(UInt64.init))
        return writer.bytes
    }

    /// The caller has verified the checksum.
    init(decoding bytes: [UInt8]) throws(WireError) {
        var (slots, kinds, entries) = (SegmentSlots(), [Kind](), [UInt8]())
        var (terms, ends, reader) = ([UInt64](), [UInt64](), ProtobufReader(bytes))
        var (ids, texts, numbers) = ([UInt8](), [UInt64](), [UInt64]())
        while let field = try reader.next() {
            switch field {
            case 1: slots.low = try reader.fixed64()
            case 2: slots.high = try reader.fixed64()
            case 3:
                var inner = try reader.message()
                kinds.append(try Kind(from: &inner))
            case 4: try reader.packed(into: &terms)
            case 5: try reader.packed(into: &ends)
            case 6: entries = try reader.bytes()
            case 7: ids = try reader.bytes()
            case 8: try reader.packed(into: &texts)
            case 9: try reader.packed(into: &numbers)
            default: throw reader.unknownField(in: "the summary of a segment")
            }
        }
        guard ends.count == slots.count, ends.last == UInt64(entries.count) else {
            throw WireError(.invalidValue, "the summary of a segment is incomplete")
        }
        (self.slots, self.kinds, self.entries) = (slots, kinds, entries)
        func narrow(_ numbers: [UInt64]) -> [UInt32] { numbers.map { UInt32(clamping: $0) } }
        let offsets = narrow(ends)
        (self.terms, self.ends) = (narrow(terms), offsets)
        bounds = entries.withUnsafeBytes { Bounds(of: $0, offsets) }
        sorted =
            ids.isEmpty
            ? entries.withUnsafeBytes { SortedValues(of: $0, offsets) }
            : SortedValues(ids: ids, texts: narrow(texts), numbers: narrow(numbers))
    }
}

extension SegmentSummary.Head {
    @inline(__always)
    init(in bytes: UnsafeRawBufferPointer, at start: Int) {
        func number<Number: FixedWidthInteger & BitwiseCopyable>(_ offset: Int) -> Number {
            Number(littleEndian: bytes.loadUnaligned(fromByteOffset: start + offset, as: Number.self))
        }
        self.init(
            sequence: number(0), startedAt: number(8), time: number(16), runID: (number(24), number(32)),
            checksum: number(40), idBytes: number(44), kind: number(46), rowBytes: number(47))
    }
}

extension SegmentSummary.Kind {
    fileprivate init(_ run: Run, _ key: RunKey) {
        self.init(
            namespace: key.namespace, need: AssignmentIndex.Need(run, key), status: run.status,
            semantics: run.semantics, isListed: run.isListed, isFailure: run.isRetainedAsFailure,
            hasGate: run.gate != nil)
    }

    fileprivate func write(to writer: inout ProtobufWriter) {
        writer.string(1, namespace.text)
        writer.message(2) { need.type.write(to: &$0) }
        writer.bool(3, need.isObject)
        writer.varint(4, UInt64(status.rawValue))
        writer.varint(5, UInt64(semantics.rawValue))
        writer.bool(6, isListed)
        writer.bool(7, isFailure)
        writer.bool(8, hasGate)
    }

    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        var (namespace, type, numbers) = ("", WorkflowType?.none, [UInt8](repeating: 0, count: 9))
        while let field = try reader.next() {
            switch field {
            case 1: namespace = try reader.string()
            case 2:
                var inner = try reader.message()
                type = try WorkflowType(from: &inner)
            case 3...8: numbers[field] = UInt8(clamping: try reader.varint())
            default: throw reader.unknownField(in: "a kind of stored runs")
            }
        }
        guard let type, let status = WorkflowStatus(rawValue: numbers[4]),
            let semantics = SemanticsVersion(rawValue: numbers[5])
        else { throw WireError(.unknownField, "this version does not know a kind of stored runs") }
        self.init(
            namespace: ByteText(namespace), need: AssignmentIndex.Need(type: type, isObject: numbers[3] != 0),
            status: status, semantics: semantics, isListed: numbers[6] != 0, isFailure: numbers[7] != 0,
            hasGate: numbers[8] != 0)
    }
}

extension [UInt8] {
    fileprivate mutating func append(littleEndian number: some FixedWidthInteger & BitwiseCopyable) {
        Swift.withUnsafeBytes(of: number.littleEndian) { append(contentsOf: $0) }
    }
}
