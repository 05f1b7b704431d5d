import FlotillaActors
import FlotillaIO
package import FlotillaValues

// A transcript has one record for each execution that has appended to it. The records move from execution to execution,
// so each item is stored once, and retention never removes it from an open run.

/// The items that an execution has appended to a transcript.
package struct TranscriptChange: Hashable, Sendable {
    package var name: String
    /// A payload with a JSON array. Empty if there are no items.
    package var items: [UInt8]
    /// Whether the earlier items are removed.
    package var clears: Bool

    package init(name: String, items: [UInt8], clears: Bool) {
        (self.name, self.items, self.clears) = (name, items, clears)
    }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, name)
        writer.bytes(2, items)
        writer.varint(3, clears ? 1 : 0)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(name: "", items: [], clears: false)
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: items = try reader.bytes()
            case 3: clears = try reader.varint() != 0
            default: throw reader.unknownField(in: "a transcript of continueRun")
            }
        }
    }
}

extension StepKey {
    fileprivate static let transcriptPrefix = InnerKey.text("transcript/")

    /// Marks a former execution that lacks the items which it began with.
    package static let movedTranscripts = StepKey(InnerKey.text("moved transcripts"), 0)

    fileprivate static func transcript(_ name: String, execution: UInt64 = 0) -> StepKey {
        StepKey(transcriptPrefix + name, execution)
    }

    var isTranscript: Bool { name.text.utf8.starts(with: Self.transcriptPrefix.utf8) }
}

extension Run {
    var transcriptRecords: [(key: StepKey, step: Step)] {
        guard execution > 1 else { return [] }
        var found: [(key: StepKey, step: Step)] = []
        steps.visit { if $0.isTranscript { found.append(($0, $1)) } }
        return found
    }

    /// The payloads of all transcripts. Those of one name are in order.
    package var transcripts: [(name: String, payload: [UInt8])] {
        transcriptRecords.sorted { $0.key < $1.key }.map { key, step in
            (
                String(decoding: key.name.text.utf8.dropFirst(StepKey.transcriptPrefix.utf8.count), as: UTF8.self),
                step.value
            )
        }
    }

    mutating func takeTranscripts(from former: inout Run, applying changes: [TranscriptChange], _ context: ApplyContext)
    {
        let records = former.transcriptRecords
        let cleared = Set(changes.filter(\.clears).map { StepKey.transcript($0.name).name })
        for (key, step) in records {
            former.steps.remove(key)
            if !cleared.contains(key.name) { steps.insert(step, for: key) }
        }
        if !records.isEmpty { former.record(Array("true".utf8), as: .movedTranscripts, context) }
        for change in changes where !change.items.isEmpty {
            record(change.items, as: .transcript(change.name, execution: former.execution), context)
        }
    }
}
