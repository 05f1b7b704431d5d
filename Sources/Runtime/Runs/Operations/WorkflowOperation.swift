package import FlotillaActors
import FlotillaIO

/// An operation that a command of a workflow group may hold.
///
/// Each operation has a file of its own in this folder. A new one also takes a number, and a line in each table below.
package enum WorkflowOperation: Hashable, Sendable {
    case startRun(StartRun)
    case recordStep(RecordStep)
    case recordFailure(RecordFailure)
    case recordProgress(RecordProgress)
    case startTimer(StartTimer)
    case fireTimer(FireTimer)
    case setCheckpoint(SetCheckpoint)
    case finishRun(FinishRun)
    case controlRun(ControlRun)
    case registerExecutor(RegisterExecutor)
    case loseExecutor(LoseExecutor)
    case pruneRun(PruneRun)
    case pruneFinished(PruneFinished)
    case applyRetention(ApplyRetention)
    case archiveEnded(ArchiveEnded)
    case lendRun(LendRun)
    case releaseRun(ReleaseRun)
    case commitCalls(CommitCalls)
    case suspendRuns(SuspendRuns)
    case assignRuns(AssignRuns)
    case replayRunsAhead(ReplayRunsAhead)
    case reviseRun(ReviseRun)
    case recordLastProgress(RecordLastProgress)
    case advanceQueues(AdvanceQueues)
    case setQueue(SetQueue)
    case requeueRun(RequeueRun)
    case holdExecutor(HoldExecutor)
    case moveRun(MoveRun)
    case storeRuns(StoreRuns)
    /// Moves a run to another group, or does what comes with that.
    case transfer(TransferOperation)
    /// Tells a run something, or has it receive or answer that.
    case message(MessageOperation)
    /// Changes how a run is found, or goes on.
    case composition(CompositionOperation)
    /// Has a run tell another one something, or hear of its parent or its children.
    case relation(RelationOperation)
    /// A run that begins with what another one has recorded.
    case fork(ForkRun)
    /// A run's code has ended a process.
    case trap(TrapReport)
    /// A process has ended without a word.
    case death(DeathReport)
}

/// The number that an operation has in the log and between nodes, for ever. The names stand in errors.
enum OperationNumber: UInt32 {
    case startRun = 1
    case recordStep, startTimer, fireTimer, setCheckpoint, finishRun, registerExecutor, loseExecutor, pruneRun,
        pruneFinished, controlRun, recordFailure
    case seal = 32
    case exportRun, importRun, completeExport, setAddress, clearAddress, reserveRun, openSlots, closeSlots, handOver,
        releaseSlots, confirmRelease, listExport
    case send = 64
    case limit, take, reply, createAwakeable, complete, announce
    case setAttributes = 71
    case continueRun
    case post = 73
    case settle, takeEnd, reportEnd, closeChild
    case recordProgress = 80
    case forkRun = 85
    case heartbeat = 90
    case archiveEnded = 92
    case lendRun = 94
    case releaseRun, commitCalls, retryChild, suspendRuns, assignRuns
    case applyRetention = 100
    case handOverIDs
    case replayRunsAhead = 105
    case reviseRun = 108
    case recordLastProgress
    case advanceQueues = 110
    case setQueue
    case requeueRun
    case holdExecutor
    case moveRun = 115
    case storeRuns

    /// The only version of each that there is yet.
    static let version: UInt32 = 1
}

extension WorkflowOperation {
    /// - Throws: what stops the group on this node: a number, version or field of a newer binary, or damage.
    package init(_ operation: Operation) throws(ApplyError) {
        guard let number = OperationNumber(rawValue: operation.type) else {
            // What nodes report of ended processes reads itself.
            if let report = try TrapReport(operation) {
                self = .trap(report)
            } else if let report = try DeathReport(operation) {
                self = .death(report)
            } else {
                throw ApplyError(
                    .unknownCommand, "workflow operation \(operation.type) is unknown; upgrade this node")
            }
            return
        }
        guard operation.version == OperationNumber.version else {
            throw ApplyError(
                .unknownVersion, "version \(operation.version) of '\(number)' is unknown; upgrade this node")
        }
        do throws(WireError) {
            var reader = ProtobufReader(operation.body)
            self = try Self.read(number, from: &reader)
        } catch {
            throw ApplyError(
                error.code == .unknownField ? .unknownField : .damagedCommand, "operation '\(number)': \(error.message)"
            )
        }
    }

