package import FlotillaIO
import FlotillaRaft
package import FlotillaValues

// A run in a snapshot.

extension Run {
    package func write(_ key: RunKey, to writer: inout ProtobufWriter) {
        writer.string(1, key.namespace.text)
        writer.string(2, key.workflowID.text)
        writer.bytes(3, runID.bytes)
        writer.message(4) { type.write(to: &$0) }
        writer.string(5, contentType)
        writer.bytes(6, input)
        writer.signed(7, startedAt)
        writer.varint(8, UInt64(status.rawValue))
        if let owner { writer.varintAlways(9, owner.rawValue) }
        writer.varint(10, epoch)
        steps.visitInOrder { key, step in
            writer.message(11) { writer in
                writer.write(key)
                writer.bytes(3, step.value)
                writer.varint(4, step.epoch)
                writer.signed(5, step.recordedAt)
                writer.varint(7, step.owner.rawValue)
                writer.varint(8, UInt64(step.effort.attempt))
                writer.signed(9, step.effort.duration)
                writer.fixed64(11, step.fingerprint)
            }
        }
        for (key, timer) in timers.sorted() {
            writer.message(12) { writer in
                writer.write(key)
                writer.signed(5, timer.startedAt)
                writer.signed(6, timer.deadline)
                if let firedAt = timer.firedAt { writer.varintAlways(10, UInt64(bitPattern: firedAt)) }
                writer.fixed64(11, timer.fingerprint)
            }
        }
        for (key, checkpoint) in checkpoints.sorted() {
            writer.message(13) { writer in
                writer.string(1, key.text)
                writer.varint(2, checkpoint.count)
                writer.bytes(3, checkpoint.value)
                writer.signed(5, checkpoint.recordedAt)
                writer.varint(40, checkpoint.first)
                writer.varint(41, checkpoint.dropped)
            }
        }
        if let finishedAt { writer.varintAlways(14, UInt64(bitPattern: finishedAt)) }
        if let output { writer.bytesAlways(15, output) }
        if let failure { writer.message(16) { failure.write(to: &$0) } }
        writer.varint(17, sequence)
        for (key, attempts) in attempts.sorted() { writer.message(20) { attempts.write(key, to: &$0) } }
        if let cancellation { writer.message(18) { cancellation.write(to: &$0) } }
        if let intervention { writer.message(19) { intervention.write(to: &$0) } }
        writer.bool(40, isListed)
        if let messages { writer.message(64) { messages.write(to: &$0) } }
        attributes.write(to: &writer, 70)
        if let relations { writer.message(74) { relations.write(to: &$0) } }
        if execution != 1 { writer.varint(71, execution) }
        if let origin { writer.bytes(72, origin.bytes) }
        if let checkpointID { writer.bytes(73, checkpointID.bytes) }
        for (key, progress) in progress.sorted(by: { $0.key < $1.key }) {
            writer.message(80) { progress.write(key, to: &$0) }
        }
        if let trace { writer.message(81) { trace.write(to: &$0) } }
        if let fork { writer.message(82) { fork.write(to: &$0) } }
        for (name, archive) in archives?.sorted() ?? [] { writer.message(83) { archive.write(name, to: &$0) } }
        writer.signed(90, lastPlace)
        if let traps { writer.message(91) { traps.write(to: &$0) } }
        if let content { writer.message(92) { content.write(to: &$0) } }
        for deed in deeds ?? [] { writer.message(93) { deed.write(to: &$0) } }
        if let worker { writer.stringAlways(94, worker) }
        if semantics != .v1 { writer.varint(95, UInt64(semantics.rawValue)) }
        writer.signed(96, interruptedAt)
        if let pausedOwner {
            writer.varintAlways(97, pausedOwner.node.rawValue)
            writer.varint(98, pausedOwner.registration)
        }
        if let retryPlan { writer.message(99) { retryPlan.write(to: &$0) } }
        writer.varint(100, UInt64(tenure))
        writer.signed(101, wakeAt)
        if let gate { writer.message(110) { gate.write(to: &$0) } }
        if let queueRecord { writer.message(111) { queueRecord.write(to: &$0) } }
        if let successor { writer.message(112) { successor.write(to: &$0) } }
        if let lease { writer.message(113) { lease.write(to: &$0) } }
        if let build { writer.stringAlways(114, build) }
        writer.bool(115, hasOutdatedExecution)
        writer.signed(116, formerCancellationAt)
        writer.bool(117, isClosedByParentsTimeout)
        writer.bool(118, expectsCancellation)
        writer.signed(119, formerPauseAt)
        if let headers { writer.bytes(120, headers.payload) }
    }

