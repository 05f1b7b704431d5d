import FlotillaIO
import FlotillaRaft
public import FlotillaRuns
package import FlotillaValues

/// A run's history as the HTTP interface shows it, and as `flotilla workflow history --json` writes it.
package enum HistoryJSON {
    package static func value(_ history: WorkflowHistory) -> JSONText {
        .object([
            "workflow": .object(header(history)), "events": .array(history.events.map(value)),
            "next": history.next.map(JSONText.string) ?? .null,
        ])
    }

    private static func header(_ history: WorkflowHistory) -> [String: JSONText] {
        var object = WorkflowJSON.members(history.info)
        object["inputBytes"] = .integer(Int64(history.inputBytes))
        if let bytes = history.outputBytes { object["outputBytes"] = .integer(Int64(bytes)) }
        if let deeds = history.deeds { object["deeds"] = .array(deeds.map(value)) }
        if let semantics = history.semantics { object["semantics"] = .integer(Int64(semantics)) }
        if let calls = history.startedCalls { object["startedCalls"] = .array(calls.map(value)) }
        if let headers = history.headers { object["headers"] = WorkflowJSON.document(headers.payload) }
        if let input = history.input { object["input"] = WorkflowJSON.document(input) }
        WorkflowJSON.addEnd(output: history.output, failure: history.failure, to: &object)
        return object
    }

    private static func value(_ deed: WorkflowDeed) -> JSONText {
        .object([
            "kind": .string("\(deed.kind)"), "principal": .string(deed.principal),
            "time": WorkflowJSON.time(deed.doneAt),
        ])
    }

    private static func value(_ call: StartedCall) -> JSONText {
        var object: [String: JSONText] = [
            "kind": .string(call.isWait ? "wait" : "step"), "name": .string(call.key.name.text),
            "occurrence": WorkflowJSON.number(call.key.occurrence), "time": WorkflowJSON.time(call.recordedAt),
            "timeNanoseconds": .integer(call.recordedAt % 1_000),
        ]
        if call.fingerprint != 0 { object["fingerprint"] = .string(String(call.fingerprint, radix: 16)) }
        return .object(object)
    }

    private static func value(_ event: WorkflowEvent) -> JSONText {
        var object: [String: JSONText] = [
            "kind": .string(event.kind), "name": .string(event.name),
            "occurrence": WorkflowJSON.number(event.occurrence),
        ]
        // Times order the outcomes of a replay, and those of one batch are a nanosecond apart. Timestamps keep their
        // released format, so the rest has a member of its own.
        func addTime(_ name: String, _ time: Int64) {
            object[name] = WorkflowJSON.time(time)
            if time % 1_000 > 0 { object[name + "Nanoseconds"] = .integer(time % 1_000) }
        }
        addTime("time", event.recordedAt)
        if let fingerprint = event.fingerprint { object["fingerprint"] = .string(String(fingerprint, radix: 16)) }
        object["errors"] = event.errors.map { .array($0.map { WorkflowJSON.document($0.payload) }) }
        switch event.detail {
        case .step(let owner, let epoch, let attempt, let duration):
            object["owner"] = WorkflowJSON.number(owner.rawValue)
            object["epoch"] = WorkflowJSON.number(epoch)
            object["attempt"] = .integer(Int64(attempt))
            object["durationNanoseconds"] = .integer(duration.clampedNanoseconds)
        case .failedStep(let owner, let epoch, let attempt, let duration, let failure):
            object["owner"] = WorkflowJSON.number(owner.rawValue)
            object["epoch"] = WorkflowJSON.number(epoch)
            object["attempt"] = .integer(Int64(attempt))
            object["durationNanoseconds"] = .integer(duration.clampedNanoseconds)
            WorkflowJSON.addEnd(output: nil, failure: failure, to: &object)
            // The error itself, without which a replay would throw another one.
            if let value = event.value { object["value"] = WorkflowJSON.document(value) }
            return .object(object)
        case .sleep(let deadline, let firedAt):
            object["deadline"] = WorkflowJSON.time(deadline)
            if let firedAt { addTime("firedAt", firedAt) }
            return .object(object)
        case .checkpoint:
            object["retraction"] = event.isRetraction.map(JSONText.bool)
            object["source"] = event.source.map { source in
                .object([
                    "step": .string(source.step.name.text), "occurrence": WorkflowJSON.number(source.step.occurrence),
                    "first": WorkflowJSON.number(source.first),
                ])
            }
        case .message(_, let sender, let failure):
            object["sender"] = .string(sender)
            if let headers = event.headers { object["headers"] = WorkflowJSON.document(headers.payload) }
            if let principal = event.principal { object["principal"] = .string(principal) }
            WorkflowJSON.addEnd(output: nil, failure: failure, to: &object)
        case .reply(let failure): WorkflowJSON.addEnd(output: nil, failure: failure, to: &object)
        case .receipt(_, let message):
            if let message { object["message"] = WorkflowJSON.number(message) }
            return .object(object)
        case .awakeable: return .object(object)
        }
        object["bytes"] = .integer(Int64(event.bytes))
        if let value = event.value { object["value"] = WorkflowJSON.document(value) }
        return .object(object)
    }
}

