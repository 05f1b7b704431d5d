import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Hands a run's messages to its `receive` calls: each mailbox in order of arrival, and each message once. A message is
/// consumed only when it is delivered, so a cancelled wait consumes nothing.
struct Inbox {
    private var recorded: RunMessages?
    /// The messages that have arrived since this execution began.
    private var arrived: [StepKey: RecordedOutcome] = [:]
    /// The number of the next message to deliver, by mailbox.
    private var next: [ByteText: UInt64] = [:]
    /// The waiting calls of each mailbox, by occurrence, which is call order. The first gets the next message.
    private var receivers: [ByteText: OrderedMap<UInt64, StepKey>] = [:]

    init(_ recorded: RunMessages?) { self.recorded = recorded }

    /// A snapshot has replaced the state, so any message may have arrived.
    mutating func replace(by messages: RunMessages?) { (recorded, arrived) = (messages, [:]) }

    /// Adds a message that has arrived.
    /// - Returns: the call that gets it now.
    mutating func add(_ message: StepKey, _ outcome: RecordedOutcome) -> StepKey? {
        arrived[message] = outcome
        return message.occurrence == next[message.name] ?? 0 ? receivers[message.name]?.first?.value : nil
    }

    /// Adds a call that waits for the next message of a mailbox.
    /// - Returns: its outcome, if there is one.
    mutating func wait(_ call: StepKey) -> RecordedOutcome? {
        receivers[call.name, default: OrderedMap()].insert(call, for: call.occurrence)
        return outcome(of: call)
    }

    /// Removes a waiting call.
    /// - Returns: the call that is first now.
    mutating func remove(_ call: StepKey) -> StepKey? {
        receivers[call.name]?.remove(call.occurrence)
        guard let first = receivers[call.name]?.first?.value else {
            receivers[call.name] = nil
            return nil
        }
        return first
    }

    /// Whether another call gets a mailbox's next message before this one.
    func isQueued(_ call: StepKey) -> Bool { receivers[call.name]?.first.map { $0.key < call.occurrence } ?? false }

    /// Returns the recorded outcome of a call, or the message that it would get.
    func outcome(of call: StepKey) -> RecordedOutcome? {
        if let known = recorded?.receipt(of: call), let time = recorded?.asks[call]?.recordedAt {
            return RecordedOutcome(place: place(of: call, time), outcome: .receipt(known))
        }
        guard !isQueued(call) else { return nil }
        let key = StepKey(call.name.text, next[call.name] ?? 0)
        if let message = arrived[key] {
            return RecordedOutcome(place: place(of: call, message.place.time), outcome: message.outcome)
        }
        return recorded?.messages[key].map { message in
            RecordedOutcome(
                place: place(of: call, message.sentAt),
                outcome: .receipt(
                    .message(key.occurrence, message.content, sender: message.sender, headers: message.headers)))
        }
    }

    func hasReceipt(_ call: StepKey) -> Bool { recorded?.asks[call]?.outcome != nil }

    func deliveredCount(in box: ByteText) -> UInt64 { next[box] ?? 0 }

    /// Whether a mailbox has a message that was not delivered.
    func hasNext(in box: ByteText) -> Bool {
        let key = StepKey(box.text, next[box] ?? 0)
        return arrived[key] != nil || recorded?.messages[key] != nil
    }

    typealias Waiting = (mailbox: ByteText, time: Int64)

    /// Returns the earliest signal or update that was not delivered.
    /// - Parameter boxes: nil for all, but first those that the function has read.
    func earliest(in boxes: Set<ByteText>? = nil) -> Waiting? {
        if boxes == nil, let message = earliest(in: Set(next.keys)) { return message }
        // A worker gets the messages that came while its task was waiting as arrivals.
        let names = boxes ?? Set(arrived.keys.map(\.name)).union(recorded?.boxes.members.map(\.key) ?? [])
        return names.sorted().compactMap { box -> Waiting? in
            guard Mailbox(box)?.kind != .awakeable else { return nil }
            let key = StepKey(box.text, next[box] ?? 0)
            return (arrived[key]?.place.time ?? recorded?.messages[key]?.sentAt).map { (box, $0) }
        }.min { $0.time < $1.time }
    }

    /// The payload of the next message of a mailbox, if that has arrived.
    func nextValue(in box: ByteText) -> [UInt8]? {
        let key = StepKey(box.text, next[box] ?? 0)
        if case .receipt(.message(_, let content, _, _))? = arrived[key]?.outcome { return content.value }
        return recorded?.messages[key]?.content.value
    }

    private func place(of call: StepKey, _ time: Int64) -> EventPosition {
        EventPosition(time: time, kind: .receipt, key: call)
    }

    /// The outcome of a call was delivered.
    mutating func take(_ receipt: MessageReceipt, for call: StepKey) {
        guard case .message(let number, _, _, _) = receipt, Mailbox(call.name)?.kind != .awakeable else { return }
        next[call.name] = number + 1
        arrived[StepKey(call.name.text, number)] = nil
    }
}
