import FlotillaActors
package import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// One life of a run's body on the node that owns the run: what is recorded, what the body has asked for, and how it
/// is stopped.
package final class RunExecution: Sendable {
    /// Why a run stops on this node.
    package enum Stop: Sendable {
        /// The body has ended.
        case ended
        /// The run has another owner, or none.
        case lost
        /// The run was ended from outside.
        case terminated
        /// It only waits.
        case rests
        /// What is recorded is not what the code asks for.
        case mismatch
        /// The run was paused or its node is stopping, and its running steps have finished or had their time.
        case drained
        /// The node or the group stops.
        case shutdown
    }

    /// What names are counted of, each apart from the others.
    package enum Counter {
        case steps, timers, checkpoints, looks, awakeables, conditions, maps
        /// By mailbox.
        case asks
    }

    package struct CountedName: Hashable {
        package var counter: Counter
        package var name: ByteText
    }

    /// What the body does now.
    package struct Call: Hashable, CustomStringConvertible {
        package var kind: String
        package var name: String
        package var description: String { "\(kind) '\(name)'" }
    }

    package struct Progress {
        /// How often each name was used.
        package var counts: [CountedName: UInt64] = [:]

        /// What the body has asked for, and what it is told next.
        package var journal: Journal
        /// The value that each key has at this point of the body.
        package var latestCheckpoints: [ByteText: [UInt8]] = [:]
        /// What earlier lives recorded and the history has, as far as it was read.
        package var replayed: [ByteText: [CheckpointRecord]] = [:]
        /// What runs now, for the check on names and for the log.
        package var running: Set<Call> = []
        package var queries: [ByteText: QueryAnswer] = [:]
        package var patches: [ByteText: Bool] = [:]
        /// How children ended, which the body may ask for again.
        package var ends: [StepKey: [UInt8]] = [:]
        /// How much of the record the body has asked for again.
        package var metCount: UInt64 = 0
        /// Receipts of messages that are on their way into the record, and who waits until they are there.
        package var openReceipts = 0
        package var receiptWaiters: [Promise<Void>] = []
        package var activity: Activity
        /// Of the first wait that the clock ends.
        package var alarm: TimerToken?
        /// The end of a body that never had one need not wake the loop.
        package var hasHadAlarm = false
        /// Nothing may be recorded any more.
        package var isOver = false
        package var isTerminated = false
        /// The body has returned, and waits until that is recorded.
        package var isFinishing = false
        package var bodyHasEnded = false
        /// Calls of the context since the run has stopped here.
        package var lateCalls = 0
        /// What of the record cannot be read on this node; the run has stopped here.
        package var unreadable: WorkflowError?
        /// What the code asks for, and the record has as something else; the run has stopped here.
        package var mismatch: String?
        /// Calls that earlier executions started and did not finish, until the body makes them again.
        var startedCalls: Set<RecordKey> = []
        var failures = FailureTrail()
        var writeBehind = WriteBehind()
        /// The attributes that this execution has set, by name.
        var attributeNames: Set<ByteText> = []
        var writers: [ByteText: CheckpointWriter] = [:]
        /// Called when the execution stops; see `onStop`.
        var stopHandlers: [UInt64: @Sendable () -> Void] = [:]
        var lastStopHandler: UInt64 = 0
        /// A call has thrown the run's cancellation.
        var hasThrownCancellation = false
        /// Looks at a pending cancellation since the body last had nothing to do.
        var looksSinceRest: (count: Int, since: MonotonicTime)?
        /// `SlowSteps` has the execution.
        var isWatched = false
        /// The owner releases the run when the execution has stopped.
        var isDraining = false
        /// Set if the function is written in another language.
        var gate: (any ExecutionGate)?
        /// With a gate: the function may have been told something that has not reached the gate yet.
        var isTelling = false
    }

    package let key: RunKey
    /// The run as it was when this life of its body began; a copy that shares its pieces with the state.
    package let recorded: Run
    package let environment: EngineEnvironment
    package let stop: Promise<Stop>
    package let cancel: CancelRequest
    /// Set where what a run has recorded is held against code: nothing may have effects then.
    package let replay: ReplayNotes?
    /// Set where a worker runs the body: what happens to the run is told there.
    package let loan: (any BodyLoan)?
    /// The run id, and behind its first execution the execution's number.
    package let executionName: String
    /// How many steps, sleeps and checkpoints are recorded.
    package let recordedCount: UInt64
    /// Whether `Progress.startedCalls` had anything at the beginning.
    let hasStartedCalls: Bool
    package let progress: Lock<Progress>
    package let watchers = VariableWatchers()
    package let executor: RunExecutor
    /// What is noted where the body ends the process; nil where nothing may have effects.
    package let mark: TrapMark?
    /// Opens when nobody is to wait for the body any more: it has ended, or goes on for ever.
    package let departure = Latch()

    package init(
        key: RunKey, recorded: Run, environment: EngineEnvironment, stop: Promise<Stop>, cancel: CancelRequest,
        replay: ReplayNotes? = nil, loan: (any BodyLoan)? = nil
    ) {
        self.key = key
        self.recorded = recorded
        self.environment = environment
        self.stop = stop
        self.cancel = cancel
        self.replay = replay
        self.loan = loan
        executionName = recorded.execution == 1 ? "\(recorded.runID)" : "\(recorded.runID).\(recorded.execution)"
        recordedCount = recorded.replayedRecordCount
        var end = EndRequest()
        if let heard = recorded.steps[StepKey.endRequest] {
            // Where it cannot be read, neither can what is recorded before it.
            end.record(try? environment.codec.decode(heard.value), at: heard.recordedAt)
        } else if cancel.isMade {
            end.request()
        }
        var initial = Progress(
            journal: Journal(recorded, end: end, isReplay: replay != nil),
            activity: Activity(last: environment.loop.now))
        initial.startedCalls = recorded.startedCalls
        hasStartedCalls = !initial.startedCalls.isEmpty
        progress = Lock(initial)
        let address = RunAddress(workflowID: key.workflowID.text, runID: recorded.runID)
        mark = replay == nil ? environment.context.traps.mark(recorded, address, in: environment.group) : nil
        executor = RunExecutor(on: environment.loop)
        executor.host = self
    }

    package var runID: RunID { recorded.runID }
    package var epoch: UInt64 { recorded.epoch }
    package var semantics: SemanticsVersion { recorded.semantics }
    package var address: RunAddress { RunAddress(workflowID: key.workflowID.text, runID: recorded.runID) }

    /// The steps and sleeps that run now.
    package var runningNames: [String] { progress.withLock { $0.running.map(\.description) }.sorted() }
    package var isOver: Bool { progress.withLock { $0.isOver } }
    package var isFinishing: Bool { progress.withLock { $0.isFinishing } }
    package var bodyHasEnded: Bool { progress.withLock { $0.bodyHasEnded } }
    package var isTerminated: Bool { progress.withLock { $0.isTerminated } }
    /// The body has heard that it is to end.
    package var isCancelled: Bool { progress.withLock { $0.journal.end.isHeard || $0.hasThrownCancellation } }

    // MARK: The end

    /// From here on the context records nothing, and the body is told nothing.
    package func end(isTerminated: Bool) {
        let (waiters, handlers) = progress.withLock { progress in
            progress.isOver = true
            progress.isTerminated = progress.isTerminated || isTerminated
            // These may hold the execution.
            (progress.writers, progress.gate) = ([:], nil)
            defer { progress.stopHandlers = [:] }
            return (progress.journal.removeAll(), progress.stopHandlers)
        }
        clearAlarm()
        for waiter in waiters { waiter.resume(throwing: CancellationError()) }
        guard !handlers.isEmpty else { return }
        for (_, handler) in handlers.sorted(by: { $0.key < $1.key }) { handler() }
    }

    /// Calls `handler` when the execution stops, unless it is removed first.
    /// - Returns: nil if the execution has stopped already, in which case `handler` has been called.
    package func onStop(_ handler: @escaping @Sendable () -> Void) -> UInt64? {
        let number = progress.withLock { progress -> UInt64? in
            guard !progress.isOver else { return nil }
            progress.lastStopHandler += 1
            progress.stopHandlers[progress.lastStopHandler] = handler
            return progress.lastStopHandler
        }
        if number == nil { handler() }
        return number
    }

    /// - Returns: false if the handler has been called.
    @discardableResult
    func removeStopHandler(_ number: UInt64) -> Bool {
        progress.withLock { $0.stopHandlers.removeValue(forKey: number) } != nil
    }

    /// The body has returned; nothing of the run is left here.
    package func endBody() {
        end(isTerminated: false)
        progress.withLock { $0.bodyHasEnded = true }
        departure.open()
    }

    package func halt(_ reason: Stop) -> CancellationError {
        end(isTerminated: reason == .terminated)
        stop.fulfill(reason)
        return CancellationError()
    }

    /// Records how the body ended.
    package func finish(with result: RunResult, retryPlan: RetryPlan? = nil) async throws {
        progress.withLock { $0.isFinishing = true }
        defer { progress.withLock { $0.isFinishing = false } }
        _ = try await propose(.finishRun(address, result, retryPlan: retryPlan))
    }

    // MARK: Names

    package func checkName(_ name: String) throws {
        guard !name.isEmpty, name.utf8.count <= WorkflowLimits.nameBytesMax, !name.hasPrefix("$")
        else {
            throw WorkflowError(
                .invalidName,
                "'\(name)' is not a name of 1 to \(WorkflowLimits.nameBytesMax) bytes that does not begin with '$'"
            )
        }
    }

    /// The next occurrence of a name.
    package func count(_ name: String, counter: Counter) -> StepKey {
        let counted = CountedName(counter: counter, name: ByteText(name))
        return StepKey(name, progress.withLock { Self.next(&$0.counts[counted, default: 0]) })
    }

    private static func next(_ count: inout UInt64) -> UInt64 {
        defer { count += 1 }
        return count
    }

    /// - Parameter key: nil where occurrences are counted by the name itself.
    package func begin(
        _ kind: String, _ name: String, counter: Counter,
        countedAs key: ByteText? = nil
    ) throws -> StepKey {
        let isFirst = progress.withLock { progress in
            // Other languages name a step after its function, and a gate starts calls in the order of their making.
            progress.running.insert(Call(kind: kind, name: name)).inserted
                || progress.gate != nil && counter != .asks && counter != .checkpoints
        }
        guard isFirst else {
            throw WorkflowError(
                .duplicateStep,
                "two concurrent calls of \(kind) '\(name)' have the same name; give each a unique name"
                    + (kind == "step" ? ", or a key" : "")
            )
        }
        return count(key?.text ?? name, counter: counter)
    }

    package func finish(_ kind: String, _ name: String) {
        progress.withLock { progress in _ = progress.running.remove(Call(kind: kind, name: name)) }
    }

    // MARK: Values

    package func encode<Value: Encodable>(_ value: Value, _ what: @autoclosure () -> String) throws
        -> [UInt8]
    {
        let bytes = try encodeValue(value, what(), isCompared: false)
        try checkSize(bytes, what())
        return try environment.codec.encode(bytes)
    }

    package func checkSize(_ bytes: [UInt8], _ what: @autoclosure () -> String) throws {
        let limit = environment.limits.resultBytesMax
        guard bytes.count <= limit else {
            throw WorkflowError(
                .resultTooLarge,
                "\(what()) takes \(bytes.count) bytes, the limit is \(limit); store it elsewhere and return its address"
            )
        }
    }

    package func decode<Value: Decodable>(_ bytes: [UInt8], _ what: @autoclosure () -> String)
        throws -> Value
    {
        let plain = try readable(bytes)
        do {
            return try JSONCoding.decode(Value.self, from: plain)
        } catch {
            throw WorkflowError(
                .undecodableResult, "the recorded value of \(what()) is not a \(Value.self): \(error)"
            )
        }
    }

    package var metadata: FlotillaLogger.Metadata { ["workflow": "\(key)", "run": "\(runID)", "epoch": "\(epoch)"] }
}