extension WorkflowHistory {
    /// Parses the output of `flotilla workflow history ID --json`.
    /// - Throws: `WorkflowError` with `invalidInput` and a message that names the missing field.
    public init(json bytes: [UInt8]) throws {
        let document: [String: JSONText]
        do throws(JSONError) {
            document = try JSONText(verbatim: bytes).members
        } catch {
            throw HistoryField.error("is not JSON: \(error.message)")
        }
        let run = try HistoryField(document["workflow"], "workflow")
        guard let runID = RunID(try run.text("run")), let status = WorkflowStatus(name: try run.text("status")) else {
            throw HistoryField.error("has no run ID, or a status that this version does not know")
        }
        var info = WorkflowInfo(
            workflowID: try run.text("id"), runID: runID, type: try run.text("type"),
            version: UInt32(clamping: try run.number("version")), status: status, startedAt: try run.time("startedAt"))
        if run.has("finishedAt") { info.finishedAt = try run.time("finishedAt") }
        if run.has("execution") { info.execution = .init(clamping: try run.number("execution")) }
        if run.has("parent") { info.parent = try run.text("parent") }
        if run.has("owner") { info.owner = NodeID(try run.number("owner")) }
        guard let events = document["events"] else { throw HistoryField.error("has no events") }
        self.init(
            info: info, inputBytes: Int(clamping: try run.number("inputBytes")), input: run.bytes("input"),
            outputBytes: run.has("outputBytes") ? Int(clamping: try run.number("outputBytes")) : nil,
            output: run.bytes("output"), failure: try run.failure,
            events: try events.elements.map { try WorkflowEvent(HistoryField($0, "an event")) },
            next: try document["next"]?.value.text)
        headers = run.bytes("headers").map(RunHeaders.init(payload:))
        if run.has("semantics") { semantics = Int(clamping: try run.number("semantics")) }
        if run.has("startedCalls") {
            startedCalls = try run.elements("startedCalls").map { element in
                let field = try HistoryField(element, "a started call")
                return StartedCall(
                    isWait: try field.text("kind") == "wait",
                    key: StepKey(try field.text("name"), try field.number("occurrence")),
                    recordedAt: try field.time("time"), fingerprint: try field.fingerprint ?? 0)
            }
        }
        if run.has("deeds") {
            deeds = try run.elements("deeds").map { try WorkflowDeed(HistoryField($0, "a deed")) }
        }
    }
}

extension WorkflowDeed {
    fileprivate init(_ field: HistoryField) throws {
        let name = try field.text("kind")
        guard let kind = Kind(name: name) else {
            throw HistoryField.error("has an audit event of kind '\(name)', which this version does not know")
        }
        self.init(kind, by: try field.text("principal"), at: try field.time("time"))
    }
}

