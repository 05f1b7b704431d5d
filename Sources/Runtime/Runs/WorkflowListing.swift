public import FlotillaRaft
public import FlotillaValues

/// The summary of a run, as shown in lists. Times are by the group's clock, in nanoseconds since 1970.
public struct WorkflowInfo: Hashable, Codable, Sendable {
    /// The run's workflow ID.
    public var workflowID: String
    /// The run's unique ID, which distinguishes it from earlier runs with the same workflow ID.
    public var runID: RunID
    /// The number of the current execution, starting at 1. See `WorkflowContext.continueAsNew`.
    public var execution: UInt64 = 1
    /// The name of the run's workflow.
    public var type: String
    /// The version of the run's workflow, which is fixed for the execution.
    public var version: UInt32
    /// The run's status.
    public var status: WorkflowStatus
    /// The time when the start was recorded.
    public var startedAt: Int64
    /// The time when the run finished, or nil if it is open.
    public var finishedAt: Int64?
    /// The node that owns the run. It is nil while the run is parked, and the last owner after the run has finished.
    public var owner: NodeID?
    /// The worker that is executing the workflow function. Nil if the owner executes it, or if it is not executing.
    public var worker: String?
    /// The build that the run is pinned to.
    public var build: String?
    /// The reason why the run is parked.
    public var parkedReason: String?
    /// The reason for the termination or pause, or else for the requested cancellation. It is empty if no reason was
    /// given, and nil if none of these was requested.
    public var reason: String?
    /// The time when cancellation was requested, if it was.
    public var cancelRequestedAt: Int64?
    /// The attributes that the run was started with, including the changes that its function has made since.
    public var attributes: [String: String] = [:]
    /// The workflow ID of the parent, if the run is a child workflow.
    public var parent: String?
    /// The run's queue, and why the run waits. Nil if the run has no queue and is not delayed.
    public var queue: Queue?
    /// The time when an open run times out. Nil while it is queued.
    public var timeoutAt: Int64?

    package init(
        workflowID: String, runID: RunID, type: String, version: UInt32, status: WorkflowStatus, startedAt: Int64
    ) {
        self.workflowID = workflowID
        self.runID = runID
        self.type = type
        self.version = version
        self.status = status
        self.startedAt = startedAt
    }

    package init(_ run: Run, key: RunKey) {
        workflowID = key.workflowID.text
        runID = run.runID
        type = run.type.name
        version = run.type.version
        status = run.status
        startedAt = run.startedAt
        finishedAt = run.finishedAt
        owner = run.owner
        (worker, build) = (run.worker, run.build)
        parkedReason = run.parkedReason
        reason = run.interventionReason ?? run.cancellation?.reason
        cancelRequestedAt = run.cancellation?.requestedAt
        attributes = run.attributes.texts
        execution = run.execution
        parent = run.relations?.parent?.workflowID
        (queue, timeoutAt) = (run.queueInfo, run.timeoutAt)
    }
}

/// The details of a run.
public struct WorkflowDescription: Hashable, Codable, Sendable {
    /// A step that has a result.
    public struct Step: Hashable, Codable, Sendable {
        /// The step's name.
        public var name: String
        /// Which use of the name this is, counted from 0.
        public var occurrence: UInt64
        /// The result, as JSON.
        @Base64 public var value: [UInt8]
        /// The fencing token of the owner that recorded the result.
        public var epoch: UInt64
        /// The time of recording by the group's clock, in nanoseconds since 1970.
        public var recordedAt: Int64
        /// The node that recorded the result.
        public var owner: NodeID
        /// The number of the successful attempt, starting at 1. Recorded failures count across all owners.
        public var attempt: Int
        /// How long the last attempt took.
        public var duration: Duration

