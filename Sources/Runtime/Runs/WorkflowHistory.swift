public import FlotillaRaft
public import FlotillaValues

/// A run's history, or one page of it, with the run's start and outcome.
public struct WorkflowHistory: Hashable, Codable, Sendable {
    /// The run's type, version, status, and start and end times.
    public var info: WorkflowInfo
    /// The recorded size of the input, in bytes.
    public var inputBytes: Int
    /// The input as canonical JSON, or nil if values were not requested.
    @Base64 public var input: [UInt8]? = nil
    /// The recorded size of the output in bytes, or nil unless the run completed.
    public var outputBytes: Int?
    /// The output as JSON, or nil if values were not requested or the run has not completed.
    @Base64 public var output: [UInt8]? = nil
    /// The failure, or nil unless the run failed.
    public var failure: WorkflowFailure?
    /// The audit events of the run in chronological order: the first event and the most recent ones. Nil if no caller
    /// was authenticated.
    public var deeds: [WorkflowDeed]? = nil
    /// The version of the engine's replay rules that applies to the run. Nil means 1.
    public var semantics: Int? = nil
    /// The events, ordered by the group's clock.
    public var events: [WorkflowEvent]
    /// The calls of an open run that have started and have no outcome yet. A replay check needs them.
    /// Without values, only the last page has them, and only the steps.
    package var startedCalls: [StartedCall]? = nil
    /// Nil without values.
    package var headers: RunHeaders? = nil
    /// The cursor to pass as `after` for the next page, or nil on the last page.
    public var next: String?

    package init(
        info: WorkflowInfo, inputBytes: Int, input: [UInt8]? = nil, outputBytes: Int? = nil, output: [UInt8]? = nil,
        failure: WorkflowFailure? = nil, events: [WorkflowEvent], next: String? = nil
    ) {
        self.info = info
        self.inputBytes = inputBytes
        self.input = input
        self.outputBytes = outputBytes
        self.output = output
        self.failure = failure
        self.events = events
        self.next = next
    }
}

/// An event in a run's history. Times are by the group's clock, in nanoseconds since 1970.
public struct WorkflowEvent: Hashable, Codable, Sendable {
    /// The kind of an event, and the data that is specific to that kind.
    public enum Detail: Hashable, Codable, Sendable {
        /// A step succeeded on attempt number `attempt`, which took `duration`. `owner` recorded it with the fencing
        /// token `epoch`.
        case step(owner: NodeID, epoch: UInt64, attempt: Int, duration: Duration)
        /// A step failed permanently.
        case failedStep(owner: NodeID, epoch: UInt64, attempt: Int, duration: Duration, failure: WorkflowFailure)
        /// A timer was started. `firedAt` is nil until it fires.
        case sleep(deadline: Int64, firedAt: Int64?)
        /// The workflow function recorded a value under a key.
        case checkpoint
        /// A message from `sender` arrived. `failure` is set if the message rejects an awakeable.
        case message(WorkflowMessageKind, sender: String, failure: WorkflowFailure?)
        /// The workflow function received the message with this number. The number is nil if the wait timed out.
        case receipt(WorkflowMessageKind, message: UInt64?)
        /// The workflow function answered an update.
        case reply(failure: WorkflowFailure?)
        /// The workflow function created an awakeable.
        case awakeable
    }

    /// The name of the step or sleep, or the key of the checkpoint. For a message, its kind and name, such as
    /// "signal/approval".
    public var name: String
    /// Which use of the name this is, counted from 0 for each kind of event. A reply has the occurrence of its message.
    public var occurrence: UInt64
    /// The time of recording. For a sleep, this is its start.
    public var recordedAt: Int64
    /// The recorded size of the value, in bytes.
    public var bytes: Int
    /// The value as JSON. Nil for a sleep, or if values were not requested.
    @Base64 public var value: [UInt8]? = nil
    /// The authenticated sender of a message, in the format of `WorkflowDeed.principal`, or nil if it is unknown.
    public var principal: String? = nil
    /// A hash of the call's function and arguments, or of a sleep's duration. Nil if there is none, or without values.
    package var fingerprint: UInt64? = nil
    /// The headers of a message. Nil without values.
    package var headers: RunHeaders? = nil
    /// The attempt that has emitted a value of a stream, or that is retracted.
    package var source: StreamRecord.Source? = nil
    package var isRetraction: Bool? = nil
    /// The errors of a step's attempts. Nil without values.
    package var errors: [AttemptError]? = nil
    /// The kind of the event, and the data that is specific to that kind.
    public var detail: Detail

    /// "step", "sleep", "checkpoint", "message", "receipt", "reply" or "awakeable".
    public var kind: String {
        switch detail {
        case .step, .failedStep: "step"
        case .sleep: "sleep"
        case .checkpoint: "checkpoint"
        case .message: "message"
        case .receipt: "receipt"
        case .reply: "reply"
        case .awakeable: "awakeable"
        }
    }