    package static func read(from reader: inout ProtobufReader) throws(WireError) -> (RunKey, Run) {
        var header = RunHeader()
        var members: [(Int, RunMember)] = []
        var attempts: [(StepKey, StepAttempts)] = []
        var messages: RunMessages?
        var attributes = RunAttributes()
        var relations: RunRelations?
        var progress: [StepKey: StepProgress] = [:]
        var archives: [(ByteText, StepArchive)] = []
        while let field = try reader.next() {
            switch field {
            case 11, 12, 13:
                var inner = try reader.message()
                members.append((field, try RunMember(from: &inner)))
            case 20:
                var inner = try reader.message()
                attempts.append(try StepAttempts.read(from: &inner))
            case 64:
                var inner = try reader.message()
                messages = try RunMessages(from: &inner)
            case 70:
                var inner = try reader.message()
                try attributes.read(from: &inner)
            case 74:
                var inner = try reader.message()
                relations = try RunRelations(from: &inner)
            case 80:
                var inner = try reader.message()
                let (key, step) = try StepProgress.read(from: &inner)
                progress[key] = step
            case 83:
                var inner = try reader.message()
                archives.append(try StepArchive.read(from: &inner))
            default: try header.read(field, from: &reader)
            }
        }
        var run = try header.run()
        run.messages = messages
        run.attributes = attributes
        run.relations = relations
        run.progress = progress
        if !archives.isEmpty { run.archives = BucketedMap() }
        for (name, archive) in archives { run.archives?.insert(archive, for: name) }
        for (key, attempts) in attempts { run.attempts.insert(attempts, for: key) }
        for (field, member) in members {
            let key = StepKey(member.name, member.occurrence)
            switch field {
            case 11:
                var step = Step(
                    value: member.value, epoch: member.epoch, recordedAt: member.recordedAt, owner: member.owner,
                    effort: member.effort)
                step.fingerprint = member.fingerprint
                run.steps.insert(step, for: key)
            case 12:
                var timer = Timer(deadline: member.deadline, startedAt: member.recordedAt, firedAt: member.firedAt)
                timer.fingerprint = member.fingerprint
                run.timers.insert(timer, for: key)
            default:
                run.checkpoints.insert(
                    Checkpoint(
                        count: member.occurrence, value: member.value, recordedAt: member.recordedAt,
                        first: member.first, dropped: member.dropped),
                    for: key.name)
            }
        }
        return (RunKey(header.namespace, header.workflowID), run)
    }
}

extension Run.Request {
    func write(to writer: inout ProtobufWriter) {
        writer.string(1, reason)
        writer.signed(2, requestedAt)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(reason: "", requestedAt: 0)
        while let field = try reader.next() {
            switch field {
            case 1: reason = try reader.string()
            case 2: requestedAt = try reader.signed()
            default: throw reader.unknownField(in: "a request about a run")
            }
        }
    }
}

