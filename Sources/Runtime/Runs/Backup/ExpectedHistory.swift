import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The history that some runs must have, to check that a backup holds all of it. Not for a loop.
///
/// A backup has all runs before any history. A run's series are therefore packed until its first record arrives.
package struct ExpectedHistory: Sendable {
    /// The part of a series that has not been seen yet.
    private struct Rest {
        var sequences: Range<UInt64>
        /// How many records it has. Only a series of steps has fewer than it has sequence numbers.
        var count: UInt64
        var archive: StepArchive?
    }

    private struct Place {
        var chunk: UInt32
        var bytes: Range<UInt32>
    }

    private static let chunkBytes = 256 << 10

    private var missing: [CheckpointKey: Rest] = [:]
    /// The places of the packed runs, by the hash of their `CheckpointRun`.
    private var packed: [Int: Place] = [:]
    private var chunks: [[UInt8]] = []

    package init() {}

    mutating func expect(_ run: Run, _ key: RunKey, in group: GroupID) {
        guard run.hasHistory, case let all = run.historySeries.filter({ $0.count > 0 }), !all.isEmpty else { return }
        var writer = ProtobufWriter()
        writer.string(1, key.workflowID.text)
        for series in all {
            writer.varint(2, series.first)
            writer.varint(3, series.end)
            if let archive = series.archive { writer.message(4) { archive.write("", to: &$0) } }
            writer.stringAlways(5, series.name.text)
        }
        if (chunks.last?.count ?? Self.chunkBytes) + writer.bytes.count > Self.chunkBytes { chunks.append([]) }
        let (last, start) = (chunks.count - 1, chunks[chunks.count - 1].count)
        if last > 0, start == 0 { chunks[last].reserveCapacity(Self.chunkBytes) }
        chunks[last] += writer.bytes
        packed[run.checkpointRun(key, in: group).hashValue] = Place(
            chunk: UInt32(last), bytes: UInt32(start)..<UInt32(chunks[last].count))
    }

    private func unpack(_ place: Place) -> (workflowID: String, series: [HistorySeries]) {
        let bytes = chunks[Int(place.chunk)][Int(place.bytes.lowerBound)..<Int(place.bytes.upperBound)]
        var reader = ProtobufReader(Array(bytes))
        let blank = HistorySeries(name: "", end: 0)
        var (workflowID, all, series) = ("", [HistorySeries](), blank)
        do throws(WireError) {
            while let field = try reader.next() {
                switch field {
                case 1: workflowID = try reader.string()
                case 2: series.first = try reader.varint()
                case 3: series.end = try reader.varint()
                case 4:
                    var inner = try reader.message()
                    series.archive = try StepArchive.read(from: &inner).1
                default:
                    series.name = ByteText(try reader.string())
                    all.append(exchange(&series, with: blank))
                }
            }
        } catch {
            preconditionFailure("cannot decode what `expect` has packed: \(error)")
        }
        return (workflowID, all)
    }

    /// Call it before the first record.
    mutating func keep(_ runs: Set<CheckpointRun>) {
        let kept = Set(runs.lazy.map(\.hashValue))
        for hash in packed.keys.filter({ !kept.contains($0) }) { packed[hash] = nil }
    }

    /// Call it for the records of each series in ascending order.
    package mutating func note(_ change: CheckpointChange) {
        guard case .append(let key, let record) = change else { return }
        if let place = packed.removeValue(forKey: key.run.hashValue) {
            for series in unpack(place).series {
                missing[CheckpointKey(run: key.run, name: series.name)] = Rest(
                    sequences: series.first..<series.end, count: series.count, archive: series.archive)
            }
        }
        guard var rest = missing[key], rest.sequences.contains(record.sequence),
            rest.archive?.holds(record.sequence) ?? true
        else { return }
        rest.sequences = record.sequence + 1..<rest.sequences.upperBound
        rest.count -= 1
        missing[key] = rest.count == 0 ? nil : rest
    }

    /// The workflow IDs of the runs that lack a record.
    package var incompleteRuns: [String] {
        Set(missing.keys.map(\.run.run.workflowID.text) + packed.values.map { unpack($0).workflowID }).sorted()
    }
}
