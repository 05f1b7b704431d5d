import FlotillaIO
package import FlotillaValues

/// This node's runs that only wait and have left its memory, with the times at which they go on by themselves, and those
/// that came with many others and have not been in its memory yet. A part of the engine's state, under its lock.
package struct RestingRuns {
    private struct Resting {
        var epoch: UInt64
        var wake: Wake?
        var turn: UInt64?
        /// Its place in `suspensions`.
        var suspension: UInt64?
        /// A `SuspendRuns` for it is on its way.
        var isLeaving = false
    }

    /// A moment of the wall clock, in nanoseconds since 1970. Several of one moment are told apart.
    private struct Wake: Comparable, Sendable {
        var until: Int64
        var number: UInt64

        static func < (a: Wake, b: Wake) -> Bool { (a.until, a.number) < (b.until, b.number) }
    }

    private var runs: [RunKey: Resting] = [:]
    private var wakes = OrderedMap<Wake, RunKey>()
    private var wakeCount: UInt64 = 0
    /// Of those that have not been here yet, and are to begin when there is room for them.
    private var turns = OrderedMap<UInt64, RunKey>()
    /// The same for those whose timers are due now. They do not wait for memory.
    private var punctualTurns = OrderedMap<UInt64, RunKey>()
    /// Of those that may become dormant.
    private var suspensions = OrderedMap<UInt64, RunKey>()
    private var turnCount: UInt64 = 0

    package var hasPutOff: Bool { turns.count + punctualTurns.count > 0 }
    var putOffCounts: (all: Int, punctual: Int) { (turns.count + punctualTurns.count, punctualTurns.count) }
    var hasSuspensions: Bool { suspensions.count > 0 }
    package var count: Int { runs.count }
    /// When the first of them goes on.
    package var firstWake: Int64? { wakes.first?.key.until }

    package func contains(_ assignment: Assignment) -> Bool { runs[assignment.key]?.epoch == assignment.epoch }

    /// - Parameter until: nil for a run that waits for others alone.
    package mutating func insert(_ assignment: Assignment, until: Int64?, maySuspend: Bool = true) {
        remove(assignment.key)
        var resting = Resting(epoch: assignment.epoch)
        if maySuspend {
            turnCount += 1
            resting.suspension = turnCount
            suspensions.insert(assignment.key, for: turnCount)
        }
        if let until {
            wakeCount += 1
            let wake = Wake(until: until, number: wakeCount)
            resting.wake = wake
            wakes.insert(assignment.key, for: wake)
        }
        runs[assignment.key] = resting
    }

    /// A run that goes on when its turn comes, or something happens to it.
    package mutating func putOff(_ assignment: Assignment, isPunctual: Bool = false) {
        remove(assignment.key)
        turnCount += 1
        if isPunctual {
            punctualTurns.insert(assignment.key, for: turnCount)
        } else {
            turns.insert(assignment.key, for: turnCount)
        }
        runs[assignment.key] = Resting(epoch: assignment.epoch, turn: turnCount)
    }

    /// Takes out those that were put off first.
    package mutating func takePutOff(limit: Int, punctual: Bool = false) -> [Assignment] {
        var taken: [Assignment] = []
        while taken.count < limit, let (_, key) = punctual ? punctualTurns.first : turns.first {
            guard let resting = runs[key] else { preconditionFailure("run \(key) is not put off") }
            taken.append(Assignment(key: key, epoch: resting.epoch))
            remove(key)
        }
        return taken
    }

    package mutating func remove(_ key: RunKey) {
        guard let resting = runs.removeValue(forKey: key) else { return }
        if let wake = resting.wake { wakes.remove(wake) }
        if let turn = resting.turn, turns.remove(turn) == nil { punctualTurns.remove(turn) }
        if let suspension = resting.suspension { suspensions.remove(suspension) }
    }

    /// Looks at up to `limit` runs that may become dormant, and returns those that rest until `earliest` or longer.
    ///
    /// Their timers stop until `endSuspension`: a step that began meanwhile would be cut off without a record of that.
    mutating func beginSuspension(limit: Int, from earliest: Int64) -> [(assignment: Assignment, until: Int64?)] {
        suspensions.elements(after: 0, limit: limit).compactMap { number, key in
            suspensions.remove(number)
            runs[key]?.suspension = nil
            guard let resting = runs[key], resting.wake?.until ?? .max >= earliest else { return nil }
            remove(key)
            runs[key] = Resting(epoch: resting.epoch, isLeaving: true)
            return (Assignment(key: key, epoch: resting.epoch), resting.wake?.until)
        }
    }

    /// Restarts the timer of a run that has not become dormant.
    mutating func endSuspension(of assignment: Assignment, until: Int64?) {
        guard contains(assignment), runs[assignment.key]?.isLeaving == true else { return }
        insert(assignment, until: until, maySuspend: false)
    }

    /// Takes out the runs that go on at a time, the first first.
    package mutating func takeDue(at time: Int64, limit: Int) -> [Assignment] {
        var due: [Assignment] = []
        while due.count < limit, let (wake, key) = wakes.first, wake.until <= time {
            guard let resting = runs[key] else { preconditionFailure("run \(key) does not rest") }
            due.append(Assignment(key: key, epoch: resting.epoch))
            remove(key)
        }
        return due
    }

    package mutating func removeAll() { self = RestingRuns() }
}
