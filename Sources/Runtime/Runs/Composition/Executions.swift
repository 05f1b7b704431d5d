import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

// Executions of a run have ids and histories of their own, and take messages over: see
// `CompositionOperation.Continuation`.

extension Run {
    /// A start with the same identity is the one that this run comes from.
    package var identity: SHA256Digest {
        content?.identity ?? Self.identity(type: type, contentType: contentType, input: input)
    }

    package static func identity(type: WorkflowType, contentType: String, input: [UInt8]) -> SHA256Digest {
        var writer = ProtobufWriter()
        writer.message(1) { type.write(to: &$0) }
        writer.string(2, contentType)
        writer.bytes(3, input)
        return SHA256Digest(of: writer.bytes)
    }

    /// Whether a start would have made this run.
    package func matches(_ start: WorkflowOperation.StartRun) -> Bool {
        guard relations?.parent == start.parent else { return false }
        if let origin = origin ?? content?.identity {
            return origin == Self.identity(type: start.type, contentType: start.contentType, input: start.input)
        }
        return type == start.type && input == start.input && contentType == start.contentType
    }

    /// Whether a start with this policy may take the run's ID.
    /// - Parameter parent: the step that starts a child. Its own child is kept, because a start may be sent twice.
    package func isReusable(by policy: StartOptions.IDReuse?, parent: RunRelations.Parent?) -> Bool {
        guard status.isFinished, status != .continued else { return false }
        var own = relations?.parent
        own?.retry = nil
        return (parent == nil || own != parent)
            && (policy == .always || policy == .ifUnsuccessful && status != .completed)
    }

    /// The history keeps the run's checkpoints under this id. Each execution has its own, and takes it along when it
    /// becomes a former one.
    package func checkpointRun(_ key: RunKey, in group: GroupID) -> CheckpointRun {
        var key = key
        let suffix = "~\(execution)"
        if status == .continued, key.workflowID.text.hasSuffix(suffix) {
            key.workflowID = ByteText(String(key.workflowID.text.dropLast(suffix.count)))
        }
        return CheckpointRun(group: group, run: key, runID: checkpointID ?? runID)
    }
}

extension RunMessages {
    /// For how long a sender who sends once only is remembered behind the execution that heard it, and an answer is
    /// kept, in nanoseconds.
    package static let memory: Int64 = 86_400 * 1_000_000_000
    /// Answers of former executions that are kept, the latest.
    package static let answersMax = 1_000
    /// The latest of those who send once only are remembered: an object that is called all the time has as many a
    /// day as calls.
    package static let singleSendersMax = 20_000

    /// Messages for the next execution: those that the body has not received, updates that it
    /// has not answered, and who has sent what.
    /// - Parameter keepsNames: the senders of answered updates keep the updates' names; see `Sender.number(naming:)`.
    package func continued(at time: Int64, keepsNames: Bool = false) -> RunMessages? {
        var next = RunMessages()
        var places: [StepKey: StepKey] = [:]
        for (name, box) in boxes.sorted() {
            guard let mailbox = Mailbox(name), mailbox.kind != .awakeable else { continue }
            for number in 0..<box.count {
                let key = StepKey(name.text, number)
                guard var message = messages[key],
                    message.takenAt == nil || mailbox.kind == .update && message.reply == nil
                else { continue }
                if mutated(.dropsWaitingMessages) { continue }
                message.takenAt = nil
                places[key] = next.add(message, to: mailbox)
            }
        }
        var answered = answers.members.filter { time - $0.value.recordedAt < Self.memory }
        // A busy object has thousands of senders, of which few change. So the map is edited, not rebuilt.
        next.senders = senders
        var singles: [(sentAt: Int64, name: ByteText)] = []
        senders.visit { name, sender in
            var sender = sender
            if let message = sender.message {
                if let reply = messages[message]?.reply { answered.append((name, reply)) }
                sender.message = places[message]
                if keepsNames, sender.message == nil, name.text.utf8.starts(with: "update/".utf8) {
                    sender.number = Sender.number(naming: message.name)
                }
                next.senders.insert(sender, for: name)
            }
            guard sender.message == nil, sender.isSingle(name) else { return }
            if time - sender.sentAt < Self.memory {
                singles.append((sender.sentAt, name))
            } else {
                next.senders.remove(name)
            }
        }
        if case let surplus = singles.count - Self.singleSendersMax, surplus > 0 {
            let latest = singles.map(\.sentAt).sorted()[surplus - 1]
            let oldest = singles.filter { $0.sentAt <= latest }.sorted { ($0.sentAt, $1.name) < ($1.sentAt, $0.name) }
            for (_, name) in oldest.prefix(surplus) { next.senders.remove(name) }
        }
        answered.sort { ($1.value.recordedAt, $1.key) < ($0.value.recordedAt, $0.key) }
        for (name, reply) in answered.prefix(Self.answersMax) { next.answers.insert(reply, for: name) }
        return next.senders.count == 0 && next.messages.count == 0 && next.answers.count == 0 ? nil : next
    }
}

extension RunMessages.Sender {
    /// An update's number is always 1. After its execution, that field holds a hash of its mailbox, because older workers
    /// reject a new field.
    fileprivate static func number(naming box: ByteText) -> UInt64 {
        StableHash.hash(Array(box.text.utf8)) >> 32 | 1 << 32
    }

    /// Whether an earlier execution has answered this update ID under another name.
    package func hasOtherName(than box: Mailbox) -> Bool {
        box.kind == .update && number >> 32 == 1 && number != Self.number(naming: box.text)
    }

    /// Whether no other message of this sender is to come: updates have an id each, and Flotilla makes names for
    /// senders that have none.
    fileprivate func isSingle(_ name: ByteText) -> Bool {
        // The usual case, without parsing. A combining mark after the slash makes the name no mailbox's.
        let (bytes, update) = (name.text.utf8, "update/".utf8)
        if bytes.starts(with: update), bytes.dropFirst(update.count).first ?? 0 < 0x80 { return true }
        guard let box = Mailbox(name) else { return false }
        return box.kind == .update || box.name.hasPrefix(Self.singlePrefix)
    }

    /// Names that Flotilla makes begin with this.
    package static let singlePrefix = "~"
}
