import FlotillaIO
import FlotillaRuns
package import FlotillaValues

extension WorkflowContext {
    /// Returns one of the run's transcripts. A new one is empty.
    public func transcript<Item>(_ name: String, of type: Item.Type = Item.self) -> WorkflowTranscript<Item> {
        WorkflowTranscript(name: name, execution: execution)
    }
}

/// A list that survives `continueAsNew`, and stores each item once, such as the messages of a conversation.
///
/// It behaves like a variable of the workflow function: a replay repeats the changes of the current execution, and
/// `continueAsNew` records them. Inside a step, its methods throw `WorkflowError` with `wrongState`.
public struct WorkflowTranscript<Item: Codable & Sendable>: Sendable {
    let name: String
    let execution: RunExecution

    /// Appends items.
    /// - Throws: `WorkflowError` with `unencodable`, or with `resultTooLarge` if the run's transcripts would exceed
    ///   8 MiB, or the items of this execution 3 MiB.
    public func append(_ items: [Item]) async throws {
        let list = try JSONText(verbatim: try encodeValue(items, "the items of transcript '\(name)'"))
        try execution.append(list.elements, toTranscript: name)
    }

    /// Returns all items. The run pauses if one does not decode.
    public func read() async throws -> [Item] {
        let json = try execution.transcript(name).bytes
        let items: [Item]
        do {
            items = try JSONCoding.decode([Item].self, from: json)
        } catch {
            throw execution.mismatch("an item of transcript '\(name)' is not a \(Item.self): \(error)")
        }
        try execution.check(.transcript, named: name, recorded: json, as: items)
        return items
    }

    /// Removes all items, for example to replace them with a summary.
    public func clear() async throws { try execution.clearTranscript(name) }
}

/// A transcript as the execution has it.
struct TranscriptState {
    /// This limit covers all transcripts of a run, because the run travels to its worker in one message.
    static let bytesMax = 8 << 20
    /// The items of an execution share a command with the next input.
    static let appendedBytesMax = 3 << 20

    var inherited: [JSONText] = []
    var inheritedBytes = 0
    var appended: [JSONText] = []
    var appendedBytes = 0
    var isCleared = false
}

extension RunExecution {
    package func transcript(_ name: String) throws -> JSONText {
        let key = try openTranscript(name)
        return .array(state.withLock { $0.transcripts[key] }.map { $0.inherited + $0.appended } ?? [])
    }

    /// With `clearing`, the items replace the present ones. A refusal changes nothing.
    package func append(_ items: [JSONText], toTranscript name: String, clearing: Bool = false) throws {
        let (key, bytes) = (try openTranscript(name), items.reduce(0) { $0 + $1.bytes.count + 1 })
        try state.withLock { state in
            var (appended, inherited) = (bytes, 0)
            for (other, transcript) in state.transcripts where !clearing || other != key {
                appended += transcript.appendedBytes
                inherited += transcript.inheritedBytes
            }
            guard appended <= TranscriptState.appendedBytesMax else {
                throw WorkflowError(
                    .resultTooLarge,
                    "one execution can append \(TranscriptState.appendedBytesMax) bytes to its transcripts; continue as new sooner"
                )
            }
            guard appended + inherited <= TranscriptState.bytesMax else {
                throw WorkflowError(
                    .resultTooLarge,
                    "the run's transcripts would exceed \(TranscriptState.bytesMax) bytes; clear one, and append a summary"
                )
            }
            if clearing { state.transcripts[key] = TranscriptState(isCleared: true) }
            state.transcripts[key, default: TranscriptState()].appended += items
            state.transcripts[key]?.appendedBytes += bytes
        }
    }

    package func clearTranscript(_ name: String) throws {
        let key = try openTranscript(name)
        state.withLock { $0.transcripts[key] = TranscriptState(isCleared: true) }
    }

    /// The first call decodes all transcripts, because they share their limits.
    private func openTranscript(_ name: String) throws -> ByteText {
        try checkName(name)
        try checkOutsideStep("a transcript")
        guard state.withLock({ $0.transcripts.isEmpty }) else { return ByteText(name) }
        try checkRelease4(for: "a transcript")
        guard recorded.steps[.movedTranscripts] == nil else {
            throw mismatch("this execution has passed transcript '\(name)' on; only the latest one can be replayed")
        }
        var all = [ByteText(name): TranscriptState()]
        for (name, payload) in recorded.transcripts {
            let list = try JSONText(verbatim: try readable(payload))
            all[ByteText(name), default: TranscriptState()].inherited += list.elements
            all[ByteText(name)]?.inheritedBytes += list.bytes.count - 1
        }
        state.withLock { $0.transcripts = all }
        return ByteText(name)
    }

    func transcriptChanges() throws -> [TranscriptChange] {
        let changed = state.withLock { $0.transcripts }.filter { $1.isCleared || !$1.appended.isEmpty }
        return try changed.sorted { $0.key < $1.key }.map { name, transcript in
            let items =
                transcript.appended.isEmpty
                ? [] : try environment.codec.encode(JSONText.array(transcript.appended).bytes)
            return TranscriptChange(name: name.text, items: items, clears: transcript.isCleared)
        }
    }
}
