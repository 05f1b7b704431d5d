import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// What a body has asked for, and what it is told next: of the recorded outcomes that it waits for always the one with
/// the earliest place, one at a time, each once the body has nothing left to do. What has no outcome begins only when
/// no recorded one can be told. So each life of a body is told the same in the same order.
package struct Journal {
    private struct Alarm: Comparable {
        var time: Int64
        var number: UInt64
        static func < (a: Alarm, b: Alarm) -> Bool { (a.time, a.number) < (b.time, b.number) }
    }

    /// Changed in their place: an ask that is copied to be looked at costs more than all else that is done with it.
    package private(set) var asks = BucketedMap<RecordKey, Ask>()
    private var lastNumber: UInt64 = 0
    private var lastWaiter: UInt64 = 0
    /// Those that can be told.
    private var ready = OrderedMap<EventPosition, RecordKey>()
    /// Those without an outcome of which nothing has begun.
    private var fresh = OrderedMap<UInt64, RecordKey>()
    private var alarms = OrderedMap<Alarm, RecordKey>()
    /// Asks with a look, by the child whose end they wait for: a run may wait for thousands, and hears of one at a time.
    private var lookers: [StepKey?: OrderedMap<UInt64, RecordKey>] = [:]
    /// Outcomes that are being read from the history; their places are not known before.
    private var lookUps = 0
    /// Asks up to this number were there when the body rested last.
    private var restedAt: UInt64 = 0
    /// Outcomes that were recorded during a replay, before the body had asked for them again.
    private var early: [RecordKey: RecordedOutcome] = [:]
    /// Records that the body has submitted and is about to ask for. Another thread may apply them first.
    package var expected: Set<RecordKey> = []
    package var mail: Mail
    package var end: EndRequest
    /// Nothing has effects: what a run has recorded is held against code.
    private let isReplay: Bool
    private let semantics: SemanticsVersion
    /// The body is told nothing any more and starts nothing, while its running steps finish.
    package var isFrozen = false
    /// The time of the latest outcome that the body was told.
    package private(set) var toldUntil = Int64.min
    /// The same for steps and waits alone. Other records may be written behind, before their time is known.
    package private(set) var waitedUntil = Int64.min

    package init(_ recorded: Run, end: EndRequest, isReplay: Bool) {
        mail = Mail(recorded.messages)
        self.end = end
        self.isReplay = isReplay
        semantics = recorded.semantics
    }
}

// MARK: Calls of the context

extension Journal {
    /// The body asks for something.
    /// - Parameters:
    ///   - known: what came of it, where that is recorded.
    ///   - isLast: the body has nothing else to do, so that there is no need to wait for that.
    /// - Returns: nil where the caller has to wait.
    package mutating func ask(
        _ key: RecordKey, _ manner: Manner, _ known: RecordedOutcome?, isLast: Bool,
        _ work: (@Sendable () -> Void)?, look: Look? = nil, traits: Traits = Traits()
    ) -> Reply? {
        end.meet(key)
        var known = known ?? (early.isEmpty ? nil : early.removeValue(forKey: key))
        if key.kind == .receipt { known = mail.ask(key.key) }
        if isLast, lookUps == 0, end.isSilent, !isFrozen {
            if let known, ready.first.map({ known.place < $0.key }) ?? true {
                if case .receipt(let receipt) = known.outcome { mail.take(receipt, for: key.key) }
                noteTold(known.place, manner)
                return .outcome(known.outcome)
            }
            if known == nil, manner == .step, ready.first == nil, !isReplay {
                add(key, manner, traits, nil, nil, nil, .underWay)
                return .begin
            }
        }
        if !asks.contains(key) { add(key, manner, traits, known, work, look) }
        return nil
    }

    /// Whether the body waits for nothing, and has nothing to hear.
    var isIdle: Bool { asks.count == 0 && lookUps == 0 && end.isSilent && !isFrozen }

    /// The body has continued past a new record, whose place is not known yet.
    mutating func noteTold(after time: Int64) { toldUntil = max(toldUntil, time == .max ? time : time + 1) }

    private mutating func noteTold(_ place: EventPosition, _ manner: Manner = .wait) {
        guard place.time != .max else { return }
        toldUntil = max(toldUntil, place.time)
        if manner != .record { waitedUntil = max(waitedUntil, place.time) }
    }

