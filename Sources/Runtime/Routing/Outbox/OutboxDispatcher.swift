import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// A message to another run, with what its delivery needs to know of the sender.
package struct OutboxDelivery: Sendable {
    package var from: RunKey
    package var runID: RunID
    package var execution: UInt64
    package var number: UInt64
    package var message: OutboxMessage
    /// Where it tells its parent of its end.
    package var parent: RunRelations.Parent?
    package var end: WorkflowOutcome?
    /// What a child belongs to.
    package var trace: TraceContext?
    /// Whether a child that holds a slot is closed later, because its slot could start a sibling that is about to be closed.
    var sparesSlot = false
    /// Whether a timeout has ended the sender.
    var hasTimedOut = false
    /// Whether the sender has ended, and not because an operator terminated it.
    var sparesCleanup = false
    /// Whether an operator can reopen the sender.
    var mayBeRetried = false
    /// See `Run.hasWithdrawn`.
    var isWithdrawn = false
    /// See `RunRelations`.
    var cancelsChildrenFrom: Int64?
    /// The sender's workflow type.
    var type = ""

    package var address: RunAddress { RunAddress(workflowID: from.workflowID.text, runID: runID) }
}

/// What one run has to tell another, in its order.
package struct OutboxChain: Sendable {
    package struct ID: Hashable, Sendable {
        package var group: GroupID
        package var from: RunKey
        package var to: ByteText
    }

    /// Pairs of sender and receiver that are served at the same time.
    package static let servedMax = 256
    /// What is taken for a pair, before the group is looked at again.
    package static let lengthMax = 64
    /// Senders that one look at a group goes through.
    package static let sendersMax = 1_000

    package var id: ID
    package var deliveries: [OutboxDelivery]
}

/// What the dispatcher needs of everything around it.
package protocol OutboxAccess: GroupAccess {
    /// Takes a message to the run that it is for.
    /// - Returns: what came of it, for good.
    /// - Throws: anything where it has to be tried again; it may have been done.
    func deliver(_ delivery: OutboxDelivery) async throws -> DeliveryOutcome
}

