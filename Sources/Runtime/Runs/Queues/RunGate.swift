import FlotillaActors
import FlotillaIO
package import FlotillaValues

/// What a run's start options have made of it: its place in a queue, its delay and its timeout. It moves with the run.
///
/// It changes only in `WorkflowState.transition`, which keeps the `QueueIndex` up to date.
package struct RunGate: Hashable, Sendable {
    package enum Phase: UInt8, Sendable {
        /// Until `dueAt`.
        case delayed = 1
        /// For a slot. A finished run is in this phase too, so whatever reopens it has to queue again.
        /// `dueAt` is the end of its delay, or 0.
        case waiting
        /// It holds a slot. It times out at `dueAt` of the `TimeoutClock`, unless that is 0.
        case admitted
        /// It holds a slot, has timed out, and is terminated at `dueAt` of that clock. With 0, the grace period waits.
        case expired
    }

    /// Why a run waits for a slot.
    package enum Obstacle: UInt8, Sendable {
        case turn, concurrency, perKey, rate, parent, move, absence, hold
    }

    /// Empty for a run that has only a delay or a timeout.
    package var queue: ByteText
    package var key: ByteText
    /// Rises with each run that joins the queue.
    var ticket: Int64 = 0
    /// The first ticket of a debounced run, which orders the inputs of its key even after a retry.
    var firstTicket: Int64 = 0
    /// While the run is the first of its key, the key's position among the keys.
    var turn: Int64 = 0
    var dueAt: Int64 = 0
    /// In nanoseconds; 0 for none.
    var timeout: Int64 = 0
    var gracePeriod: Int64 = 0
    var priority: Int16 = 0
    package var phase = Phase.waiting
    /// Whether `QueueRecord.members` counts the run.
    var isMember = false
    package var isDebounced = false
    /// Whether the run may have something to undo.
    var hasRun = false
    /// Whether it has timed out under the rules of `FeatureLevel.release4`, which also sets the next two.
    var hasExpired = false
    /// Whether its function needs a worker.
    var wasDispatched = false
    /// The time past which later debounced starts cannot postpone the work. With 0, starts of any workflow supersede it.
    var debouncedUntil: Int64 = 0
    /// Whether it has the place of a superseded run whose delay was over.
    var keepsTurn = false
    /// How often an interruption has restarted the grace period.
    var renewals: UInt8 = 0
    /// Whether the grace period starts over when a worker gets the run.
    var awaitsWorker = false
    /// The end of a delay that the parent's end has interrupted, and that its retry restores.
    var delayedUntil: Int64 = 0
    /// When a queue with a rate admitted the run. It is 0 once a worker has had the run.
    var admittedAt: Int64 = 0
    /// Whether such a queue admitted it while no node had its workflow, and it has had no owner yet.
    var awaitsNode = false
    /// Whether a bulk operation has delayed the run, because it would end with an ancestor.
    var awaitsAncestor = false
    /// The latest time at which an ancestor could not execute, or began to end. It is 0 if none is known.
    var ancestorStoppedAt: Int64 = 0
    /// Not part of the state: only `WorkflowState.visibleRun` sets it.
    var obstacle = Obstacle.turn

    var hasQueue: Bool { !queue.text.isEmpty }
    var isHeld: Bool { phase == .delayed || phase == .waiting }

    mutating func follow(_ status: WorkflowStatus) {
        if status.isFinished { (phase, dueAt, renewals, awaitsWorker) = (.waiting, 0, 0, false) }
        if phase != .admitted { (admittedAt, awaitsNode) = (0, false) }
        if status == .running { awaitsNode = false }
        if phase != .delayed { (awaitsAncestor, ancestorStoppedAt) = (false, 0) }
        if !status.isFinished, delayedUntil != 0 { (phase, dueAt, delayedUntil) = (.delayed, delayedUntil, 0) }
        // A paused or parked run cannot clean up, so its grace period starts over when it can.
        if hasExpired, phase == .expired, status != .running { dueAt = 0 }
    }

    /// The limit ends a run whose cleanup itself causes the interruptions.
    var mayRenewGracePeriod: Bool { hasExpired && phase == .expired && renewals < 10 }

    mutating func renewGracePeriod() {
        if mayRenewGracePeriod, dueAt != 0, !awaitsWorker { (dueAt, renewals) = (0, renewals + 1) }
    }

    /// The gate of a fork, which queues like a new run.
    var forked: RunGate {
        var gate = self
        (gate.phase, gate.dueAt, gate.isMember, gate.isDebounced, gate.hasRun) = (.waiting, 0, false, false, true)
        (gate.renewals, gate.awaitsWorker, gate.delayedUntil) = (0, false, 0)
        (gate.admittedAt, gate.awaitsNode, gate.awaitsAncestor) = (0, false, false)
        return gate
    }
}