/// A run without its steps, timers and checkpoints.
private struct RunHeader {
    var namespace = ""
    var workflowID = ""
    var runID: RunID?
    var type: WorkflowType?
    var contentType = ""
    var input: [UInt8] = []
    var startedAt: Int64 = 0
    var status: WorkflowStatus?
    var owner: NodeID?
    var epoch: UInt64 = 0
    var finishedAt: Int64?
    var output: [UInt8]?
    var failure: WorkflowFailure?
    var sequence: UInt64 = 0
    var cancellation: Run.Request?
    var intervention: Run.Request?
    var isListed = false
    var execution: UInt64 = 1
    var origin: SHA256Digest?
    var checkpointID: RunID?
    var trace: TraceContext?
    var headers: RunHeaders?
    var fork: ForkRun.Origin?
    var lastPlace: Int64 = 0
    var traps: RunTraps?
    var content: ArchivedContent?
    var deeds: [WorkflowDeed]?
    var dispatch = Run.Dispatch()
    var semantics = SemanticsVersion.v1
    var interruptedAt: Int64 = 0
    var formerCancellationAt: Int64 = 0
    var formerPauseAt: Int64 = 0
    var isClosedByParentsTimeout = false
    var expectsCancellation = false
    var pausedOwner: Run.PausedOwner?
    var retryPlan: RetryPlan?
    var tenure: UInt32 = 0
    var wakeAt: Int64 = 0
    var gate: RunGate?
    var queueRecord: QueueRecord?
    var successor: Successor?

    mutating func read(_ field: Int, from reader: inout ProtobufReader) throws(WireError) {
        switch field {
        case 1: namespace = try reader.string()
        case 2: workflowID = try reader.string()
        case 3: runID = try reader.withBytes(RunID.init(raw:))
        case 4:
            var inner = try reader.message()
            type = try WorkflowType(from: &inner)
        case 5: contentType = Run.shared(contentType: try reader.string())
        case 6: input = try reader.bytes()
        case 7: startedAt = try reader.signed()
        case 8: status = UInt8(exactly: try reader.varint()).flatMap(WorkflowStatus.init(rawValue:))
        case 9: owner = NodeID(try reader.varint())
        case 10: epoch = try reader.varint()
        case 14: finishedAt = Int64(bitPattern: try reader.varint())
        case 15: output = try reader.bytes()
        case 16:
            var inner = try reader.message()
            failure = try WorkflowFailure(from: &inner)
        case 17: sequence = try reader.varint()
        case 18:
            var inner = try reader.message()
            cancellation = try Run.Request(from: &inner)
        case 19:
            var inner = try reader.message()
            intervention = try Run.Request(from: &inner)
        case 40: isListed = try reader.bool()
        case 71: execution = try reader.varint()
        case 72: origin = SHA256Digest(try reader.bytes())
        case 73: checkpointID = try reader.withBytes(RunID.init(raw:))
        case 81:
            var inner = try reader.message()
            trace = try TraceContext(from: &inner)
        case 82:
            var inner = try reader.message()
            fork = try ForkRun.Origin(from: &inner)
        case 90: lastPlace = try reader.signed()
        case 91:
            var inner = try reader.message()
            traps = try RunTraps(from: &inner)
        case 92:
            var inner = try reader.message()
            content = try ArchivedContent(from: &inner)
        case 93:
            var inner = try reader.message()
            deeds = (deeds ?? []) + [try WorkflowDeed(from: &inner)]
        case 94: dispatch.worker = try reader.string()
        case 95:
            guard let known = SemanticsVersion(rawValue: UInt8(clamping: try reader.varint())) else {
                throw WireError(.unknownField, "run '\(workflowID)' has a newer semantics version")
            }
            semantics = known
        case 96: interruptedAt = try reader.signed()
        case 97: pausedOwner = Run.PausedOwner(node: NodeID(try reader.varint()), registration: 0)
        case 98:
            let registration = try reader.varint()
            pausedOwner?.registration = registration
        case 99:
            var inner = try reader.message()
            retryPlan = try RetryPlan(from: &inner)
        case 100: tenure = try reader.uint32()
        case 101: wakeAt = try reader.signed()
        case 110:
            var inner = try reader.message()
            gate = try RunGate(from: &inner)
        case 111:
            var inner = try reader.message()
            queueRecord = try QueueRecord(from: &inner)
        case 112:
            var inner = try reader.message()
            successor = try Successor(from: &inner)
        case 113: dispatch.lease = try WorkerLease(from: &reader)
        case 114: dispatch.build = try reader.string()
        case 115: dispatch.isOutdated = try reader.bool()
        case 116: formerCancellationAt = try reader.signed()
        case 117: isClosedByParentsTimeout = try reader.bool()
        case 118: expectsCancellation = try reader.bool()
        case 119: formerPauseAt = try reader.signed()
        case 120: headers = RunHeaders(payload: try reader.bytes())
        default: throw reader.unknownField(in: "a run")
        }
    }