    private mutating func add(
        _ key: RecordKey, _ manner: Manner, _ traits: Traits, _ known: RecordedOutcome?,
        _ work: (@Sendable () -> Void)?,
        _ look: Look?, _ phase: Ask.Phase = .asked
    ) {
        lastNumber += 1
        asks.insert(
            Ask(
                number: lastNumber, manner: manner, traits: traits, phase: phase, outcome: known, work: work, look: look
            ), for: key)
        if let look, known == nil { lookers[look.child, default: OrderedMap()].insert(key, for: lastNumber) }
    }

    package mutating func makeWaiterID() -> UInt64 {
        lastWaiter += 1
        return lastWaiter
    }

    /// A caller waits from now on.
    /// - Returns: false where nothing will come of it.
    package mutating func attach(_ waiter: Waiter, _ id: UInt64, to key: RecordKey, listens: Bool? = nil) -> Bool {
        let entry = asks.update(key) { $0.attach(waiter, id, listens: listens ?? $0.traits.listens) }
        guard let entry else { return false }
        switch entry {
        case .none: break
        case .ready(let place): ready.insert(key, for: place)
        case .fresh(let number): fresh.insert(key, for: number)
        }
        return true
    }

    /// The task of a caller was cancelled: a wait ends at once and takes nothing, everything else goes on to its
    /// outcome.
    /// - Returns: whom to tell.
    package mutating func giveUp(_ key: RecordKey, _ id: UInt64) -> Waiter? {
        guard let ask = asks[key], ask.manner == .wait, let place = ask.waiters.firstIndex(where: { $0.id == id })
        else { return nil }
        if ask.waiters.count == 1 { remove(key) } else { asks.update(key) { _ = $0.waiters.remove(at: place) } }
        return ask.waiters[place].waiter
    }

    @discardableResult
    package mutating func remove(_ key: RecordKey) -> Ask? {
        guard let ask = asks.remove(key) else { return nil }
        if let outcome = ask.outcome { ready.remove(outcome.place) }
        fresh.remove(ask.number)
        if let look = ask.look { remove(look, ask.number) }
        if key.kind == .receipt { mail.forget(key.key) }
        if case .waits(let until?) = ask.phase { alarms.remove(Alarm(time: until, number: ask.number)) }
        return ask
    }

    /// The body is to be told nothing any more.
    package mutating func removeAll() -> [Waiter] {
        let waiters = asks.members.map(\.value).sorted { $0.number < $1.number }.flatMap { $0.waiters.map(\.waiter) }
        (asks, ready, fresh, alarms, lookers) = (BucketedMap(), OrderedMap(), OrderedMap(), OrderedMap(), [:])
        return waiters
    }

    package mutating func beginLookUp() { lookUps += 1 }
    package mutating func endLookUp() { lookUps -= 1 }
}

// MARK: What happens

extension Journal {
    /// Something was recorded.
    package mutating func learn(_ key: RecordKey, _ outcome: RecordedOutcome) {
        if !expected.isEmpty, expected.remove(key) != nil { return learnInherited(key, outcome) }
        var (key, outcome) = (key, outcome)
        if key.kind == .message {
            guard let ask = mail.add(key.key, outcome) else { return }
            (key, outcome) = (RecordKey(.receipt, ask), mail.outcome(of: ask) ?? outcome)
        }
        guard let (number, look, hasWaiters) = asks.update(key, { $0.learn(outcome) }) ?? nil else { return }
        fresh.remove(number)
        if let look { remove(look, number) }
        if hasWaiters { ready.insert(key, for: outcome.place) }
    }

    /// Learns the outcome of what an earlier execution began, which this one may not have reached yet.
    package mutating func learnInherited(_ key: RecordKey, _ outcome: RecordedOutcome) {
        if asks.contains(key) { learn(key, outcome) } else { early[key] = outcome }
    }

    /// Nothing is to be done about an ask until something happens, or its time comes.
    /// - Returns: whether an alarm is the first one now.
    package mutating func wait(
        _ key: RecordKey, until: Int64?, isToBeAnnounced: Bool = false, due: (@Sendable () -> Void)? = nil
    ) -> Bool {
        guard let ask = asks[key] else { return false }
        if case .waits(let until?) = ask.phase { alarms.remove(Alarm(time: until, number: ask.number)) }
        asks.update(key) { ask in
            ask.phase = .waits(until: until)
            ask.due = due
            ask.isToBeAnnounced = isToBeAnnounced
        }
        guard let until else { return false }
        let alarm = Alarm(time: until, number: ask.number)
        alarms.insert(key, for: alarm)
        return alarms.first?.key == alarm
    }

