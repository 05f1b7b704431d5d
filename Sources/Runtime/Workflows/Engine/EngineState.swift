package import FlotillaActors
package import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// A run that the group has given to this node.
package struct Assignment: Hashable, Sendable {
    package var key: RunKey
    package var epoch: UInt64
}

/// What the engine remembers besides the group's state.
package struct EngineState {
    /// The epochs of the runs that begin despite a hold: to answer a command, or for the grace period of a worker.
    var exempt: [RunKey: UInt64] = [:]

    package struct Running {
        package var epoch: UInt64
        package var stop: Promise<RunExecution.Stop>
        package var cancel: CancelRequest
        /// Nil until the record is read.
        package var listener: (any RunListener)?
        package var execution: RunExecution? { listener?.execution }
        /// Something has happened since it was read of which nobody could hear.
        package var isOutdated = false
        /// How often the body was put to rest although a branch of it went on.
        package var wakeCount = 0
        /// The body is stopped, because it only waits.
        package var rest: Rest?
        /// The run has ended, or is not this node's any more.
        var isFormer = false

        /// Whether the run has the end that this body waits to hear of, so that the body needs no stopping.
        func hasEndedItself(_ run: Run) -> Bool {
            run.epoch == epoch && run.hasEndedItself && execution?.isFinishing == true
        }
    }

    package struct Rest {
        /// When it goes on by itself; nil where only others wake it.
        package var until: Int64?
        package var beganAt: MonotonicTime
        /// It has been told that the body goes on all the same.
        package var isNamed = false
        /// Something has happened meanwhile, so that it goes on at once.
        package var isOver = false
    }

    private let bodiesMax: Int
    /// The group's changes come here.
    package var isAttached = false
    package var hasStopped = false
    /// The node is stopping, so no run begins here any more.
    var isDraining = false
    /// This node's runs after this sequence number must be read from the state: the inbox overflowed, or there was none yet.
    package var readAfter: UInt64?
    package var registration = EngineRegistration()
    package var bell = EngineBell()

    /// What the supervisor has not seen yet; at most `WorkflowLimits.assignmentInboxMax`.
    package private(set) var inbox: [RunKey: UInt64] = [:]
    /// Records of new runs that have not begun here, until anything happens to them: they spare a trip to the loop.
    private var firstRecords: [RunKey: Boxed<Run>] = [:]
    /// The latest assignment of each run that has a task here.
    package private(set) var running: [RunKey: Running] = [:]
    /// Stopped, past their grace period, and not ended. By an id that `markUnresponsive` gives.
    package private(set) var unresponsive: [ObjectIdentifier: RunExecution] = [:]
    package var resting = RestingRuns()
    package var suspects = SuspectRuns()
    private var replays = ReplayWindow()
    /// A `HoldExecutor` is on its way.
    var isRecordingHold = false
    /// A `SuspendRuns` is on its way.
    var isSuspending = false
    /// Of runs that were put to rest in vain; few.
    private var wakeCount: [RunKey: Int] = [:]
    /// When runs that only wait are looked for next; nil where nothing runs.
    package var nextRestLook: MonotonicTime?
    package var restTimer: (token: TimerToken, time: MonotonicTime)?
    /// When a few runs that are put off may begin although there is no room.
    private var admittedAnywayAt: MonotonicTime?
    /// See `RunBells`.
    package var bells: [RunKey: Registrations<Promise<Void>>] = [:]
    private var waiters: [RunKey: Registrations<Promise<Ending>>] = [:]

    /// Whether nothing runs and nothing is to begin.
    /// What rests needs no task.
    package var isIdle: Bool {
        running.isEmpty && inbox.isEmpty && readAfter == nil && !registration.isUnderWay && !isRecordingHold
    }

    /// - Parameter bodiesMax: see `WorkflowLimits.replayedBodiesMax`.
    package init(bodiesMax: Int = .max) { self.bodiesMax = bodiesMax }

    // MARK: Assignments

    /// Whether a run that may have ended other processes has to wait for its trial.
    package mutating func holdBack(_ assignment: Assignment, _ traps: RunTraps?, _ now: MonotonicTime) -> Bool {
        // Workers keep their suspects apart themselves.
        guard let traps, traps.deaths.count >= RunTraps.suspiciousDeaths, traps.deaths.last?.node != DeathReport.worker,
            running[assignment.key].map({ $0.epoch < assignment.epoch }) ?? true, !resting.contains(assignment),
            inbox[assignment.key] != assignment.epoch
        else { return false }
        suspects.add(assignment, deaths: traps.deaths.count, now)
        return true
    }

    /// Keeps an assignment for the supervisor, and wakes its run if it rests.
    /// - Parameters:
    ///   - waitsForRoom: it is one of many, perhaps, that another node had.
    ///   - isPunctual: its timer is due now, so it waits for its turn but not for memory.
    package mutating func receive(_ assignment: Assignment, waitsForRoom: Bool = false, isPunctual: Bool = false) {
        if let here = running[assignment.key], here.epoch >= assignment.epoch {
            running[assignment.key]?.rest?.isOver = true
            running[assignment.key]?.isOutdated = true
            return
        }
        // Something has happened to one that rests; and where an earlier assignment has a body here, that has to go.
        let isKnown = resting.contains(assignment) || running[assignment.key] != nil
        if waitsForRoom, !isKnown {
            guard room > 0, replays.room > 0, !resting.hasPutOff else {
                return resting.putOff(assignment, isPunctual: isPunctual)
            }
            replays.insert(assignment.key)
        }
        resting.remove(assignment.key)
        guard inbox.count < WorkflowLimits.assignmentInboxMax else {
            inbox = [:]
            readAfter = 0
            return
        }
        inbox[assignment.key] = assignment.epoch
    }

    /// For how many bodies more there is room.
    private var room: Int { bodiesMax - running.count - inbox.count }

    /// Whether runs are put off because too many bodies are in memory.
    var isCrowded: Bool { resting.hasPutOff && room <= 0 }

    /// Of all of this node's runs those that begin now; the others are put off.
    package mutating func takeRoom(for assignments: [Assignment]) -> [Assignment] {
        var count = resting.hasPutOff ? 0 : min(room, replays.room)
        return assignments.filter { assignment in
            if let here = running[assignment.key] { return here.epoch < assignment.epoch }
            if resting.contains(assignment) { return false }
            count -= 1
            if count < 0 { resting.putOff(assignment) }
            return count >= 0
        }
    }

    /// Has runs begin that were put off, as far as there is room, or a few all the same now and then.
    /// - Returns: whether there are any.
    package mutating func takeTurns(_ now: MonotonicTime, limit: Int) -> Bool {
        guard resting.hasPutOff else {
            admittedAnywayAt = nil
            return false
        }
        replays.removeSettled(at: now) { [running, inbox] key in
            running[key].map { $0.listener?.isCatchingUp ?? true } ?? (inbox[key] != nil)
        }
        let limit = min(limit, replays.room)
        guard limit > 0 else { return false }
        // Timers and failovers share the window, so that neither starves the other.
        var assignments = resting.takePutOff(limit: (limit + 1) / 2, punctual: true)
        assignments += resting.takePutOff(limit: min(limit - assignments.count, admissibleCount(at: now)))
        assignments += resting.takePutOff(limit: limit - assignments.count, punctual: true)
        for assignment in assignments {
            replays.insert(assignment.key)
            receive(assignment)
        }
        return !assignments.isEmpty
    }

    /// How many runs that wait for memory may begin now.
    private mutating func admissibleCount(at now: MonotonicTime) -> Int {
        guard room > 0 || admittedAnywayAt.map({ $0 <= now }) ?? false else {
            admittedAnywayAt = admittedAnywayAt ?? now.advanced(by: Self.admissionPause)
            return 0
        }
        admittedAnywayAt = now.advanced(by: Self.admissionPause)
        return room > 0 ? room : Self.admittedAnywayCount
    }

    /// Longer than who only waits takes to make room.
    private static let admissionPause: Duration = .milliseconds(250)
    private static let admittedAnywayCount = 25

    package mutating func takeInbox() -> (assignments: [Assignment], readAfter: UInt64?) {
        defer { (inbox, readAfter) = ([:], nil) }
        // Some of their runs may be put off now.
        if readAfter != nil { forgetFirstRecords() }
        return (
            inbox.map { Assignment(key: $0.key, epoch: $0.value) }.sorted { $0.key < $1.key },
            readAfter
        )
    }

    /// Something has happened to a run; where it rests it goes on.
    package mutating func touch(_ key: RunKey, epoch: UInt64?) {
        running[key]?.execution?.touch()
        guard let epoch, resting.contains(Assignment(key: key, epoch: epoch)) || running[key]?.rest != nil else {
            return
        }
        receive(Assignment(key: key, epoch: epoch))
    }

    /// The execution that may still record steps of a paused run, if it is in memory here.
    func listener(ofPaused run: Run, _ key: RunKey, on node: NodeID) -> (any RunListener)? {
        guard run.pausedOwner?.node == node, let here = running[key], here.epoch == run.epoch, here.rest == nil,
            !here.isFormer
        else { return nil }
        return here.listener
    }

    /// A run is not this node's any more.
    package mutating func forget(_ key: RunKey) {
        if let place = running.index(forKey: key) {
            running.values[place].rest = nil
            running.values[place].isOutdated = true
            running.values[place].isFormer = true
        }
        firstRecords[key] = nil
        resting.remove(key)
        suspects.remove(key)
        if !exempt.isEmpty { exempt[key] = nil }
        wakeCount[key] = nil
    }

    /// Makes room for a run whose id a removed one had, whose task is still here: epochs begin anew with each run, so the
    /// new one would pass for what runs already.
    /// - Returns: what stops that task.
    package mutating func evictNamesake(of assignment: Assignment, _ runID: RunID) -> Promise<RunExecution.Stop>? {
        guard let here = running[assignment.key], here.epoch >= assignment.epoch, !mutated(.confusesRunsOfOneID),
            here.isFormer || here.execution.map({ $0.runID != runID }) ?? false
        else { return nil }
        running[assignment.key] = nil
        return here.stop
    }

    /// Whether the task with this stop is the latest of its run.
    package func holds(_ stop: Promise<RunExecution.Stop>, for key: RunKey) -> Bool { running[key]?.stop.id == stop.id }

    /// Enters an assignment that gets a task now.
    /// - Returns: what stops it, what asks it to end, and what stops the one before; nil if there is nothing to begin.
    package mutating func begin(
        _ assignment: Assignment
    ) -> (stop: Promise<RunExecution.Stop>, cancel: CancelRequest, previous: Promise<RunExecution.Stop>?)? {
        let previous = running[assignment.key]
        if let previous, previous.epoch >= assignment.epoch { return nil }
        // It came up among all of the node's runs.
        guard !resting.contains(assignment) else { return nil }
        let here = Running(
            epoch: assignment.epoch, stop: Promise(), cancel: CancelRequest(),
            wakeCount: wakeCount[assignment.key] ?? 0)
        running[assignment.key] = here
        return (here.stop, here.cancel, previous?.stop)
    }

    /// Whom to tell of something that has happened to a run.
    package mutating func listener(of key: RunKey) -> (any RunListener)? {
        if !firstRecords.isEmpty { firstRecords[key] = nil }
        guard let place = running.index(forKey: key) else { return nil }
        // Reading the entry would copy all of it.
        func notify(_ here: inout Running) -> (any RunListener)? {
            if here.listener == nil { here.isOutdated = true }
            return here.listener
        }
        return notify(&running.values[place])
    }

    /// In the order of their keys, so that a simulation is repeatable.
    var listeners: [any RunListener] { running.sorted { $0.key < $1.key }.compactMap(\.value.listener) }

    /// Whether `listener(of:)` has to be asked at all.
    package var hasListeners: Bool { !running.isEmpty || !firstRecords.isEmpty }

    /// Keeps the record of a new run that is about to begin.
    package mutating func keepFirstRecord(_ run: Boxed<Run>, of key: RunKey) {
        if run.value.epoch == 1, inbox[key] == 1, running[key] == nil { firstRecords[key] = run }
    }

    package mutating func forgetFirstRecords() { firstRecords = [:] }

    /// - Returns: the run's record, which counts as read now; nil where it has to be read from the state.
    package mutating func takeFirstRecord(of assignment: Assignment) -> Boxed<Run>? {
        guard let run = firstRecords.removeValue(forKey: assignment.key), run.value.epoch == assignment.epoch else {
            return nil
        }
        noteReading(of: assignment.key)
        return run
    }

    /// A run's record is read now.
    package mutating func noteReading(of key: RunKey) { running[key]?.isOutdated = false }

    /// The run's body begins.
    /// - Returns: false where the record has to be read again.
    package mutating func enter(_ listener: any RunListener) -> Bool {
        let execution = listener.execution
        guard let here = running[execution.key], here.stop.id == execution.stop.id else { return true }
        guard !here.isOutdated else { return false }
        running[execution.key]?.listener = listener
        return true
    }

    /// - Returns: what stops it; nil where it is not there any more.
    package mutating func setRest(_ rest: Rest, of key: RunKey) -> Promise<RunExecution.Stop>? {
        running[key]?.rest = rest
        return running[key]?.stop
    }

    /// Puts a run to rest whose body has not begun.
    /// - Returns: false where something has happened to the run since its record was read.
    package mutating func putOffBody(of key: RunKey, _ rest: Rest) -> Bool {
        guard let here = running[key], !here.isOutdated else { return false }
        running[key]?.rest = rest
        return true
    }

    /// The task of an assignment has ended.
    /// - Returns: whether its run rests from now on.
    @discardableResult
    package mutating func end(_ assignment: Assignment) -> Bool {
        guard let here = running[assignment.key], here.epoch == assignment.epoch else { return false }
        running[assignment.key] = nil
        replays.remove(assignment.key)
        guard let rest = here.rest else { return false }
        let isDisturbed = here.execution?.wasEvictedPrematurely ?? false
        if isDisturbed { wakeCount[assignment.key, default: 0] += 1 }
        guard !isDisturbed, !rest.isOver || mutated(.missesWakes) else {
            receive(assignment)
            return false
        }
        resting.insert(assignment, until: rest.until)
        return true
    }

    package mutating func markUnresponsive(_ execution: RunExecution) {
        unresponsive[ObjectIdentifier(execution)] = execution
    }

    package mutating func clearUnresponsive(_ execution: RunExecution) {
        unresponsive[ObjectIdentifier(execution)] = nil
    }

    // MARK: Waiters

    package mutating func add(_ waiter: Promise<Ending>, for key: RunKey) {
        waiters[key, default: Registrations()].add(waiter, of: waiter)
    }

    package mutating func remove(_ waiter: Promise<Ending>, for key: RunKey) {
        waiters[key]?.remove(waiter)
        if waiters[key]?.isEmpty == true { waiters[key] = nil }
    }

    package func hasWaiters(for key: RunKey) -> Bool { waiters.keys.contains(key) }

    package mutating func takeWaiters(for key: RunKey) -> [Promise<Ending>] {
        waiters.removeValue(forKey: key)?.values ?? []
    }

    package mutating func takeAllWaiters() -> [Promise<Ending>] {
        defer { waiters = [:] }
        return waiters.sorted { $0.key < $1.key }.flatMap(\.value.values)
    }

    package var awaitedKeys: [RunKey] { Array(waiters.keys) }
    package var waiterCount: Int { waiters.values.reduce(0) { $0 + $1.count } }
}

/// What a waiter hears.
package enum Ending: Sendable {
    case outcome(WorkflowOutcome)
    /// It has completed, and the history has its output.
    case archived(Run)
    /// It has ended, and must be read from disk.
    case stored
    case timedOut
    case stopped
    /// The run ended and was removed.
    case removed
    /// Another group has the run from now on.
    case moved
}

extension Ending {
    /// Nil unless the run has ended.
    package init?(_ run: Run) {
        guard let outcome = WorkflowOutcome(run) else { return nil }
        self = run.content?.outputBytes == nil ? .outcome(outcome) : .archived(run)
    }
}
