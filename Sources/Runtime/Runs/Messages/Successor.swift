import FlotillaActors
import FlotillaIO
import FlotillaValues

/// The start of a signal-with-start that found its run open. If the run ends without receiving the signal, the start
/// takes effect after all, as the run's next execution.
package struct Successor: Hashable, Sendable {
    var type: WorkflowType
    var input: [UInt8]
    /// Whether the start may also follow a run that completed.
    var followsSuccess: Bool
    /// The sender of the latest such signal, by mailbox. Unlike a message's number, it holds across executions.
    var senders: [ByteText: ByteText] = [:]
    /// The current execution is a successor. It gets another one only if it receives a signal, so the chain ends.
    var hasStarted = false
    var headers: RunHeaders?
}

extension Successor {
    func write(to writer: inout ProtobufWriter) {
        writer.message(1) { type.write(to: &$0) }
        writer.bytes(2, input)
        writer.bool(3, followsSuccess)
        for (box, sender) in senders.sorted(by: { $0.key < $1.key }) {
            writer.stringAlways(4, box.text)
            writer.stringAlways(5, sender.text)
        }
        writer.bool(6, hasStarted)
        if let headers { writer.bytes(7, headers.payload) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var type: WorkflowType?
        var headers: RunHeaders?
        var (input, followsSuccess, hasStarted) = ([UInt8](), false, false)
        var (box, senders) = ("", [ByteText: ByteText]())
        while let field = try reader.next() {
            switch field {
            case 1:
                var inner = try reader.message()
                type = try WorkflowType(from: &inner)
            case 2: input = try reader.bytes()
            case 3: followsSuccess = try reader.bool()
            case 4: box = try reader.string()
            case 5: senders[ByteText(box)] = ByteText(try reader.string())
            case 6: hasStarted = try reader.bool()
            case 7: headers = RunHeaders(payload: try reader.bytes())
            default: throw reader.unknownField(in: "the successor of a run")
            }
        }
        guard let type else { throw WireError(.invalidValue, "a successor without its type") }
        self.init(
            type: type, input: input, followsSuccess: followsSuccess, senders: senders, hasStarted: hasStarted,
            headers: headers)
    }
}

extension Run {
    /// Remembers a signal-with-start whose signal the open run has just got.
    mutating func expectSuccessor(_ start: WorkflowOperation.StartRun, box: Mailbox, sender: String) {
        guard let policy = start.options?.reuseID, policy != .never, relations?.parent == nil else { return }
        var next = Successor(type: start.type, input: start.input, followsSuccess: policy == .always)
        if successor(after: .success([])) != nil { next.followsSuccess = true }
        next.headers = start.headers
        next.senders = successor?.senders ?? [:]
        next.senders[box.text] = box.sender(sender)
        successor = next
    }

    /// Call this before a continuation, which forgets that a successor has received a signal.
    mutating func carrySuccessorOver() {
        guard successor?.senders.keys.contains(where: { messages?.boxes[$0]?.takenCount ?? 0 > 0 }) == true else {
            return
        }
        successor?.hasStarted = false
    }

    /// The type of a start whose signal the run has not received.
    var pendingStart: WorkflowType? {
        successor?.senders.values.contains(where: isUnread) == true ? successor?.type : nil
    }

    private func isUnread(from sender: ByteText) -> Bool {
        messages?.senders[sender]?.message.map { messages?.messages[$0]?.takenAt == nil } ?? false
    }

    /// The start that follows if the function ends with this result.
    func successor(after result: RunResult) -> Successor? {
        guard let successor, cancellation == nil, let messages else { return nil }
        if case .success = result, !successor.followsSuccess { return nil }
        let isOwed = successor.senders.contains { box, sender in
            isUnread(from: sender) && (!successor.hasStarted || messages.boxes[box]?.takenCount ?? 0 > 0)
        }
        return isOwed ? successor : nil
    }
}

extension WorkflowState {
    /// Ends the current execution with its result, and starts the successor under the same run ID.
    mutating func begin(_ successor: Successor, of key: RunKey, after result: RunResult, _ context: ApplyContext) {
        guard let (runID, execution) = runs.read(key, { ($0.runID, $0.execution) }) else { return }
        transition(key) { [timeoutClock] run in
            if case .success(let output) = result { run.output = output }
            if case .failure(let failure) = result { run.failure = failure }
            run.successor?.hasStarted = true
            if let gate = run.gate, gate.phase == .admitted, gate.timeout > 0 {
                run.gate?.dueAt = timeoutClock.deadline(after: gate.timeout, context)
            }
        }
        let formerID = RunID(derivedFrom: runID, execution: execution)
        beginNextExecution(of: key, type: successor.type, input: successor.input, formerID: formerID, context)
        if runs.read(key, { $0.headers != successor.headers }) == true {
            update(key) { $0.headers = successor.headers }
        }
    }
}

extension RunID {
    /// An ID that every replica computes alike.
    fileprivate init(derivedFrom run: RunID, execution: UInt64) {
        let digest = SHA256Digest(of: run.bytes + Array("\(execution)".utf8)).bytes
        func number(_ bytes: some Sequence<UInt8>) -> UInt64 { bytes.reduce(0) { $0 << 8 | UInt64($1) } }
        self.init(
            milliseconds: Int64(number(run.bytes.prefix(6))), random: (number(digest[0..<8]), number(digest[8..<16])))
    }
}