    /// When the first wait is over by itself.
    package var firstAlarm: Int64? { alarms.first?.key.time }

    /// What is to be done for waits whose time has come.
    package mutating func takeDue(at time: Int64) -> [@Sendable () -> Void] {
        var due: [@Sendable () -> Void] = []
        while let (alarm, key) = alarms.first, alarm.time <= time {
            alarms.remove(alarm)
            asks.update(key) { ask in
                ask.phase = .underWay
                if let work = ask.due { due.append(work) }
                ask.due = nil
            }
        }
        return due
    }

    /// The caller of a step that has waited for its next attempt makes it.
    package mutating func beginAgain(_ key: RecordKey) {
        let number = asks.update(key) { ask -> UInt64? in
            (ask.phase, ask.due) = (.asked, nil)
            // Without a waiter, `attach` enters it.
            return ask.waiters.isEmpty || ask.outcome != nil ? nil : ask.number
        }
        if let number = number ?? nil { fresh.insert(key, for: number) }
    }

    /// Ends a step's backoff early, if the step is in one.
    package mutating func endBackoff(_ key: RecordKey) {
        guard let ask = asks[key], case .waits(let until?) = ask.phase else { return }
        alarms.remove(Alarm(time: until, number: ask.number))
        beginAgain(key)
    }

    /// Whether a pause or a shutdown has a step to wait for.
    package var hasStepsToFinish: Bool {
        var found = false
        asks.visit { _, ask in found = found || ask.isRunningStep && ask.traits.hasGracePeriod }
        return found
    }

    /// Returns the steps that were running at the previous call too, each once, and whether others may follow.
    package mutating func takeSlowSteps() -> (slow: [StepKey], hasMore: Bool) {
        var candidates: [RecordKey] = []
        asks.visit { key, ask in
            if ask.manner == .step, ask.sweeps < 2, key.key != EndRequest.continuation { candidates.append(key) }
        }
        let slow = candidates.filter { key in
            asks.update(key) { ask in
                if case .asked = ask.phase { return false }
                ask.sweeps += 1
                return ask.sweeps == 2 && ask.isRunningStep
            } ?? false
        }
        return (slow.map(\.key).sorted(), slow.count < candidates.count)
    }

    /// The looks to take after others have told the run something, in the order of the asking.
    /// - Parameter child: the one whose end the run was told of.
    package func looks(child: StepKey?) -> [@Sendable (Run) -> Void] {
        var found = lookers[nil]?.elements ?? []
        if let child, let waiting = lookers[child]?.elements {
            found = found.isEmpty ? waiting : (found + waiting).sorted { $0.key < $1.key }
        }
        return found.compactMap { asks[$0.value]?.look?.body }
    }

    /// Whether anybody looks at what the run was told.
    package func looks(at child: StepKey?) -> Bool { lookers[nil] != nil || child != nil && lookers[child] != nil }

    /// The looks of all who wait, in the order of the asking.
    package var allLooks: [@Sendable (Run) -> Void] {
        lookers.values.flatMap(\.elements).sorted { $0.key < $1.key }.compactMap { asks[$0.value]?.look?.body }
    }

    private mutating func remove(_ look: Look, _ number: UInt64) {
        lookers[look.child]?.remove(number)
        if lookers[look.child]?.count == 0 { lookers[look.child] = nil }
    }

    /// The state was replaced: anything may have been recorded.
    package var unanswered: [RecordKey] {
        asks.members.filter { $0.value.outcome == nil }.sorted { $0.value.number < $1.value.number }.map(\.key)
    }

    /// Whether the body does nothing but wait, as far as the context knows, and when the first wait is over by itself.
    package var rest: (isWaiting: Bool, until: Int64?) {
        guard asks.count > 0, lookUps == 0 else { return (false, nil) }
        // Nothing would wake a run that is evicted between its cancellation and the delivery to the body.
        guard end.isSilent || semantics == .v1 && listener(end.named) == nil else { return (false, nil) }
        var isWaiting = true
        asks.visit { _, ask in
            guard isWaiting, !mutated(.restsBesideSteps) else { return }
            if case .waits = ask.phase, ask.outcome == nil, !ask.isToBeAnnounced { return }
            isWaiting = false
        }
        return isWaiting ? (true, firstAlarm) : (false, nil)
    }
}

// MARK: The body has nothing left to do

