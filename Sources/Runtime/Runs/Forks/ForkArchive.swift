package import FlotillaIO
import FlotillaRaft
package import FlotillaValues

/// What a fork brings along of its source's steps that are in the history: whoever applies the command reads no history.
/// It holds where the source's state says that nothing of it is missing.
package struct ForkArchive: Hashable, Sendable {
    package struct Series: Hashable, Sendable {
        /// The step's.
        package var name: ByteText
        /// Where the source's archive ended when it was read.
        package var end: UInt64
        /// There were later ones than those that come along.
        package var isCut = false
        package var records: [CheckpointRecord] = []

        package init(name: ByteText, end: UInt64, isCut: Bool = false, records: [CheckpointRecord] = []) {
            self.name = name
            self.end = end
            self.isCut = isCut
            self.records = records
        }
    }

    /// The times of the values of one checkpoint or stream. See `Run.inheritedPositions`.
    package struct Positions: Hashable, Sendable {
        /// The most of a whole fork, because they stay in its state.
        package static let countMax = 50_000

        var name: ByteText
        var times: [Int64]

        package init(name: ByteText, times: [Int64]) { (self.name, self.times) = (name, times) }
    }

    /// How much may come along, in bytes, and how much of an input besides.
    package static let bytesMax = WorkflowLimits.payloadBytesMax - (512 << 10)
    package static let inputBytesBesides = 256 << 10
    /// What a record takes of that.
    package static func size(of record: CheckpointRecord) -> Int { record.value.count + 32 }

    /// By name.
    package var series: [Series] = []
    /// From `FeatureLevel.release4` on: the checkpoints and streams that steps have written to, which no replay repeats.
    package var values: [Series] = []
    /// From `FeatureLevel.release4` on: those that the function has written to.
    package var positions: [Positions] = []
    /// From `FeatureLevel.release4` on: the checkpoints and streams that steps have written to, and that did not fit.
    package var omitted: [ByteText] = []
    /// What was recorded before this time comes along.
    package var before: Int64
    /// At that time the step was recorded that the fork does again.
    package var isRecorded = false

    /// Whether nothing is missing that a run has recorded before a moment.
    package func covers(_ run: Run, before moment: Int64) -> Bool {
        guard moment <= before else { return false }
        let known = Dictionary(uniqueKeysWithValues: series.map { ($0.name, $0) })
        return run.archives?.members.allSatisfy { name, archive in
            known[name].map { $0.isCut || $0.end == archive.end } ?? false
        } ?? true
    }

    package init(series: [Series] = [], before: Int64, isRecorded: Bool = false) {
        self.series = series
        self.before = before
        self.isRecorded = isRecorded
    }
}

extension ForkArchive {
    package func write(to writer: inout ProtobufWriter) {
        for (field, series) in series.map({ (1, $0) }) + values.map({ (4, $0) }) {
            writer.message(field) { writer in
                writer.string(1, series.name.text)
                writer.varint(2, series.end)
                writer.bool(3, series.isCut)
                for record in series.records {
                    writer.message(4) { writer in
                        writer.varint(1, record.sequence)
                        writer.bytes(2, record.encoded)
                    }
                }
            }
        }
        writer.varintAlways(2, UInt64(bitPattern: before))
        writer.bool(3, isRecorded)
        for series in positions {
            writer.message(5) { writer in
                writer.string(1, series.name.text)
                writer.packed(2, series.times.map { UInt64(bitPattern: $0) })
            }
        }
        for name in omitted { writer.stringAlways(6, name.text) }
    }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(before: 0)
        while let field = try reader.next() {
            switch field {
            case 1:
                var inner = try reader.message()
                series.append(try Series(from: &inner))
            case 2: before = Int64(bitPattern: try reader.varint())
            case 3: isRecorded = try reader.bool()
            case 4:
                var inner = try reader.message()
                values.append(try Series(from: &inner))
            case 5:
                var inner = try reader.message()
                positions.append(try Positions(from: &inner))
            case 6: omitted.append(ByteText(try reader.string()))
            default: throw reader.unknownField(in: "what a fork brings along")
            }
        }
        guard [series, values].allSatisfy({ Set($0.map(\.name)).count == $0.count }) else {
            throw WireError(.invalidValue, "a fork brings a step along twice")
        }
    }
}

extension ForkArchive.Series {
    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(name: "", end: 0)
        while let field = try reader.next() {
            switch field {
            case 1: name = ByteText(try reader.string())
            case 2: end = try reader.varint()
            case 3: isCut = try reader.bool()
            case 4:
                var inner = try reader.message()
                records.append(try Self.record(from: &inner))
            default: throw reader.unknownField(in: "what a fork brings along of a step")
            }
        }
        var archive = StepArchive()
        for record in records {
            guard archive.takes(record.sequence, recordedAt: record.recordedAt) else {
                throw WireError(.invalidValue, "a fork brings records of step '\(name)' along that are out of order")
            }
            archive.add(record.sequence, recordedAt: record.recordedAt)
        }
    }

    private static func record(from reader: inout ProtobufReader) throws(WireError) -> CheckpointRecord {
        var (sequence, bytes) = (UInt64(0), [UInt8]())
        while let field = try reader.next() {
            switch field {
            case 1: sequence = try reader.varint()
            case 2: bytes = try reader.bytes()
            default: throw reader.unknownField(in: "a step that a fork brings along")
            }
        }
        return try CheckpointRecord(sequence: sequence, decoding: bytes)
    }
}

extension ForkArchive.Positions {
    fileprivate init(from reader: inout ProtobufReader) throws(WireError) {
        var (name, times) = ("", [UInt64]())
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: try reader.packed(into: &times)
            default: throw reader.unknownField(in: "the positions that a fork inherits")
            }
        }
        self.init(name: ByteText(name), times: times.map { Int64(bitPattern: $0) })
    }
}
