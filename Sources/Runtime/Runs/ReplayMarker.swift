package import FlotillaValues

/// A finding of an execution about a call that differs from the history. It is stored as an inner record, so that
/// every later replay treats the call in the same way.
package struct ReplayMarker: Hashable, Sendable {
    package enum Kind: String, CaseIterable, Sendable {
        /// The call was new before the end of the history, and has started.
        case added
        /// Code without this open call has continued, so its outcome is recorded after calls that follow it.
        case bypassed
        /// A call of this name took the record at its position, although its fingerprint differs.
        case edited
        /// The record goes only to a call with its fingerprint.
        case reserved
        /// The calls that were inserted before this reserved record have been made, so it can go by position again.
        case settled
        /// A settled record has gone to another call once more, and stays reserved.
        case contested
        /// All calls of this name take the records at their positions.
        case positional
        /// The code no longer makes the call of this timer, or of these attributes.
        case dropped
        /// The run was paused because no call took this record in time.
        case passed
        /// The run was paused because code without a patch gave this record, which follows that patch, to another call.
        case replaced
        /// The step may have had its effect under an earlier owner, so a cancellation does not end its attempts.
        case inDoubt = "in-doubt"
        /// The function has waited for the end of this child.
        case awaited
        /// Calls of `now`, `random` or `uuid` were added or removed among others of this name.
        case shifted
        /// This call of `now`, `random` or `uuid` was new before the end of the history.
        case drawn
        /// A step of this name took a record from before a message that the function had received.
        case overtaken
        /// This step has followed several messages of one name. The value is the last of their waits.
        case batch
        /// A step of this name follows messages that its previous call had handled.
        case overlapping
        /// The function has returned without messages of this name that earlier code had received.
        case unread
        /// The function has returned before this record.
        case skipped
        /// The code's type lacks a member of the value that the name describes.
        case ignoredMember = "ignored-member"
        /// A step of this name has returned a value that its declared type does not hold whole.
        case inexact
        /// The run was paused because a later wait would have got this wait's message. The value is that position.
        case stale
        /// The value lists the branches of this map that failed.
        case tolerated
        /// A branch has thrown an error of its own. The name is a digest of its type.
        case thrown
        /// A strict run was paused for a likely bug. The name is a digest of its kind.
        case suspected
        /// An acceptance or a fork has covered a doubt of an SDK. The name is a digest of its text.
        case excused
        /// The function has waited at the position in the name, although it made no call there.
        case idle
        /// A strict run has taken a message for this wait. The receipt itself has the time of the message.
        case received
        /// An operator has retried the failure whose time is the occurrence. The records between may be its handler's.
        case retried
        /// A retry has forgotten the failure or the cancellation of this step. The value is its fingerprint, or `true`.
        case redone
        /// The handler of a failure or of a cancellation has made this call.
        case handling
        /// A retry has restarted a stopped function, or the timeouts that were open at the run's timeout.
        case restarted
        /// At a retry, this checkpoint or stream had as many values as the occurrence says. No later call takes one of them.
        /// The value is the position from which the failure's handler may have written them.
        case written
        /// This value lies between a failure and its retry, and no write of the retried function takes it.
        case unrepeated
        /// This step has failed in the cleanup before the run continued as new.
        case uncleaned
        /// Cleanup could not wait for a message, because the run was continuing as new.
        case unawaited
        /// The source of this fork has compensated for the steps from this one on.
        case undone
        /// The source of this fork has recorded this step out of the order of its calls.
        case misplaced
        /// The source of this fork has recorded this step of another handler, or received this message, after the cut.
        case rewound
        /// The history does not show whether the run has had this patch's old side. The occurrence is 1 if it is taken.
        case doubtful
        /// Code without this taken patch has started a step, which may be the patch's old side.
        case unpatched
        /// The run has started or awaited this child in a shield, or this step is cleanup.
        case shielded
        /// The run has started a child in a queue, so a retry reopens its children in order.
        case queued
        /// The end of its parent has not terminated the run, because it was cancelled.
        case spared
        /// The function has read this checkpoint after its value was dropped.
        case recomputed
        /// A write to this checkpoint or stream has taken a record from earlier in the run.
        case unwritten
        /// This fork lacks what steps wrote to this series. The value counts the function's writes that those had replaced.
        case omitted
        /// This step has outlasted the grace period of the run's timeout.
        case cutOff = "cut-off"
        /// This message was sent before the run's timeout and answered after it, so it is no cleanup.
        case sentEarlier = "sent-earlier"
        /// The child with this ID had completed when the run ended as cancelled without its result.
        case uncollected
        /// This step directly followed a message, and its branch was cancelled before it started.
        case unhandled
        /// A call of this name has taken a record from before a wait that the function had passed.
        case postponed
        /// From this call on, concurrent branches have called its name in the order of their starts, or against it.
        case ascending, descending
        /// The function has repeated a wait of this name after it had got the run's cancellation.
        case uncancelled
        /// The run's cancellation has skipped this step, which follows an error, or whose error the function has dropped.
        case preempted
        /// This patch became false under code that lacked an earlier patch which the run had taken.
        case shadowed
        /// A message of this name and an overdue deadline were delivered against the order of their times.
        case misordered
        /// The function has a validator for the update of this name.
        case validated
        /// The handler of this message was cancelled before it had finished.
        case unfinished
    }

    package static let queuedChildren = ReplayMarker(.queued, RecordKey(.step, StepKey("children", 0)))

    package var kind: Kind
    /// A step or a timer. Its occurrence is 0 if the marker is about a name.
    package var call: RecordKey

    package init(_ kind: Kind, _ call: RecordKey) {
        (self.kind, self.call) = (kind, call)
        if [.edited, .positional, .shifted, .drawn, .overtaken, .overlapping, .postponed, .uncancelled].contains(kind) {
            self.call.key.occurrence = 0
        }
    }

    package var key: StepKey {
        let prefix = Self.prefix(kind, call.kind)
        return StepKey(prefix + call.key.name.text, call.key.occurrence)
    }

    /// Returns nil if the record is no marker.
    package init?(_ key: StepKey) {
        guard InnerKey.isInner(key) else { return nil }
        let name = key.name.text.utf8
        guard let (prefix, kind, callKind) = Self.prefixes.first(where: { name.starts(with: $0.text.utf8) }) else {
            return nil
        }
        let call = StepKey(String(decoding: name.dropFirst(prefix.utf8.count), as: UTF8.self), key.occurrence)
        self.init(kind, RecordKey(callKind, call))
    }

    private static func prefix(_ kind: Kind, _ callKind: EventPosition.Kind) -> String {
        InnerKey.text("\(kind.rawValue) \(callKind == .sleep ? "sleep" : "step")/")
    }

    private static let prefixes = Kind.allCases.flatMap { kind in
        [EventPosition.Kind.step, .sleep].map { (text: prefix(kind, $0), kind: kind, callKind: $0) }
    }
}