    /// The table of decoders.
    private static func read(
        _ number: OperationNumber, from reader: inout ProtobufReader
    ) throws(WireError) -> WorkflowOperation {
        switch number {
        case .startRun: .startRun(try StartRun(from: &reader))
        case .recordStep: .recordStep(try RecordStep(from: &reader))
        case .recordFailure: .recordFailure(try RecordFailure(from: &reader))
        case .recordProgress: .recordProgress(try RecordProgress(from: &reader))
        case .startTimer: .startTimer(try StartTimer(from: &reader))
        case .fireTimer: .fireTimer(try FireTimer(from: &reader))
        case .setCheckpoint: .setCheckpoint(try SetCheckpoint(from: &reader))
        case .finishRun: .finishRun(try FinishRun(from: &reader))
        case .controlRun: .controlRun(try ControlRun(from: &reader))
        case .registerExecutor: .registerExecutor(try RegisterExecutor(from: &reader))
        case .loseExecutor: .loseExecutor(try LoseExecutor(from: &reader))
        case .pruneRun: .pruneRun(try PruneRun(from: &reader))
        case .pruneFinished: .pruneFinished(try PruneFinished(from: &reader))
        case .applyRetention: .applyRetention(try ApplyRetention(from: &reader))
        case .archiveEnded: .archiveEnded(try ArchiveEnded(from: &reader))
        case .lendRun: .lendRun(try LendRun(from: &reader))
        case .releaseRun: .releaseRun(try ReleaseRun(from: &reader))
        case .commitCalls: .commitCalls(try CommitCalls(from: &reader))
        case .suspendRuns: .suspendRuns(try SuspendRuns(from: &reader))
        case .assignRuns: .assignRuns(try AssignRuns(from: &reader))
        case .replayRunsAhead: .replayRunsAhead(try ReplayRunsAhead(from: &reader))
        case .reviseRun: .reviseRun(try ReviseRun(from: &reader))
        case .recordLastProgress: .recordLastProgress(try RecordLastProgress(from: &reader))
        case .advanceQueues: .advanceQueues(try AdvanceQueues(from: &reader))
        case .setQueue: .setQueue(try SetQueue(from: &reader))
        case .requeueRun: .requeueRun(try RequeueRun(from: &reader))
        case .holdExecutor: .holdExecutor(try HoldExecutor(from: &reader))
        case .moveRun: .moveRun(try MoveRun(from: &reader))
        case .storeRuns: .storeRuns(try StoreRuns(from: &reader))
        case .forkRun: .fork(try ForkRun(from: &reader))

        case .seal: .transfer(.seal(try .init(from: &reader)))
        case .exportRun: .transfer(.exportRun(try .init(from: &reader)))
        case .importRun: .transfer(.importRun(try .init(from: &reader)))
        case .completeExport: .transfer(.completeExport(try .init(from: &reader)))
        case .listExport: .transfer(.listExport(try .init(from: &reader)))
        case .setAddress: .transfer(.setAddress(try .init(from: &reader)))
        case .clearAddress: .transfer(.clearAddress(try .init(from: &reader)))
        case .confirmRelease: .transfer(.confirmRelease(try .init(from: &reader)))
        case .reserveRun: .transfer(.reserveRun(try .init(from: &reader)))
        case .openSlots: .transfer(.openSlots(try .init(from: &reader)))
        case .closeSlots: .transfer(.closeSlots(try .init(from: &reader)))
        case .handOver: .transfer(.handOver(try .init(from: &reader)))
        case .handOverIDs: .transfer(.handOverIDs(try .init(from: &reader)))
        case .releaseSlots: .transfer(.releaseSlots(try .init(from: &reader)))

        case .send: .message(.send(try .init(from: &reader)))
        case .limit: .message(.limit(try .init(from: &reader)))
        case .announce: .message(.announce(try .init(from: &reader)))
        case .take: .message(.take(try .init(from: &reader)))
        case .reply: .message(.reply(try .init(from: &reader)))
        case .createAwakeable: .message(.createAwakeable(try .init(from: &reader)))
        case .heartbeat: .message(.heartbeat(try .init(from: &reader)))
        case .complete: .message(.complete(try .init(from: &reader)))

        case .setAttributes: .composition(.setAttributes(try .init(from: &reader)))
        case .continueRun: .composition(.continueRun(try .init(from: &reader)))

        case .post: .relation(.send(try .init(from: &reader)))
        case .settle: .relation(.completeDelivery(try .init(from: &reader)))
        case .takeEnd: .relation(.takeEnd(try .init(from: &reader)))
        case .reportEnd: .relation(.reportEnd(try .init(from: &reader)))
        case .closeChild: .relation(.closeChild(try .init(from: &reader)))
        case .retryChild: .relation(.retryChild(try .init(from: &reader)))
        }
    }