extension WorkflowEvent {
    fileprivate init(_ field: HistoryField) throws {
        let name = try field.text("name")
        let detail: Detail
        switch try field.text("kind") {
        case "step":
            let (owner, epoch) = (NodeID(try field.number("owner")), try field.number("epoch"))
            let attempt = Int(clamping: try field.number("attempt"))
            let duration = Duration.nanoseconds(Int64(clamping: try field.number("durationNanoseconds")))
            if let failure = try field.failure {
                detail = .failedStep(
                    owner: owner, epoch: epoch, attempt: attempt, duration: duration, failure: failure)
            } else {
                detail = .step(owner: owner, epoch: epoch, attempt: attempt, duration: duration)
            }
        case "sleep":
            detail = .sleep(
                deadline: try field.time("deadline"), firedAt: field.has("firedAt") ? try field.time("firedAt") : nil)
        case "checkpoint": detail = .checkpoint
        case "message":
            detail = .message(try Self.messageKind(name), sender: try field.text("sender"), failure: try field.failure)
        case "receipt":
            detail = .receipt(
                try Self.messageKind(name), message: field.has("message") ? try field.number("message") : nil)
        case "reply": detail = .reply(failure: try field.failure)
        case "awakeable": detail = .awakeable
        case let kind: throw HistoryField.error("has an event of kind '\(kind)', which this version does not know")
        }
        self.init(
            name: name, occurrence: try field.number("occurrence"), recordedAt: try field.time("time"),
            bytes: field.has("bytes") ? Int(clamping: try field.number("bytes")) : 0, value: field.bytes("value"),
            detail: detail)
        fingerprint = try field.fingerprint
        headers = field.bytes("headers").map(RunHeaders.init(payload:))
        if field.has("principal") { principal = try field.text("principal") }
    }
}

extension WorkflowEvent {
    fileprivate static func messageKind(_ name: String) throws -> WorkflowMessageKind {
        guard let box = Mailbox(ByteText(name)) else {
            throw HistoryField.error("has a message of the unknown kind '\(name)'")
        }
        return box.kind
    }
}

/// An object of a history in JSON, whose members must be there.
private struct HistoryField {
    private let members: [String: JSONText]
    private let name: String

    init(_ value: JSONText?, _ name: String) throws {
        guard let value else { throw Self.error("has no \(name)") }
        members = value.members
        self.name = name
    }

    static func error(_ what: String) -> WorkflowError { WorkflowError(.invalidInput, "the history \(what)") }

    func has(_ member: String) -> Bool { members[member] != nil }

    func elements(_ member: String) -> [JSONText] { members[member]?.elements ?? [] }

    func bytes(_ member: String) -> [UInt8]? { members[member]?.bytes }

    private func value(_ member: String) -> JSONValue? { members[member].flatMap { try? $0.value } }

    func text(_ member: String) throws -> String {
        guard let text = value(member)?.text else { throw Self.error("has no text '\(member)' in \(name)") }
        return text
    }

    func number(_ member: String) throws -> UInt64 {
        switch value(member) {
        case .integer(let number)? where number >= 0: return UInt64(number)
        case .unsigned(let number)?: return number
        default: throw Self.error("has no number '\(member)' in \(name)")
        }
    }

    /// Nil where there is none.
    var failure: WorkflowFailure? {
        get throws {
            guard has("failure") else { return nil }
            let failure = try HistoryField(members["failure"], "\(name).failure")
            return WorkflowFailure(type: try failure.text("type"), message: try failure.text("message"))
        }
    }

    /// Nil where there is none.
    var fingerprint: UInt64? {
        get throws {
            guard has("fingerprint") else { return nil }
            guard let number = UInt64(try text("fingerprint"), radix: 16) else {
                throw Self.error("has a fingerprint in \(name) that is not hexadecimal")
            }
            return number
        }
    }

    func time(_ member: String) throws -> Int64 {
        guard let time = WallTime(rfc3339: try text(member)) else {
            throw Self.error("has no time '\(member)' in \(name)")
        }
        let rest = has(member + "Nanoseconds") ? try number(member + "Nanoseconds") : 0
        return time.nanoseconds &+ Int64(rest % 1_000)
    }
}