extension StepKey {
    /// The secret that is hashed into the fingerprints of a run whose payloads are encrypted.
    package static let fingerprintSalt = StepKey(InnerKey.text("salt"), 0)
    private static let fixedPrefix = InnerKey.text("input")
    /// Digests of the input's members that the first execution ignored.
    package static let ignoredInput = StepKey(InnerKey.text("ignored input"), 0)

    /// The position from which a hosted function ends the branches of a failed saga first.
    package static let joiningSagas = StepKey(InnerKey.text("joining sagas"), 0)

    /// The input, or the message or result with this label, with the defaults that the first execution drew.
    package static func fixedValue(_ label: StepKey?) -> StepKey {
        label.map { StepKey("\(fixedPrefix)/\($0.name)", $0.occurrence) } ?? StepKey(fixedPrefix, 0)
    }

    /// Whether this fixed value says what an agent did with a model's response. A fork may decide otherwise.
    var isAgentDecision: Bool { name.text.utf8.starts(with: "\(Self.fixedPrefix)/call:".utf8) }

    /// Hands a checkpoint key or a stream from the function to its steps, or back. See `CheckpointWriter`.
    package static func writer(of name: ByteText, _ number: UInt64) -> StepKey {
        StepKey(InnerKey.text("writer/\(name)"), number)
    }

    package static func omitted(_ checkpoint: ByteText) -> StepKey {
        ReplayMarker(.omitted, RecordKey(.step, StepKey(checkpoint.text, 0))).key
    }

    /// In a fork, the workflow ID and the run ID of the run that started an inherited child.
    package static func parent(ofInherited child: StepKey) -> StepKey {
        StepKey(parentPrefix + child.name.text, child.occurrence)
    }

    private static let parentPrefix = InnerKey.text("parent of ")

    /// Whether the engine keeps this record for its replays. It is no step of the user's.
    package var isReplayState: Bool {
        guard InnerKey.isInner(self) else { return false }
        return self == .fingerprintSalt || name.text.utf8.starts(with: Self.fixedPrefix.utf8) || self == .ignoredInput
            || self == .joiningSagas || isWritePositions || self == StartFacts.key
            || isTranscript || self == .movedTranscripts
            || self == Run.baselineKey || name == Run.droppedRecordsName
            || name.text.utf8.starts(with: Self.parentPrefix.utf8) || ReplayMarker(self) != nil
    }
}

extension Run {
    mutating func mark(_ kind: ReplayMarker.Kind, _ step: StepKey, _ context: ApplyContext) {
        guard !isMarked(kind, step) else { return }
        record(Array("true".utf8), as: ReplayMarker(kind, RecordKey(.step, step)).key, context)
    }

    package func isMarked(_ kind: ReplayMarker.Kind, _ step: StepKey) -> Bool {
        steps[ReplayMarker(kind, RecordKey(.step, step)).key] != nil
    }

    /// Whether a worker needs to know fingerprints to read the run.
    package var hasFingerprints: Bool {
        var found = progress.values.contains { $0.fingerprint != 0 }
        steps.visit { found = found || $1.fingerprint != 0 }
        attempts.visit { found = found || $1.fingerprint != 0 }
        timers.visit { found = found || $1.fingerprint != 0 }
        return found || relations?.outbox.elements.contains { $0.value.fingerprint != 0 } == true
    }
}