    package var encoded: Operation {
        switch self {
        case .startRun(let operation): operation.encoded
        case .recordStep(let operation): operation.encoded
        case .recordFailure(let operation): operation.encoded
        case .recordProgress(let operation): operation.encoded
        case .startTimer(let operation): operation.encoded
        case .fireTimer(let operation): operation.encoded
        case .setCheckpoint(let operation): operation.encoded
        case .finishRun(let operation): operation.encoded
        case .controlRun(let operation): operation.encoded
        case .registerExecutor(let operation): operation.encoded
        case .loseExecutor(let operation): operation.encoded
        case .pruneRun(let operation): operation.encoded
        case .pruneFinished(let operation): operation.encoded
        case .applyRetention(let operation): operation.encoded
        case .archiveEnded(let operation): operation.encoded
        case .lendRun(let operation): operation.encoded
        case .releaseRun(let operation): operation.encoded
        case .commitCalls(let operation): operation.encoded
        case .suspendRuns(let operation): operation.encoded
        case .assignRuns(let operation): operation.encoded
        case .replayRunsAhead(let operation): operation.encoded
        case .reviseRun(let operation): operation.encoded
        case .recordLastProgress(let operation): operation.encoded
        case .advanceQueues(let operation): operation.encoded
        case .setQueue(let operation): operation.encoded
        case .requeueRun(let operation): operation.encoded
        case .holdExecutor(let operation): operation.encoded
        case .moveRun(let operation): operation.encoded
        case .storeRuns(let operation): operation.encoded
        case .transfer(let operation): operation.encoded
        case .message(let operation): operation.encoded
        case .composition(let operation): operation.encoded
        case .relation(let operation): operation.encoded
        case .fork(let operation): operation.encoded
        case .trap(let operation): operation.encoded
        case .death(let operation): operation.encoded
        }
    }

    /// Whether it removes something, or ends a run; a run that ends with a large result takes room first.
    package static func givesRoom(_ operation: Operation) -> Bool {
        switch OperationNumber(rawValue: operation.type) {
        case .pruneRun, .pruneFinished, .controlRun, .registerExecutor, .loseExecutor, .releaseRun,
            .assignRuns, .applyRetention, .advanceQueues:
            true
        case .finishRun: operation.body.count <= 1_024
        // A run cannot be pruned until its parent and its children know of its end.
        case .reportEnd, .closeChild, .settle: operation.body.count <= 4_096
        default: operation.type == TrapReport.number || operation.type == DeathReport.number
        }
    }

