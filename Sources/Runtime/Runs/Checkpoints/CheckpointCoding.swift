import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

// Changes of the history as bytes: as they travel to a member that lags, and in the file of a store in memory. See
// `CheckpointChange` in workflow.proto.

extension CheckpointChange {
    private enum Kind: UInt64 {
        case append = 0
        case prune, remove, putRows, removeRows, dropValues
    }

    package var encoded: [UInt8] {
        var writer = ProtobufWriter()
        switch self {
        case .append(let key, let record):
            key.write(to: &writer)
            writer.varint(7, record.sequence)
            writer.bytes(8, record.value)
            writer.signed(9, record.recordedAt)
        case .prune(let key, let sequence):
            key.write(to: &writer)
            writer.varint(6, Kind.prune.rawValue)
            writer.varint(7, sequence)
        case .dropValues(let key, let range):
            key.write(to: &writer)
            writer.varint(6, Kind.dropValues.rawValue)
            writer.varint(7, range.lowerBound)
            writer.packed(12, [range.upperBound])
        case .remove(let run):
            run.write(to: &writer)
            writer.varint(6, Kind.remove.rawValue)
        case .putRows(let group, let rows):
            writer.varint(1, group.rawValue)
            writer.varint(6, Kind.putRows.rawValue)
            writer.packed(10, rows.map(\.number))
            for row in rows { writer.bytesAlways(11, row.bytes) }
        case .removeRows(let group, let ranges):
            writer.varint(1, group.rawValue)
            writer.varint(6, Kind.removeRows.rawValue)
            writer.packed(10, ranges.map(\.lowerBound))
            writer.packed(12, ranges.map(\.upperBound))
        }
        return writer.bytes
    }

    package init(decoding bytes: [UInt8]) throws(WireError) {
        var reader = ProtobufReader(bytes)
        try self.init(from: &reader)
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        var parts = CheckpointKeyParts()
        var kind = Kind.append
        var (numbers, rows, ends) = ([UInt64](), [[UInt8]](), [UInt64]())
        var record = CheckpointRecord(sequence: 0, value: [], recordedAt: 0)
        while let field = try reader.next() {
            switch field {
            case 6:
                guard let known = Kind(rawValue: try reader.varint()) else {
                    throw WireError(.invalidValue, "a change of checkpoints of unknown kind")
                }
                kind = known
            case 7: record.sequence = try reader.varint()
            case 8: record.value = try reader.bytes()
            case 9: record.recordedAt = try reader.signed()
            case 10: try reader.packed(into: &numbers)
            case 11: rows.append(try reader.bytes())
            case 12: try reader.packed(into: &ends)
            default: try parts.read(field, from: &reader)
            }
        }
        switch kind {
        case .append: self = .append(try parts.key, record)
        case .prune: self = .prune(try parts.key, before: record.sequence)
        case .dropValues: self = .dropValues(try parts.key, record.sequence..<max(record.sequence, ends.first ?? 0))
        case .remove: self = .remove(try parts.key.run)
        case .putRows: self = .putRows(GroupID(parts.group), zip(numbers, rows).map(StoredRow.init))
        case .removeRows: self = .removeRows(GroupID(parts.group), zip(numbers, ends).map { $0..<max($0, $1) })
        }
    }
}

extension CheckpointRun {
    package func write(to writer: inout ProtobufWriter) {
        writer.varint(1, group.rawValue)
        writer.string(2, run.namespace.text)
        writer.string(3, run.workflowID.text)
        writer.bytes(4, runID.bytes)
    }
}

extension CheckpointKey {
    package func write(to writer: inout ProtobufWriter) {
        run.write(to: &writer)
        writer.string(5, name.text)
    }
}

/// The fields 1 to 5 of a message about a key.
package struct CheckpointKeyParts {
    fileprivate var group: UInt64 = 0
    private var namespace = ""
    private var workflowID = ""
    private var runID: RunID?
    private var name = ""

    package mutating func read(_ field: Int, from reader: inout ProtobufReader) throws(WireError) {
        switch field {
        case 1: group = try reader.varint()
        case 2: namespace = try reader.string()
        case 3: workflowID = try reader.string()
        case 4: runID = try reader.withBytes(RunID.init(raw:))
        case 5: name = try reader.string()
        default: throw reader.unknownField(in: "a checkpoint's key")
        }
    }

    package var key: CheckpointKey {
        get throws(WireError) {
            guard let runID else { throw WireError(.invalidValue, "a checkpoint without a run id") }
            return CheckpointKey(
                run: CheckpointRun(group: GroupID(group), run: RunKey(namespace, workflowID), runID: runID),
                name: ByteText(name))
        }
    }
}
