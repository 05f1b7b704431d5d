package import FlotillaIO
package import FlotillaValues

/// A task that a worker has, as the run that waits for it records it before the worker gets it.
package struct TaskRecord: Codable, Hashable, Sendable {
    package var worker: String
    package var workerName: String
    /// See `TaskToken`. Whoever reads the record cannot answer for the worker.
    @Base64 package var digest: [UInt8]
    /// Which attempt at the step it belongs to.
    package var attempt: Int
    /// Workers that were lost with this attempt.
    package var losses = 0
    /// In JSON, how far the worker said that it is.
    @Base64 package var progress: [UInt8]?
    /// The attempt has failed, and nobody is at it.
    package var isOver: Bool?
    /// When the worker got the task, in nanoseconds since 1970. Only tasks with a run timeout record it.
    package var assignedAt: Int64?
    /// The numbers of the poll and of the fetch that took the task; see `MissedPolls`.
    package var polls: [UInt64]?
    /// The outcome that the worker has reported while nothing executed the run. From `FeatureLevel.release4` on.
    package var outcome: TaskOutcome?
}

/// What is heard of a task that a worker has, in its order.
package final class TaskAssignment: Sendable {
    package enum News: Sendable {
        case progress([UInt8])
        case outcome(TaskOutcome)
        /// The worker ends, and has not done it.
        case released
        /// The worker is silent.
        case lost
        /// The deadline of `next(until:on:)` has passed.
        case timedOut
    }

    private struct State {
        var news: [News] = []
        var reader: Promise<Void>?
        var heardAt: MonotonicTime
        var excused = Duration.zero
        var wasHeard = false
        /// Nothing that comes now counts.
        var isDecided = false
    }

    private let state: Lock<State>
    /// Whether what came of the task is on record; nobody may forget it before.
    package let isRecorded = Waitable<Bool>()

    let worker: String
    let queue: String
    let polls: [UInt64]
    /// A worker that is silent for longer is lost.
    let silenceMax: Duration

    init(of offer: TaskOffer, to worker: String, polls: [UInt64] = [], now: MonotonicTime) {
        self.polls = polls
        (self.worker, queue, silenceMax) = (worker, offer.queue, offer.timeouts?.heartbeat ?? OwnerTasks.silenceMax)
        state = Lock(State(heardAt: now))
    }

    /// Hears from the worker.
    package func tell(_ news: News?, now: MonotonicTime) {
        let reader = state.withLock { state -> Promise<Void>? in
            (state.heardAt, state.excused) = (now, .zero)
            if case .timedOut? = news {} else { state.wasHeard = true }
            guard let news, !state.isDecided else { return nil }
            if case .progress = news {
                // Only how far it is now matters.
                state.news.removeAll()
            } else {
                state.isDecided = true
            }
            state.news.append(news)
            defer { state.reader = nil }
            return state.reader
        }
        reader?.fulfill(())
    }

    /// Leaves an outage out of the worker's silence, for up to a minute.
    func excuse(_ outage: Duration, now: MonotonicTime) {
        state.withLock { state in
            guard state.excused < .seconds(60) else { return }
            state.excused += outage
            state.heardAt = min(now, state.heardAt.advanced(by: outage))
        }
    }

    var wasHeard: Bool { state.withLock { $0.wasHeard } }

    package func silence(at now: MonotonicTime) -> Duration { state.withLock { $0.heardAt }.duration(to: now) }

    /// Waits for what is heard next. One task at a time.
    func next(until deadline: MonotonicTime?, on loop: any Loop) async throws -> News {
        while true {
            let (news, bell) = state.withLock { state -> (News?, Promise<Void>) in
                let bell = Promise<Void>()
                guard state.news.isEmpty else { return (state.news.removeFirst(), bell) }
                state.reader = bell
                return (nil, bell)
            }
            if let news { return news }
            guard let deadline else {
                try await bell.wait()
                continue
            }
            let cancelTimer = loop.promise(bell, fulfilledAt: deadline, with: ()).cancel
            defer { cancelTimer() }
            try await bell.wait()
            if loop.now >= deadline { tell(.timedOut, now: loop.now) }
        }
    }
}