    /// The workflow that the operation is about; nil if it is about none, or about many.
    package var subject: String? {
        switch self {
        case .startRun(let operation): operation.subject
        case .recordStep(let operation): operation.subject
        case .recordFailure(let operation): operation.subject
        case .recordProgress(let operation): operation.subject
        case .startTimer(let operation): operation.subject
        case .fireTimer(let operation): operation.subject
        case .setCheckpoint(let operation): operation.subject
        case .finishRun(let operation): operation.subject
        case .controlRun(let operation): operation.subject
        case .registerExecutor(let operation): operation.subject
        case .loseExecutor(let operation): operation.subject
        case .pruneRun(let operation): operation.subject
        case .pruneFinished(let operation): operation.subject
        case .applyRetention(let operation): operation.subject
        case .archiveEnded(let operation): operation.subject
        case .lendRun(let operation): operation.subject
        case .releaseRun(let operation): operation.subject
        case .commitCalls(let operation): operation.subject
        case .suspendRuns(let operation): operation.subject
        case .assignRuns(let operation): operation.subject
        case .replayRunsAhead(let operation): operation.subject
        case .reviseRun(let operation): operation.subject
        case .recordLastProgress(let operation): operation.subject
        case .advanceQueues(let operation): operation.subject
        case .setQueue(let operation): operation.subject
        case .requeueRun(let operation): operation.subject
        case .holdExecutor(let operation): operation.subject
        case .moveRun(let operation): operation.subject
        case .storeRuns(let operation): operation.subject
        case .transfer(let operation): operation.subject
        case .message(let operation): operation.subject
        case .composition(let operation): operation.subject
        case .relation(let operation): operation.subject
        case .fork(let operation): operation.subject
        case .trap(let report): report.run.workflowID
        case .death: nil
        }
    }
}

extension WorkflowState {
    package mutating func apply(
        _ operation: WorkflowOperation, _ context: ApplyContext
    ) throws(Refused) -> OperationResult {
        switch operation {
        case .startRun(let operation): try operation.apply(to: &self, context)
        case .recordStep(let operation): try operation.apply(to: &self, context)
        case .recordFailure(let operation): try operation.apply(to: &self, context)
        case .recordProgress(let operation): try operation.apply(to: &self, context)
        case .startTimer(let operation): try operation.apply(to: &self, context)
        case .fireTimer(let operation): try operation.apply(to: &self, context)
        case .setCheckpoint(let operation): try operation.apply(to: &self, context)
        case .finishRun(let operation): try operation.apply(to: &self, context)
        case .controlRun(let operation): try operation.apply(to: &self, context)
        case .registerExecutor(let operation): try operation.apply(to: &self, context)
        case .loseExecutor(let operation): try operation.apply(to: &self, context)
        case .pruneRun(let operation): try operation.apply(to: &self, context)
        case .pruneFinished(let operation): try operation.apply(to: &self, context)
        case .applyRetention(let operation): try operation.apply(to: &self, context)
        case .archiveEnded(let operation): try operation.apply(to: &self, context)
        case .lendRun(let operation): try operation.apply(to: &self, context)
        case .releaseRun(let operation): try operation.apply(to: &self, context)
        case .commitCalls(let operation): try operation.apply(to: &self, context)
        case .suspendRuns(let operation): try operation.apply(to: &self, context)
        case .assignRuns(let operation): try operation.apply(to: &self, context)
        case .replayRunsAhead(let operation): try operation.apply(to: &self, context)
        case .reviseRun(let operation): try operation.apply(to: &self, context)
        case .recordLastProgress(let operation): try operation.apply(to: &self, context)
        case .advanceQueues(let operation): try operation.apply(to: &self, context)
        case .setQueue(let operation): try operation.apply(to: &self, context)
        case .requeueRun(let operation): try operation.apply(to: &self, context)
        case .holdExecutor(let operation): try operation.apply(to: &self, context)
        case .moveRun(let operation): try operation.apply(to: &self, context)
        case .storeRuns(let operation): try operation.apply(to: &self, context)
        case .transfer(let operation): try operation.apply(to: &self, context)
        case .message(let operation): try operation.apply(to: &self, context)
        case .composition(let operation): try operation.apply(to: &self, context)
        case .relation(let operation): try operation.apply(to: &self, context)
        case .fork(let operation): try operation.apply(to: &self, context)
        case .trap(let report): reportTrap(report, context)
        case .death(let report): reportDeath(report, context)
        }
    }
}
