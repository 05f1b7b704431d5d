import FlotillaIO
import FlotillaRaft
package import FlotillaValues

// An outline is a `Run` without its values and records. It has what lists, retention, queues and moves look at, so they
// need no disk. `SegmentSummary` encodes the fields that every run has, and this file the others.

extension StepKey {
    package static let patchPrefix = "$patched/"
}

extension Run {
    /// `RunOutline` in workflow.proto.
    func writeOutline(to writer: inout ProtobufWriter) {
        writer.varint(1, epoch)
        if let owner { writer.varintAlways(2, owner.rawValue) }
        attributes.write(to: &writer, 3)
        if execution != 1 { writer.varint(4, execution) }
        if hasHistory { writer.bytesAlways(5, checkpointID?.bytes ?? []) }
        if let gate { writer.message(6) { gate.write(to: &$0) } }
        if let build { writer.stringAlways(7, build) }
        if let parent = relations?.parent { writer.stringAlways(8, parent.workflowID) }
        if let cancellation { writer.message(9) { cancellation.write(to: &$0) } }
        if let interventionReason { writer.stringAlways(10, interventionReason) }
        if let onlyAwaitedChild { writer.stringAlways(11, onlyAwaitedChild) }
        var patches: [(key: StepKey, answer: [UInt8])] = []
        steps.visit { if $0.name.text.utf8.starts(with: StepKey.patchPrefix.utf8) { patches.append(($0, $1.value)) } }
        for patch in patches.sorted(by: { $0.key < $1.key }) {
            writer.string(12, patch.key.name.text)
            writer.bytesAlways(13, patch.answer)
        }
        writer.bool(14, relations?.isKeptForParent == true)
    }

    mutating func readOutline(from reader: inout ProtobufReader) throws(WireError) {
        let (noStep, noRun) = (StepKey("", 0), RunID(high: 0, low: 0))
        var patch = noStep
        while let field = try reader.next() {
            switch field {
            case 1: epoch = try reader.varint()
            case 2: owner = NodeID(try reader.varint())
            case 3:
                var inner = try reader.message()
                try attributes.read(from: &inner)
            case 4: execution = try reader.varint()
            case 5: (checkpointID, archives) = (try reader.withBytes(RunID.init(raw:)), BucketedMap())
            case 6:
                var inner = try reader.message()
                gate = try RunGate(from: &inner)
            case 7: build = try reader.string()
            case 8:
                let id = try reader.string()
                withRelations { $0.parent = .init(workflowID: id, runID: noRun, execution: 0, child: noStep) }
            case 9:
                var inner = try reader.message()
                cancellation = try Request(from: &inner)
            case 10: intervention = Request(reason: try reader.string(), requestedAt: 0)
            case 11:
                let child = RunRelations.Child(
                    workflowID: try reader.string(), policy: .abandon, execution: 0, startedAt: 0)
                withRelations { $0.children.insert(child, for: noStep) }
            case 12: patch = StepKey(try reader.string(), 0)
            case 13:
                steps.insert(Step(value: try reader.bytes(), epoch: 0, recordedAt: 0, owner: NodeID(0)), for: patch)
            case 14: if try reader.bool() { withRelations { $0.isKeptForParent = true } }
            default: throw reader.unknownField(in: "the outline of a run")
            }
        }
    }
}

/// Finds the attributes in the bytes of `Run.writeOutline`, without an allocation.
struct OutlineScanner {
    private let bytes: UnsafeRawBufferPointer
    private var position: Int

    /// Calls `body` with the offset of each attribute of one outline.
    static func visitAttributes(within outline: Range<Int>, in bytes: UnsafeRawBufferPointer, _ body: (Int) -> Void) {
        var scanner = Self(bytes: bytes, position: outline.lowerBound)
        // Two numbers come before the attributes.
        while scanner.position < outline.upperBound, case let field = scanner.varint() >> 3, field <= 3 {
            if field == 3 { body(scanner.position) }
            let length = scanner.varint()
            if field == 3 { scanner.position += length }
        }
    }

    @inline(__always)
    static func attribute(
        at offset: Int, in bytes: UnsafeRawBufferPointer
    ) -> (name: UnsafeRawBufferPointer, value: UnsafeRawBufferPointer) {
        var scanner = Self(bytes: bytes, position: offset)
        let length = scanner.varint()
        let end = scanner.position + length
        return (scanner.text(before: end), scanner.text(before: end))
    }

    @inline(__always)
    private mutating func varint() -> Int {
        var (value, shift) = (0, 0)
        repeat {
            value |= Int(bytes[position] & 0x7F) &<< shift
            (position, shift) = (position + 1, shift + 7)
        } while bytes[position - 1] >= 0x80
        return value
    }

    @inline(__always)
    private mutating func text(before end: Int) -> UnsafeRawBufferPointer {
        guard position < end else { return UnsafeRawBufferPointer(start: nil, count: 0) }
        position += 1
        let count = varint()
        position += count
        return UnsafeRawBufferPointer(rebasing: bytes[position - count..<position])
    }
}
