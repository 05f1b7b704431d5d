import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The winner of a race is not recorded. A deploy that makes one side faster or slower shows in what the replay cancels.

/// A cancellation that the history does not explain. It is harmless if the function then claims `follower`.
struct LostRace {
    var loser: RecordKey
    /// Whether a deploy has added the loser. Otherwise the history has its outcome.
    var isAdded: Bool
    var follower: RecordKey
}

extension ExecutionState {
    /// - Parameter time: the position of an added step, or the time of a recorded outcome.
    mutating func noteLoser(_ call: RecordKey, isAdded: Bool, at time: Int64) {
        guard !isOver, !scheduler.cancellation.isObserved, lostRace.map({ unclaimed.has($0.follower) }) != true else {
            return
        }
        lostRace = unclaimed.next(after: time).map { LostRace(loser: call, isAdded: isAdded, follower: $0) }
    }
}

extension RunExecution {
    /// Call this when a shielded wait has ended. Without the shield, a cancellation or a timeout may have ended it earlier.
    func checkShield(around wait: RecordKey) throws {
        let start =
            wait.kind == .sleep ? recorded.timers[wait.key]?.startedAt : recorded.messages?.asks[wait.key]?.recordedAt
        guard let start else { return }
        let passed = state.withLock { state -> RecordKey? in
            guard !state.scheduler.position.isAdded(wait), !state.matcher.hasJumps,
                state.unclaimed.next(after: start) != nil,
                !state.unclaimed.hasRecord(after: state.scheduler.position.ofWaits)
            else { return nil }
            return state.unclaimed.firstEffect(after: start, until: state.scheduler.position.ofWaits)
        }
        guard let passed else { return }
        var wasCancelled = isCancelled
        recorded.timers.visit { key, timer in
            if timer.firedAt ?? .min > start, Run.Timer.isTimeout(timer.fingerprint, name: key.name) {
                wasCancelled = true
            }
        }
        guard wasCancelled else { return }
        throw pause(
            "this code shields \(wait.kind) \(wait.key), and the run had left that wait for the recorded step \(passed.key)",
            accepting: "lets the run take both paths")
    }

    /// Pauses the run if the function acts on a race that has ended differently in the history.
    func checkRace(_ action: @autoclosure () -> String) throws {
        guard let race = state.withLock({ $0.lostRace }), state.withLock({ $0.unclaimed.has(race.follower) }) else {
            return
        }
        throw pause(
            "a race or a timeout ends differently: this code cancels \(race.loser.kind) \(race.loser.key), which "
                + "\(race.isAdded ? "it has added" : "had ended"), and \(action()) in place of the recorded "
                + "\(race.follower.kind) \(race.follower.key)", accepting: "lets the run take both paths")
    }
}
