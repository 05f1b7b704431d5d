import FlotillaIO
package import FlotillaValues

/// The content of a message: a value in JSON, or why there is none.
package enum MessageContent: Hashable, Sendable {
    case value([UInt8])
    case failure(WorkflowFailure)

    package var value: [UInt8]? {
        if case .value(let value) = self { value } else { nil }
    }

    package var failure: WorkflowFailure? {
        if case .failure(let failure) = self { failure } else { nil }
    }

    package var byteCount: Int {
        switch self {
        case .value(let value): value.count
        case .failure(let failure): failure.message.utf8.count
        }
    }
}

/// Messages to a run, what it has received of them, and what it answered. A part of the run: it goes where the run
/// goes. Times are the group's, in nanoseconds since 1970.
///
/// Received messages stay, as the results of steps do: the next owner's body receives them again.
package struct RunMessages: Sendable {
    package struct Message: Hashable, Sendable {
        package var content: MessageContent
        /// A name of the sender's choice. An update's is its id.
        package var sender: String
        package var sentAt: Int64
        /// Nil while it waits for the body.
        package var takenAt: Int64?
        /// An update's.
        package var reply: Reply?
        /// Who sent it; empty where nobody is known.
        package var principal = ""
        package var headers: RunHeaders?

        var byteCount: Int { content.byteCount + (headers?.payload.count ?? 0) }

        package init(
            content: MessageContent, sender: String, sentAt: Int64, takenAt: Int64? = nil, reply: Reply? = nil,
            principal: String = "", headers: RunHeaders? = nil
        ) {
            self.headers = headers
            self.content = content
            self.sender = sender
            self.sentAt = sentAt
            self.takenAt = takenAt
            self.reply = reply
            self.principal = principal
        }
    }

    package struct Reply: Hashable, Sendable {
        package var content: MessageContent
        package var recordedAt: Int64

        package init(content: MessageContent, recordedAt: Int64) {
            self.content = content
            self.recordedAt = recordedAt
        }
    }

    /// The messages of a mailbox are numbered from 0, in their order.
    package struct Box: Hashable, Sendable {
        package var count: UInt64 = 0
        /// How many of them the body has received.
        package var takenCount: UInt64 = 0
    }

    /// The last message of a sender; all before it were heard as well.
    package struct Sender: Hashable, Sendable {
        package var number: UInt64
        /// Nil where a former execution has received it.
        package var message: StepKey?
        package var sentAt: Int64
    }

    /// The body asked for the next message of a mailbox, or waited for a condition with a time limit. Asks of a mailbox
    /// are numbered from 0.
    package struct Ask: Hashable, Sendable {
        package enum Outcome: Hashable, Sendable {
            /// The number of the message that it got.
            case message(UInt64)
            case timedOut
        }

        /// Nil where it waits as long as it takes.
        package var deadline: Int64?
        package var outcome: Outcome?
        /// The time of the outcome; before it, when the wait began.
        package var recordedAt: Int64
    }

    package struct Awakeable: Hashable, Sendable {
        /// Whoever completes it knows this.
        package var secret: [UInt8]
        package var createdAt: Int64
        /// When its time is over, whatever is heard of it.
        package var deadline: Int64?
        /// How long nothing may be heard of it, in nanoseconds.
        package var silence: Int64?
        /// When that is over.
        package var silentUntil: Int64?

        package var end: Int64? { [deadline, silentUntil].compactMap(\.self).min() }

        package init(
            secret: [UInt8], createdAt: Int64, deadline: Int64? = nil, silence: Int64? = nil, silentUntil: Int64? = nil
        ) {
            self.secret = secret
            self.createdAt = createdAt
            self.deadline = deadline
            self.silence = silence
            self.silentUntil = silentUntil
        }
    }

    package var messages = BucketedMap<StepKey, Message>()
    package var boxes = BucketedMap<ByteText, Box>()
    package var senders = BucketedMap<ByteText, Sender>()
    package var asks = BucketedMap<StepKey, Ask>()
    package var awakeables = BucketedMap<StepKey, Awakeable>()
    /// Answers that former executions gave not long ago, by sender.
    package var answers = BucketedMap<ByteText, Reply>()

    // MARK: Computed

    /// How many messages wait for the body, and their bytes.
    package private(set) var waitingCount = 0
    package private(set) var waitingBytes = 0
    /// The part of those that answers awakeables. The function may never ask for a late answer.
    private(set) var waitingAnswerCount = 0
    private(set) var waitingAnswerBytes = 0

    /// How many things it holds, as far as their number grows.
    package var recordCount: Int { messages.count + asks.count + awakeables.count }

    /// How much of it the body meets again.
    package var metCount: UInt64 {
        var count = UInt64(awakeables.count)
        asks.visit { _, ask in count += ask.outcome == nil ? 0 : 1 }
        messages.visit { _, message in count += message.reply == nil ? 0 : 1 }
        return count
    }

    /// Which message the next ask of a mailbox gets; nil while there is none.
    package func next(in box: Mailbox) -> UInt64? {
        let known = boxes[box.text] ?? Box()
        let next = box.kind == .awakeable ? 0 : known.takenCount
        return next < known.count ? next : nil
    }

    /// The message that an ask got, or that its time was over.
    /// - Returns: nil while it has no outcome.
    package func receipt(of ask: StepKey) -> MessageReceipt? {
        switch asks[ask]?.outcome {
        case nil: return nil
        case .timedOut?: return .timedOut
        case .message(let number)?:
            let key = StepKey(ask.name.text, number)
            guard let message = messages[key] else { preconditionFailure("message \(key) is gone") }
            return .message(number, message.content, sender: message.sender, headers: message.headers)
        }
    }

    /// When the time of an ask is over, or that of the awakeable which it waits for; nil where both have none.
    package func end(of ask: StepKey) -> Int64? {
        let awakeable = Mailbox(ask.name).flatMap(\.awakeable).flatMap { awakeables[$0]?.end }
        return [asks[ask]?.deadline, awakeable].compactMap(\.self).min()
    }

    // MARK: Changes

    /// Adds a message at the end of its mailbox.
    package mutating func add(_ message: Message, to box: Mailbox) -> StepKey {
        var known = boxes[box.text] ?? Box()
        let key = StepKey(box.text.text, known.count)
        known.count += 1
        boxes.insert(known, for: box.text)
        restore(message, for: key)
        return key
    }

    package mutating func restore(_ message: Message, for key: StepKey) {
        messages.insert(message, for: key)
        guard message.takenAt == nil else { return }
        addWaiting(1, bytes: message.byteCount, in: key.name)
    }

    private mutating func addWaiting(_ count: Int, bytes: Int, in box: ByteText) {
        waitingCount += count
        waitingBytes += bytes
        guard Mailbox(box)?.kind == .awakeable else { return }
        waitingAnswerCount += count
        waitingAnswerBytes += bytes
    }

    /// Hands a message to an ask.
    /// - Parameter askedAt: the time of the run's last record. It becomes `takenAt` instead of the position `time`.
    package mutating func take(_ number: UInt64, for ask: StepKey, at time: Int64, askedAt: Int64? = nil) {
        let key = StepKey(ask.name.text, number)
        let bytes = messages.update(key) { message -> Int? in
            guard message.takenAt == nil else { return nil }
            message.takenAt = askedAt ?? time
            return message.byteCount
        }
        guard let bytes else { preconditionFailure("there is no message \(key)") }
        if let bytes {
            addWaiting(-1, bytes: -bytes, in: ask.name)
            boxes.update(ask.name) { $0.takenCount = number + 1 }
        }
        end(ask, with: .message(number), at: time)
    }

    /// A time at or after the run's last record when an ask took its message. Earlier versions have not stored one.
    package func timeOfTaking(_ ask: StepKey) -> Int64? {
        guard let known = asks[ask], case .message(let number)? = known.outcome,
            let time = messages[StepKey(ask.name.text, number)]?.takenAt, time > known.recordedAt
        else { return nil }
        return time
    }

    package mutating func end(_ ask: StepKey, with outcome: Ask.Outcome, at time: Int64) {
        var known = asks[ask] ?? Ask(recordedAt: time)
        known.outcome = outcome
        known.recordedAt = time
        asks.insert(known, for: ask)
    }
}

/// The outcome of an ask for a message.
package enum MessageReceipt: Hashable, Sendable {
    case message(UInt64, MessageContent, sender: String, headers: RunHeaders? = nil)
    case timedOut
}

extension Run {
    package var hasHeaders: Bool {
        var found = headers != nil
        messages?.messages.visit { found = found || $1.headers != nil }
        return found || relations?.outbox.elements.contains { $0.value.headers != nil } == true
    }

    /// Changes what the run was told, in its place. Most runs are told nothing, and have none of it.
    package mutating func withMessages<Result>(_ body: (inout RunMessages) -> Result) -> Result {
        // Out and in again: a copy held meanwhile would make the change copy its pieces.
        var own = messages ?? RunMessages()
        messages = nil
        defer { messages = own }
        return body(&own)
    }
}

extension RunMessages.Message {
    /// Why an update was rejected as undecodable or by a validator. The function's own rejections have other types.
    package var earlyRejection: WorkflowFailure? {
        let type = WorkflowFailure(WorkflowError(.undecodableInput, "")).type
        return reply?.content.failure.flatMap {
            $0.type == type || $0.type == WorkflowFailure.invalidUpdateType ? $0 : nil
        }
    }
}