/// Delivers the messages between runs, of the groups that this node leads; see `RunRelations`.
///
/// Messages from one run to another arrive in order. Other recipients wait for them only under `RetryOrder`.
/// A failed delivery is retried for as long as this node leads, and then by the next leader.
///
/// The places are few, so groups take turns where they are all taken, and a pair whose delivery fails leaves its place
/// to others: it is tried again in pauses, in one of some places that such pairs have among them.
package final class OutboxDispatcher<World: OutboxAccess>: Sendable {
    /// Pairs whose delivery has failed and that are tried again at the same time.
    package static var retriesMax: Int { 64 }
    /// Pairs whose delivery has failed and that have left their places; more keep theirs while they pause.
    package static var failingMax: Int { 10_000 }
    /// It comes after about a minute.
    private static var reportedAttempt: Int { 20 }
    private struct State {
        /// Those that have a place.
        var served: Set<OutboxChain.ID> = []
        /// Those that have failed, and left theirs.
        var failing: Set<OutboxChain.ID> = []
        /// How many of those are being tried.
        var retries = 0
        /// Groups that may have more than there were places for, who waits longest first.
        var turnedAway: [GroupID] = []

        var isFull: Bool { served.count >= OutboxChain.servedMax }
        var known: Set<OutboxChain.ID> { served.union(failing) }

        /// What a group gets at once while others wait.
        func share(besides others: Int) -> Int {
            max(1, (OutboxChain.servedMax - served.count) / (1 + others + turnedAway.count))
        }

        mutating func turnAway(_ group: GroupID) {
            if !turnedAway.contains(group) { turnedAway.append(group) }
        }

        /// Whose turn it is. Nobody's where there is no place: there will be a next time.
        mutating func next() -> GroupID? { isFull || turnedAway.isEmpty ? nil : turnedAway.removeFirst() }
    }

    private enum DeliveryResult {
        case completed
        /// It is for somebody else to deliver, or for nobody.
        case over
        case failed
    }

    private let world: World
    private let attention: PendingGroups
    private let state = Lock(State())

    /// - Parameter attention: groups whose runs have something to tell others, or whose leader has changed.
    package init(_ world: World, attention: PendingGroups) {
        self.world = world
        self.attention = attention
    }

    /// Until the task is cancelled.
    package func run() async {
        await withDiscardingTaskGroup { tasks in
            for await _ in attention.bell.rings {
                let groups = attention.take()
                for (number, group) in groups.enumerated() {
                    for chain in await chains(of: group, besides: groups.count - number - 1) {
                        let isAdded = tasks.addTaskUnlessCancelled { await self.serve(chain) }
                        if !isAdded { return }
                    }
                }
            }
        }
    }

    /// What can be begun now in a group; it has its places from here on.
    /// - Parameter others: how many groups are looked at behind it.
    private func chains(of group: GroupID, besides others: Int) async -> [OutboxChain] {
        var begun: [OutboxChain] = []
        let share = state.withLock { $0.share(besides: others) }
        var place: UInt64? = 0
        while let start = place {
            let known = state.withLock { state -> Set<OutboxChain.ID>? in
                guard !state.isFull, begun.count < share else {
                    state.turnAway(group)
                    return nil
                }
                return state.known
            }
            guard let known else { break }
            let look = try? await world.leading(group) { $0.state.chains(of: group, besides: known, after: start) }
            guard let look = look ?? nil else { break }
            state.withLock { state in
                for chain in look.chains {
                    guard !state.isFull, begun.count < share else { return state.turnAway(group) }
                    state.served.insert(chain.id)
                    begun.append(chain)
                }
            }
            place = look.next
        }
        if let other = state.withLock({ $0.next() }) { attention.mark(other) }
        return begun
    }

    private func serve(_ chain: OutboxChain) async {
        var hasPlace = true
        deliveries: for delivery in chain.deliveries {
            switch await deliver(delivery, of: chain.id.group) {
            case .completed: continue
            case .over: break deliveries
            case .failed:
                hasPlace = !leavePlace(chain.id)
                await insist(on: delivery, of: chain.id.group, hasPlace: hasPlace)
                // What is behind it begins anew, in a place.
                break deliveries
            }
        }
        let next = state.withLock { state in
            if hasPlace { state.served.remove(chain.id) } else { state.failing.remove(chain.id) }
            // There may be more.
            state.turnAway(chain.id.group)
            return state.next()
        }
        if let next { attention.mark(next) }
    }

    /// - Returns: whether it has no place any more.
    private func leavePlace(_ chain: OutboxChain.ID) -> Bool {
        let (hasLeft, next) = state.withLock { state in
            guard state.failing.count < Self.failingMax else { return (false, GroupID?.none) }
            state.served.remove(chain)
            state.failing.insert(chain)
            return (true, state.next())
        }
        if let next { attention.mark(next) }
        return hasLeft
    }

    /// Tries what has failed again until it need not be tried any more.
    private func insist(on delivery: OutboxDelivery, of group: GroupID, hasPlace: Bool) async {
        var (attempt, delivery) = (1, delivery)
        while true {
            do {
                try await world.pause(attempt: attempt)
                let (key, number) = (delivery.from, delivery.number)
                let limit = delivery.sparesSlot && !hasPlace ? OutboxChain.servedMax * 4 : 0
                let closing = try await world.leading(group) { machine -> [String]? in
                    guard let outbox = machine.state.runs.resident(key)?.value.relations?.outbox, outbox[number] != nil
                    else {
                        return nil
                    }
                    return outbox.elements(after: 0, limit: limit).filter(\.value.followsParentsEnd).map(
                        \.value.workflowID)
                }
                guard let closing = closing ?? nil else { return }
                if case let message = delivery.message, message.content == .retryChild {
                    let isWithdrawn = try await world.leading(group) {
                        $0.state.runs.resident(key)?.value.hasWithdrawn(message, number: number) == true
                    }
                    guard let isWithdrawn else { return }
                    delivery.isWithdrawn = isWithdrawn
                }
                // The siblings that are failing hold slots too, or cannot be reached.
                delivery.sparesSlot = state.withLock { state in
                    closing.contains {
                        !state.failing.contains(OutboxChain.ID(group: group, from: key, to: ByteText($0)))
                    }
                }
            } catch {
                return
            }
            attempt += 1
            if attempt == Self.reportedAttempt, let warning = delivery.message.retryWarning {
                world.log("run '\(delivery.from.workflowID)': \(warning)", group: group, isError: true)
            }
            guard !delivery.sparesSlot, hasPlace || beginRetry() else { continue }
            let result = await deliver(delivery, of: group)
            if !hasPlace { state.withLock { $0.retries -= 1 } }
            guard case .failed = result else { return }
        }
    }

    private func beginRetry() -> Bool {
        state.withLock { state in
            guard state.retries < Self.retriesMax else { return false }
            state.retries += 1
            return true
        }
    }

    private func deliver(_ delivery: OutboxDelivery, of group: GroupID) async -> DeliveryResult {
        do {
            let outcome = try await world.deliver(delivery)
            let value = delivery.message.step == nil ? nil : try JSONCoding.encode(outcome)
            let completion = RelationOperation.completeDelivery(
                delivery.address, number: delivery.number, value, isFailure: outcome.code != nil)
            // A refusal says that the run has left the group: the other one goes on.
            guard case .applied = try await world.propose([.relation(completion)], to: group) else { return .over }
            return .completed
        } catch is CancellationError {
            return .over
        } catch {
            world.log(
                "message \(delivery.number) of '\(delivery.from.workflowID)' to '\(delivery.message.workflowID)': "
                    + "\(error); retrying", group: group, isError: false)
            return .failed
        }
    }
}