extension RunGate {
    /// - Returns: nil if the options leave nothing to remember.
    init?(_ options: StartOptions, _ context: ApplyContext) {
        let delay = options.delay ?? options.debounce ?? .zero
        guard options.queue != nil || delay > .zero || options.timeout != nil else { return nil }
        self.init(queue: ByteText(options.queue ?? ""), key: ByteText(options.key ?? ""))
        (priority, isDebounced) = (Int16(clamping: options.priority), options.debounce != nil)
        if delay > .zero { (phase, dueAt) = (.delayed, context.time(after: delay.clampedNanoseconds)) }
        if isDebounced, context.featureLevel >= FeatureLevel.release4 {
            debouncedUntil = options.debounceMax.map { context.time(after: $0.clampedNanoseconds) } ?? .max
        }
        guard let limit = options.timeout else { return }
        timeout = limit.clampedNanoseconds
        gracePeriod = (options.gracePeriod ?? StartOptions.gracePeriodDefault).clampedNanoseconds
    }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, queue.text)
        writer.string(2, key.text)
        writer.signed(3, ticket)
        writer.signed(4, turn)
        writer.signed(5, dueAt)
        writer.signed(6, timeout)
        writer.signed(7, gracePeriod)
        writer.signed(8, Int64(priority))
        writer.varint(9, UInt64(phase.rawValue))
        writer.bool(10, isMember)
        writer.bool(11, isDebounced)
        writer.bool(12, hasRun)
        writer.bool(13, hasExpired)
        writer.bool(14, wasDispatched)
        writer.signed(15, debouncedUntil)
        writer.bool(16, keepsTurn)
        writer.varint(17, UInt64(renewals))
        writer.bool(18, awaitsWorker)
        writer.signed(19, delayedUntil)
        writer.signed(20, admittedAt)
        writer.bool(21, awaitsNode)
        writer.bool(22, awaitsAncestor)
        writer.signed(23, ancestorStoppedAt)
        writer.signed(24, firstTicket)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(queue: ByteText(""), key: ByteText(""))
        while let field = try reader.next() {
            switch field {
            case 1: queue = ByteText(try reader.string())
            case 2: key = ByteText(try reader.string())
            case 3: ticket = try reader.signed()
            case 4: turn = try reader.signed()
            case 5: dueAt = try reader.signed()
            case 6: timeout = try reader.signed()
            case 7: gracePeriod = try reader.signed()
            case 8: priority = Int16(clamping: try reader.signed())
            case 9:
                guard let known = Phase(rawValue: UInt8(clamping: try reader.varint())) else {
                    throw WireError(.unknownField, "this version does not know the phase of a queued run")
                }
                phase = known
            case 10: isMember = try reader.bool()
            case 11: isDebounced = try reader.bool()
            case 12: hasRun = try reader.bool()
            case 13: hasExpired = try reader.bool()
            case 14: wasDispatched = try reader.bool()
            case 15: debouncedUntil = try reader.signed()
            case 16: keepsTurn = try reader.bool()
            case 17: renewals = UInt8(clamping: try reader.varint())
            case 18: awaitsWorker = try reader.bool()
            case 19: delayedUntil = try reader.signed()
            case 20: admittedAt = try reader.signed()
            case 21: awaitsNode = try reader.bool()
            case 22: awaitsAncestor = try reader.bool()
            case 23: ancestorStoppedAt = try reader.signed()
            case 24: firstTicket = try reader.signed()
            default: throw reader.unknownField(in: "the gate of a run")
            }
        }
    }
}