extension Journal {
    /// How the body goes on.
    package enum Turn {
        case tell([Waiter], Reply)
        case work(@Sendable () -> Void)
        /// Records where the body hears that the run is to end.
        case recordEnd(RecordKey)
        /// Records the position of the cancellation, with the steps that finish first.
        case recordCancellation(runningSteps: [StepKey])
        /// The frozen body has no step left to wait for.
        case drained
        /// It waits for something that has not happened.
        case none
        /// The record has nothing to tell any more.
        case settled
    }

    package mutating func next() -> Turn {
        guard !isFrozen else { return nextWhileFrozen() }
        guard lookUps == 0 else { return .none }
        defer { restedAt = lastNumber }
        let first = ready.first
        if let place = end.place, first.map({ place < $0.key }) ?? true {
            if semantics == .v2 { return broadcastCancellation(at: place) }
            if end.named != nil, let key = listener(end.named) {
                end.isHeard = true
                return tell(key, .cancelled)
            }
        }
        if let (_, key) = mutated(.tellsOutOfOrder) ? ready.elements.last ?? first : first {
            if key.kind == .receipt, case .receipt(let receipt)? = asks[key]?.outcome?.outcome {
                mail.take(receipt, for: key.key)
            }
            guard let ask = remove(key), let outcome = ask.outcome else {
                preconditionFailure("\(key) has no outcome to tell")
            }
            noteTold(outcome.place, ask.manner)
            return .tell(ask.waiters.map(\.waiter), .outcome(outcome.outcome))
        }
        guard !isReplay else { return .settled }
        if end.isRequested, semantics == .v2 {
            // A continuation that is under way carries the request over to the next execution.
            if case .underWay? = asks[RecordKey(.step, EndRequest.continuation)]?.phase { return .none }
            let steps = runningSteps
            end.beginRecording(runningSteps: steps)
            return .recordCancellation(runningSteps: steps)
        }
        if end.isRequested, semantics == .v1, let key = listener(nil) {
            end.beginRecording(key)
            return .recordEnd(key)
        }
        guard !end.isBeingRecorded, let (number, key) = fresh.first else { return .none }
        fresh.remove(number)
        return asks.update(key) { $0.begin() } ?? .none
    }

    /// Only records still begin, because a running step's own writes may be queued behind them.
    private mutating func nextWhileFrozen() -> Turn {
        guard let (number, key) = fresh.elements.first(where: { asks[$0.value]?.manner == .record }) else {
            return hasStepsToFinish ? .none : .drained
        }
        fresh.remove(number)
        return asks.update(key) { $0.begin() } ?? .none
    }

    /// The steps that a cancellation lets finish: those that run here, and those that an earlier owner may have run.
    private var runningSteps: [StepKey] {
        asks.members.filter { _, ask in
            guard ask.traits.listens else { return false }
            if case .asked = ask.phase { return ask.traits.isInDoubt && ask.outcome == nil }
            return ask.isRunningStep
        }.map(\.key.key).sorted()
    }

    /// Ends every wait, backoff and unstarted step whose caller listens, in the order of the asking.
    private mutating func broadcastCancellation(at place: EventPosition) -> Turn {
        end.isHeard = true
        noteTold(place)
        var told: [Waiter] = []
        for (key, ask) in asks.members.sorted(by: { $0.value.number < $1.value.number }) {
            let listeners = ask.waiters.filter(\.listens)
            guard !listeners.isEmpty, ask.manner == .wait || end.runningSteps?.contains(key.key) != true else {
                continue
            }
            if listeners.count == ask.waiters.count {
                remove(key)
            } else {
                asks.update(key) { $0.waiters.removeAll(where: \.listens) }
            }
            told += listeners.map(\.waiter)
            if mutated(.cancelsOneBranch) { break }
        }
        return .tell(told, .cancelled)
    }

    private mutating func tell(_ key: RecordKey, _ reply: Reply) -> Turn {
        .tell(remove(key)?.waiters.map(\.waiter) ?? [], reply)
    }

    /// Who hears that the run is to end: the call that is on record for it, else the oldest that can.
    private func listener(_ named: RecordKey?) -> RecordKey? {
        if let named, let ask = asks[named], !ask.waiters.isEmpty { return named }
        let able = asks.members.filter { _, ask in
            guard ask.waiters.contains(where: \.listens) else { return false }
            switch (ask.manner, ask.phase) {
            case (.record, _): return false
            case (.wait, _), (.step, .waits): return true
            // One that was there when the body rested has begun by then.
            case (.step, .asked): return ask.outcome == nil && ask.number > restedAt
            case (.step, .underWay): return false
            }
        }
        return able.min { $0.value.number < $1.value.number }?.key
    }
}