extension WorkflowState {
    /// A part of what runs have to tell others, without the pairs that are served already.
    /// - Parameter start: the sender that the last look ended with, or 0.
    /// - Returns: also behind which place in the order of senders to go on; nil where there are no more.
    package func chains(
        of group: GroupID, besides known: Set<OutboxChain.ID>, after start: UInt64
    ) -> (chains: [OutboxChain], next: UInt64?) {
        var found: (chains: [OutboxChain], next: UInt64?) = ([], nil)
        let senders = self.senders.elements(after: start, limit: OutboxChain.sendersMax)
        if senders.count == OutboxChain.sendersMax { found.next = senders.last?.key }
        for (sequence, key) in senders {
            guard let run = runs.resident(key)?.value, let relations = run.relations else { continue }
            var places: [ByteText: Int] = [:]
            var order = RetryOrder()
            for (number, message) in relations.outbox.elements(after: 0, limit: OutboxChain.servedMax * 4) {
                let id = OutboxChain.ID(group: group, from: key, to: ByteText(message.workflowID))
                guard !order.delays(message, number: number, of: run), !known.contains(id) else { continue }
                let place = places[id.to] ?? found.chains.count
                if place == found.chains.count {
                    guard found.chains.count < OutboxChain.servedMax else {
                        found.next = sequence - 1
                        return found
                    }
                    found.chains.append(OutboxChain(id: id, deliveries: []))
                    places[id.to] = place
                }
                guard found.chains[place].deliveries.count < OutboxChain.lengthMax else { continue }
                // An execution that is open after it has closed a child was retried.
                found.chains[place].deliveries.append(
                    OutboxDelivery(
                        run, key, number, message,
                        isRetried: !run.status.isFinished && message.createdAt > run.startedAt))
            }
        }
        return found
    }
}

extension OutboxDelivery {
    /// Of a child that is started: who it is of.
    package var childsParent: RunRelations.Parent? {
        guard let step = message.former?.step ?? message.step else { return nil }
        return RunRelations.Parent(
            workflowID: from.workflowID.text, runID: runID, execution: message.former?.execution ?? execution,
            child: step)
    }
}

extension OutboxDelivery {
    fileprivate init(_ run: Run, _ key: RunKey, _ number: UInt64, _ message: OutboxMessage, isRetried: Bool) {
        self.init(from: key, runID: run.runID, execution: run.execution, number: number, message: message)
        (trace, hasTimedOut) = (run.span, run.isStoppedByTimeout)
        let isEndedByEngine = hasTimedOut || run.hasUnfinishedCleanup || run.relations?.isClosedByParent == true
        sparesCleanup = message.followsParentsEnd && (run.status != .terminated || isEndedByEngine)
        (type, mayBeRetried) = (run.type.name, message.followsParentsEnd && (run.mayReopenChildren || isRetried))
        if let time = run.relations?.cancelsChildrenFrom, time != 0, message.followsParentsEnd, !mayBeRetried {
            cancelsChildrenFrom = time
        }
        sparesSlot = message.followsParentsEnd && run.relations?.outbox.count ?? 0 > 1
        isWithdrawn = run.hasWithdrawn(message, number: number)
        if message.content == .reportEnd { (parent, end) = (run.relations?.parent, WorkflowOutcome(run)) }
    }
}