        package init(
            name: String, occurrence: UInt64, value: [UInt8], epoch: UInt64, recordedAt: Int64, owner: NodeID,
            attempt: Int, duration: Duration
        ) {
            self.name = name
            self.occurrence = occurrence
            self.value = value
            self.epoch = epoch
            self.recordedAt = recordedAt
            self.owner = owner
            self.attempt = attempt
            self.duration = duration
        }
    }
    /// The durable timer of a sleep.
    public struct Timer: Hashable, Codable, Sendable {
        /// The sleep's name.
        public var name: String
        /// Which use of the name this is, counted from 0.
        public var occurrence: UInt64
        /// The time when the timer fires, in nanoseconds since 1970.
        public var deadline: Int64
        /// Whether the timer has fired.
        public var hasFired: Bool

        package init(name: String, occurrence: UInt64, deadline: Int64, hasFired: Bool) {
            self.name = name
            self.occurrence = occurrence
            self.deadline = deadline
            self.hasFired = hasFired
        }
    }
    /// A step that has failed permanently or is waiting for a retry.
    public struct FailedStep: Hashable, Codable, Sendable {
        /// The step's name.
        public var name: String
        /// Which use of the name this is, counted from 0.
        public var occurrence: UInt64
        /// How many attempts have failed.
        public var attempts: Int
        /// The time of the last failure, in nanoseconds since 1970.
        public var failedAt: Int64
        /// The earliest time of the next attempt, or nil if the step will not be retried.
        public var nextAt: Int64?
        /// The failure of the last attempt.
        public var failure: WorkflowFailure
        /// True if an operator's retry of the failed run starts this step over, and otherwise nil.
        public var isRedoneByRetry: Bool?
    }
    /// The progress of a step that has no result yet.
    public struct Progress: Hashable, Codable, Sendable {
        /// The step's name.
        public var name: String
        /// Which use of the name this is, counted from 0.
        public var occurrence: UInt64
        /// The last recorded progress, as JSON.
        @Base64 public var value: [UInt8]
        /// The attempt that reported the progress, starting at 1.
        public var attempt: Int
        /// The node that ran that attempt.
        public var owner: NodeID
        /// The time of recording by the group's clock, in nanoseconds since 1970.
        public var recordedAt: Int64
    }
    /// The latest value that was recorded under a key.
    public struct Checkpoint: Hashable, Codable, Sendable {
        /// The key.
        public var key: String
        /// How many values the key has had.
        public var count: UInt64
        /// The latest value, as JSON.
        @Base64 public var value: [UInt8]
        /// The time when the latest value was recorded, in nanoseconds since 1970.
        public var recordedAt: Int64

        package init(key: String, count: UInt64, value: [UInt8], recordedAt: Int64) {
            self.key = key
            self.count = count
            self.value = value
            self.recordedAt = recordedAt
        }
    }

    /// The run's summary, as shown in lists.
    public var info: WorkflowInfo
    /// What the run is waiting for, according to its history. Empty while the run is computing, and after it has
    /// finished.
    public var waits: [WorkflowWait]
    /// The current fencing token, which increases with every change of owner.
    public var epoch: UInt64
    /// The input, as canonical JSON.
    @Base64 public var input: [UInt8]
    /// The completed steps that are in memory, in recording order. These are the latest steps of each name.
    public var steps: [Step]
    /// The number of completed steps that are not in `steps`. `history(of:after:limit:withValues:)` returns all of
    /// them.
    public var earlierSteps: UInt64
    /// The steps that have failed or are waiting for a retry, sorted by name.
    public var failedSteps: [FailedStep]
    /// The progress of unfinished steps, sorted by name.
    public var progress: [Progress]
    /// The timers, sorted by name.
    public var timers: [Timer]
    /// The latest checkpoint values, sorted by key. `checkpoints(_:of:from:limit:)` returns the earlier values.
    public var checkpoints: [Checkpoint]
    /// The output as JSON, or nil unless the run completed.
    @Base64 public var output: [UInt8]? = nil
    /// The failure, or nil unless the run failed.
    public var failure: WorkflowFailure?
    /// The trace context that the run was started with.
    public var trace: TraceContext?
    /// The workflow ID and the step that this run was forked from.
    public var forkedFrom: String?
    /// The warnings of the run: differences between code and history that did not pause the run, and messages
    /// that a finished run never received. Nil if there is nothing.
    public var warnings: [String]?

