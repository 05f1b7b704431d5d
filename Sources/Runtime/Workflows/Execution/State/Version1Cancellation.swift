import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The cancellation rules of `SemanticsVersion.v1`: exactly one call observes the cancellation, and its name is recorded.
/// Only runs that began before version 0.2.0 use them.
struct Version1Cancellation {
    /// The recorded call, once the function has made it in this execution.
    private var call: RecordKey?
    private var recordedName = ""
    /// The calls up to this number were pending when the function was last idle.
    var lastIdleCall: UInt64 = 0

    var hasReachedCall: Bool { call != nil }

    mutating func record(_ json: [UInt8]?) {
        recordedName = json.flatMap { try? JSONCoding.decode(String.self, from: $0) } ?? ""
    }

    func isRecorded(_ call: RecordKey) -> Bool { !recordedName.isEmpty && Self.name(of: call) == recordedName }

    /// The function has made a call after the position was recorded.
    mutating func reach(_ call: RecordKey) {
        if self.call == nil, isRecorded(call) { self.call = call }
    }

    /// Chooses the call to record.
    mutating func choose(among calls: BucketedMap<RecordKey, PendingCall>) -> RecordKey? {
        guard let oldest = oldestListener(among: calls) else { return nil }
        call = oldest
        return oldest
    }

    /// Returns the call that observes the cancellation: the recorded one, or else the oldest that can.
    func listener(among calls: BucketedMap<RecordKey, PendingCall>) -> RecordKey? {
        if let call, calls[call]?.waiters.isEmpty == false { return call }
        return oldestListener(among: calls)
    }

    private func oldestListener(among calls: BucketedMap<RecordKey, PendingCall>) -> RecordKey? {
        let able = calls.members.filter { _, call in
            guard call.waiters.contains(where: \.listens) else { return false }
            switch (call.kind, call.phase) {
            case (.record, _): return false
            case (.wait, _), (.step, .waiting): return true
            // A step that was pending when the function was idle has started by then.
            case (.step, .new): return call.outcome == nil && call.number > lastIdleCall
            case (.step, .started): return false
            }
        }
        return able.min { $0.value.number < $1.value.number }?.key
    }

    /// The name that a call is recorded under.
    static func name(of call: RecordKey) -> String {
        let key = call.key
        switch call.kind {
        case .sleep: return "sleep \(key)"
        case .step where !key.name.text.hasPrefix("$"): return "step \(key)"
        case .step:
            if let condition = ConditionKey(step: key) { return "condition \(StepKey(condition.name, key.occurrence))" }
            if key.name == StepKey.continuation.name { return "continue" }
            let (name, prefix) = (key.name.text, StepKey.cancellationCheckPrefix)
            return name.hasPrefix(prefix)
                ? "look \(StepKey(String(name.dropFirst(prefix.count)), key.occurrence))" : "\(key)"
        case .checkpoint, .message, .receipt, .reply, .awakeable: return "\(key)"
        }
    }
}

extension RunExecution {
    /// A check can be the one call that observes the cancellation. If an earlier execution continued past the check,
    /// it observed nothing there.
    func checkCancellationAsVersion1(_ name: String) async throws -> Bool {
        let check = count(name, counter: .cancellationChecks)
        let record = RecordKey(.step, StepKey(StepKey.cancellationCheckPrefix + name, check.occurrence))
        let hasCaughtUp = hasCaughtUp
        let mayObserve = state.withLock { state in
            let cancellation = state.scheduler.cancellation
            let isNamed = cancellation.position != nil && cancellation.version1.isRecorded(record)
            return !cancellation.isDelivered && (isNamed || cancellation.isRequested && hasCaughtUp)
        }
        if mayObserve { _ = try await schedule(record, .wait) { [self] in resolve(record) } }
        return isCancelled
    }
}