extension Run {
    /// Whether the run is open and has to wait for its delay or for a slot. It then has no owner.
    package var isQueued: Bool { gate?.isHeld == true && !status.isFinished }

    /// Whether the run must stay in the state, and go wherever its queue goes.
    package var isBoundToQueue: Bool {
        gate.map { $0.isMember || $0.hasQueue && !status.isFinished } ?? (queueRecord != nil)
    }

    /// The value of an attribute, or of a `QueueAttribute`, by which filters find runs with start options.
    package func attribute(_ name: ByteText) -> ByteText? {
        if name == QueueAttribute.queue, let gate, gate.hasQueue { return gate.queue }
        if name == QueueAttribute.queued { return isQueued ? QueueAttribute.yes : QueueAttribute.no }
        if name == QueueAttribute.timedOut { return isTimedOut ? QueueAttribute.yes : QueueAttribute.no }
        return attributes[name]
    }

    var queueInfo: WorkflowInfo.Queue? {
        guard let gate, gate.hasQueue || isQueued else { return nil }
        return WorkflowInfo.Queue(
            name: gate.hasQueue ? gate.queue.text : nil, key: gate.key.text.isEmpty ? nil : gate.key.text,
            priority: Int(gate.priority), reason: isQueued ? reasonToWait(gate) : nil)
    }

    /// When the run times out, or has timed out.
    var timeoutAt: Int64? {
        guard let gate, !gate.isHeld else { return nil }
        if isTimedOut, gate.phase == .expired { return cancellation?.requestedAt }
        guard gate.dueAt != 0 else { return nil }
        return gate.phase == .expired ? gate.dueAt - gate.gracePeriod : gate.dueAt
    }

    private func reasonToWait(_ gate: RunGate) -> String {
        if status == .paused { return "paused" }
        if gate.awaitsAncestor, cancellation == nil {
            return
                "delayed until \(WallTime(nanoseconds: gate.dueAt).rfc3339) or later, by a bulk operation on an ancestor"
        }
        if gate.phase == .delayed {
            return "\(gate.isDebounced ? "debounced" : "delayed") until \(WallTime(nanoseconds: gate.dueAt).rfc3339)"
        }
        switch gate.obstacle {
        case .turn: return "waiting for its turn"
        case .concurrency: return "the queue is at its concurrency limit"
        case .perKey: return "its key is at the limit per key"
        case .rate: return "the queue is at its rate limit"
        case .parent:
            return "no slot is free, and its parent '\(relations?.parent?.workflowID ?? "")' holds one; if all slots "
                + "belong to waiting parents, raise the limit or cancel one of them"
        case .hold: return "the fleet is on hold"
        case .move: return "the queue is moving to another cluster"
        case .absence: return "the queue is moving to another cluster, or was deleted and must be set again"
        }
    }
}

/// The attributes that runs have because of their start options.
package enum QueueAttribute {
    package static let queue = ByteText("$queue")
    package static let queued = ByteText("$queued")
    package static let yes = ByteText("true")
    package static let no = ByteText("false")
    package static let timedOut = ByteText("$timedOut")
    /// The attributes that are `yes` or `no` for every run, by the name that a filter of statuses has for `yes`.
    package static let flags = ["queued": queued.text, "timed-out": timedOut.text]
}

extension WorkflowInfo {
    /// A run's place in a queue.
    public struct Queue: Hashable, Codable, Sendable {
        /// The queue's name, or nil if the run is only delayed.
        public var name: String?
        /// The run's key.
        public var key: String?
        /// The run's priority within its key.
        public var priority: Int
        /// Why the run has not started, or nil if it is not queued.
        public var reason: String?

        package init(name: String?, key: String?, priority: Int, reason: String?) {
            (self.name, self.key, self.priority, self.reason) = (name, key, priority, reason)
        }
    }

    /// Whether the run waits for its delay or for a slot. Its `status` is `running` or `paused` meanwhile.
    public var isQueued: Bool { queue?.reason != nil }
}

extension RunGate {
    /// Stands for the gate of a run on a worker, which only needs to know that the run may have waited, and may time out.
    package static func passed(hasTimeout: Bool) -> RunGate {
        RunGate(queue: "", key: "", timeout: hasTimeout ? .max : 0, phase: .admitted)
    }
}