    package init(_ run: Run, key: RunKey) {
        trace = run.trace
        forkedFrom = run.fork.map { "\($0.source.workflowID) at \($0.step)" }
        info = WorkflowInfo(run, key: key)
        waits = run.waits
        epoch = run.epoch
        input = run.input
        earlierSteps = run.archivedStepCount
        let found = run.warnings
        warnings = found.isEmpty ? nil : found
        steps = run.steps.members.filter { !$0.key.isReplayState && !$0.key.isNote }.map { key, step in
            Step(
                name: key.name.text, occurrence: key.occurrence, value: step.value,
                epoch: step.epoch, recordedAt: step.recordedAt, owner: step.owner, attempt: Int(step.effort.attempt),
                duration: .nanoseconds(step.effort.duration))
        }
        steps.sort {
            ($0.recordedAt, $0.name, $0.occurrence) < ($1.recordedAt, $1.name, $1.occurrence)
        }
        let redone = Set(run.status == .failed ? run.planForRetry?.steps ?? [] : [])
        failedSteps = run.attempts.sorted().map { key, attempts in
            FailedStep(
                name: key.name.text, occurrence: key.occurrence, attempts: Int(attempts.effort.attempt),
                failedAt: attempts.failedAt, nextAt: attempts.nextAt, failure: attempts.failure,
                isRedoneByRetry: redone.contains(key) ? true : nil)
        }
        progress = run.progress.filter { !$0.value.value.isEmpty }.sorted { $0.key < $1.key }.map { key, progress in
            Progress(
                name: key.name.text, occurrence: key.occurrence, value: progress.value,
                attempt: Int(progress.attempt), owner: progress.owner, recordedAt: progress.recordedAt)
        }
        timers = run.timers.sorted().map { key, timer in
            Timer(
                name: key.name.text, occurrence: key.occurrence, deadline: timer.deadline,
                hasFired: timer.hasFired)
        }
        checkpoints = run.checkpoints.sorted().map { key, checkpoint in
            Checkpoint(
                key: key.text, count: checkpoint.count, value: checkpoint.value, recordedAt: checkpoint.recordedAt)
        }
        output = run.output
        failure = run.failure
    }
}

/// A run and its place in its group's order of starts.
package struct ListedRun: Hashable, Codable, Sendable {
    package var info: WorkflowInfo
    package var position: UInt64
}

/// The order of a list of runs, by their start times.
public enum ListOrder: String, Codable, Sendable, CaseIterable {
    /// The run that started first comes first.
    case oldest
    /// The run that started last comes first.
    case newest
}

/// A page of the values that were recorded under a checkpoint key.
public struct CheckpointPage: Hashable, Codable, Sendable {
    /// One of the values recorded under the key.
    public struct Checkpoint: Hashable, Codable, Sendable {
        /// The value's number within the key, counted from 0.
        public var number: UInt64
        /// The value, as JSON.
        @Base64 public var value: [UInt8]
        /// The time of recording, in nanoseconds since 1970.
        public var recordedAt: Int64

        package init(number: UInt64, value: [UInt8], recordedAt: Int64) {
            self.number = number
            self.value = value
            self.recordedAt = recordedAt
        }
    }
    /// The values, in recording order.
    public var checkpoints: [Checkpoint]
    /// The number at which the next page starts, or nil on the last page.
    public var next: UInt64?

    package init(checkpoints: [Checkpoint], next: UInt64? = nil) {
        self.checkpoints = checkpoints
        self.next = next
    }
}