    func run() throws(WireError) -> Run {
        guard let runID, let type, let status else {
            throw WireError(.invalidValue, "run '\(workflowID)' lacks its id, type or status")
        }
        guard status != .running || owner != nil || gate?.isHeld == true else {
            throw WireError(.invalidValue, "running run '\(workflowID)' has no owner")
        }
        guard status.isFinished == (finishedAt != nil) else {
            throw WireError(.invalidValue, "\(status) run '\(workflowID)' ended at \(finishedAt ?? 0)")
        }
        var run = Run(
            sequence: sequence, runID: runID, type: type, contentType: contentType, input: input,
            startedAt: startedAt, status: status)
        run.owner = owner
        run.epoch = epoch
        run.finishedAt = finishedAt
        run.output = output
        run.failure = failure
        run.cancellation = cancellation
        run.intervention = intervention
        run.isListed = isListed
        run.execution = execution
        run.origin = origin
        run.checkpointID = checkpointID
        (run.trace, run.headers) = (trace, headers)
        run.fork = fork
        run.lastPlace = lastPlace
        run.traps = traps
        run.content = content
        run.deeds = deeds
        run.dispatch = dispatch.unlessEmpty
        (run.semantics, run.interruptedAt, run.formerCancellationAt) = (semantics, interruptedAt, formerCancellationAt)
        run.isClosedByParentsTimeout = isClosedByParentsTimeout
        run.expectsCancellation = expectsCancellation
        run.formerPauseAt = formerPauseAt
        (run.pausedOwner, run.retryPlan) = (pausedOwner, retryPlan)
        (run.tenure, run.wakeAt) = (tenure, wakeAt)
        (run.gate, run.queueRecord, run.successor) = (gate, queueRecord, successor)
        return run
    }
}

/// The fields of a step (3 value, 4 epoch, 5 time, 7 owner, 8 attempt, 9 duration), a timer (5 start, 6 deadline,
/// 10 firing) or a checkpoint (2 count, 3 value, 5 time, 40 first). Steps and timers have 11 fingerprint.
private struct RunMember {
    var name = ""
    var occurrence: UInt64 = 0
    var value: [UInt8] = []
    var deadline: Int64 = 0
    var epoch: UInt64 = 0
    var recordedAt: Int64 = 0
    var owner = NodeID(0)
    var effort = StepEffort(attempt: 0, duration: 0)
    var firedAt: Int64?
    var first: UInt64 = 0
    var dropped: UInt64 = 0
    var fingerprint: UInt64 = 0

    init(from reader: inout ProtobufReader) throws(WireError) {
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: occurrence = try reader.varint()
            case 3: value = try reader.bytes()
            case 4: epoch = try reader.varint()
            case 5: recordedAt = try reader.signed()
            case 6: deadline = try reader.signed()
            case 7: owner = NodeID(try reader.varint())
            case 8: effort.attempt = try reader.uint32()
            case 9: effort.duration = try reader.signed()
            case 10: firedAt = Int64(bitPattern: try reader.varint())
            case 11: fingerprint = try reader.fixed64()
            case 40: first = try reader.varint()
            case 41: dropped = try reader.varint()
            default: throw reader.unknownField(in: "a step, timer or checkpoint")
            }
        }
    }
}

extension ProtobufWriter {
    fileprivate mutating func write(_ key: StepKey) {
        string(1, key.name.text)
        varint(2, key.occurrence)
    }
}