    package init(name: String, occurrence: UInt64, recordedAt: Int64, bytes: Int, value: [UInt8]? = nil, detail: Detail)
    {
        self.name = name
        self.occurrence = occurrence
        self.recordedAt = recordedAt
        self.bytes = bytes
        self.value = value
        self.detail = detail
    }
}

extension WorkflowHistory {
    package init(_ run: Run, key: RunKey, withValues: Bool, events: [WorkflowEvent], next: String?) {
        info = WorkflowInfo(run, key: key)
        inputBytes = run.inputBytes
        input = withValues ? run.input : nil
        outputBytes = run.outputBytes
        output = withValues ? run.output : nil
        failure = run.failure
        deeds = run.deeds
        headers = withValues ? run.headers : nil
        semantics = Int(run.semantics.rawValue)
        self.events = events
        self.next = next
        guard withValues || next == nil, !run.status.isFinished else { return }
        startedCalls = StartedCall.all(of: run, withValues: withValues)
    }
}

/// A payload with the number, the error and the stack of a failed attempt.
package struct AttemptError: Hashable, Codable, Sendable {
    @Base64 package var payload: [UInt8]

    package init(payload: [UInt8]) { self.payload = payload }
}

/// A step or a wait that the history does not list as an event yet.
package struct StartedCall: Hashable, Codable, Sendable {
    /// Whether it waits for a message or a condition. Its key is then that of a `RunMessages.Ask`.
    package var isWait: Bool
    package var key: StepKey
    package var recordedAt: Int64
    package var fingerprint: UInt64

    package init(isWait: Bool, key: StepKey, recordedAt: Int64, fingerprint: UInt64) {
        (self.isWait, self.key, self.recordedAt, self.fingerprint) = (isWait, key, recordedAt, fingerprint)
    }

    /// Returns nil if there are none.
    static func all(of run: Run, withValues: Bool) -> [StartedCall]? {
        var calls: [StepKey: StartedCall] = [:]
        func add(_ key: StepKey, _ time: Int64, _ fingerprint: UInt64, isWait: Bool = false) {
            guard isWait || run.outcome(of: RecordKey(.step, key)) == nil else { return }
            calls[key] = StartedCall(
                isWait: isWait, key: key, recordedAt: time, fingerprint: withValues ? fingerprint : 0)
        }
        for (key, step) in run.progress where step.begunAt != 0 { add(key, step.begunAt, step.fingerprint) }
        run.attempts.visit { add($0, $1.failedAt, $1.fingerprint) }
        for (_, message) in run.relations?.outbox.elements ?? [] {
            if let key = message.step { add(key, message.createdAt, message.fingerprint) }
        }
        (withValues ? run.messages : nil)?.asks.visit { key, ask in
            let isOver = ConditionKey(ask: key).map { run.steps[$0.step] != nil } ?? (ask.outcome != nil)
            if !isOver { add(key, ask.recordedAt, 0, isWait: true) }
        }
        return calls.isEmpty ? nil : calls.values.sorted { $0.key < $1.key }
    }

    package func restore(in run: inout Run) {
        guard !isWait else {
            return run.withMessages { $0.asks.insert(RunMessages.Ask(recordedAt: recordedAt), for: key) }
        }
        run.progress[key] = StepProgress(
            value: [], attempt: 1, recordedAt: recordedAt, owner: NodeID(0), begunAt: recordedAt)
        run.progress[key]?.fingerprint = fingerprint
    }
}

/// An event's place in the order of a run's history.
package struct EventPosition: Hashable, Comparable, Sendable {
    package enum Kind: Int, Comparable {
        case step = 0
        case sleep, checkpoint, message, receipt, reply, awakeable
        package static func < (a: Kind, b: Kind) -> Bool { a.rawValue < b.rawValue }
    }

    package var time: Int64
    package var kind: Kind
    package var key: StepKey

    package static func < (a: EventPosition, b: EventPosition) -> Bool {
        (a.time, a.kind, a.key) < (b.time, b.kind, b.key)
    }

    package init(time: Int64, kind: Kind, key: StepKey) {
        self.time = time
        self.kind = kind
        self.key = key
    }
}

extension EventPosition {
    /// How a page names it.
    package var token: String { "\(time).\(kind.rawValue).\(key.occurrence).\(key.name)" }

    /// - Returns: nil unless the text is such a name.
    package init?(token: String) {
        let parts = token.split(separator: ".", maxSplits: 3, omittingEmptySubsequences: false)
        guard parts.count == 4, let time = Int64(parts[0]), let kind = Int(parts[1]).flatMap(Kind.init(rawValue:)),
            let occurrence = UInt64(parts[2]), !parts[3].isEmpty
        else { return nil }
        self.init(time: time, kind: kind, key: StepKey(String(parts[3]), occurrence))
    }
}
