package import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// What is to be done so that the fleet runs what it is told to: a pure function of the state and of who is there. What it
/// gives is applied to a draft as the state would apply it, until nothing is left to do; so a second run gives nothing.
package struct ServicePlanner {
    package private(set) var changes: [ServiceChange] = []
    /// Services that are not as they are wanted, and why; by name.
    package internal(set) var troubles: [String: String] = [:]
    /// When something is due that nothing else announces, by the clock of the observation.
    package private(set) var nextLook: Int64?

    var draft: FleetServices
    var board: PlacementBoard
    let nodes: [NodeID: ManagementStateMachine.Node]
    let observation: ServiceObservation
    let level: UInt32
    /// Which living instance is to relieve another one.
    private var successors: [UInt64: UInt64] = [:]

    /// With nodes that are alive, and do not say what became of an instance when its time was over.
    private static let patience: Duration = .seconds(60)
    /// Each pass does at least one thing that the one before made possible, as placing one service near another.
    private static let passesMax = 16

    package init(_ state: ManagementState, _ observation: ServiceObservation) {
        (draft, nodes, level, self.observation) = (state.services, state.nodes, state.featureLevel, observation)
        board = PlacementBoard(state, observation)
        var instances = forgetLost(draft.instances)
        if restoreBlueprints() { instances = draft.instances }
        // Before the board is filled, because a rollback also restores the placement.
        let services = draft.releases.keys.sorted()
        if !state.isHeld { for service in services { turnBack(service) } }
        board.keepApart(draft.releases.mapValues(\.described.placement.apart))
        for instance in instances where instance.isLiving {
            if let relieved = instance.relieved { successors[relieved] = instance.number }
        }
        for instance in instances where instance.phase != .failed {
            board.note(instance, draft.spec(of: instance), stays: stays(instance))
        }
        guard !state.isHeld else {
            for instance in instances where instance.isLiving { stop(instance, "the fleet is on hold") }
            return
        }
        for _ in 0..<Self.passesMax {
            let count = changes.count
            for service in services { settle(service) }
            if changes.count == count { break }
        }
    }

    /// Whether it will be there once what was planned is done.
    private func stays(_ instance: ServiceInstance) -> Bool { instance.isLiving && successors[instance.number] == nil }

    // MARK: Drafting

    /// - Returns: whether it changes anything.
    @discardableResult
    mutating func emit(_ change: ServiceChange) -> Bool {
        guard (try? draft.apply(change, time: observation.now, level: level)) == true else { return false }
        changes.append(change)
        return true
    }

    mutating func look(at time: Int64) { nextLook = min(nextLook ?? time, time) }

    mutating func stop(_ instance: ServiceInstance, _ reason: String) {
        let stayed = stays(instance)
        guard emit(.stop(instance: instance.number, reason: reason)) else { return }
        note(instance, from: stayed, to: false)
        // What it was to relieve goes on.
        guard let relieved = instance.relieved, successors[relieved] == instance.number else { return }
        successors[relieved] = nil
        if let old = draft[relieved], stays(old) { note(old, from: false, to: true) }
    }

    /// For how long an instance is in its phase, in nanoseconds.
    func age(of instance: ServiceInstance) -> Int64 { observation.now - start(of: instance) }

    func start(of instance: ServiceInstance) -> Int64 {
        observation.time(of: ServiceObservation.Moment(instance: instance.number, time: instance.since))
    }

    private mutating func note(_ instance: ServiceInstance, from stayed: Bool, to stays: Bool) {
        let spec = draft.spec(of: instance)
        board.note(instance, spec, stays: stayed, count: -1)
        board.note(instance, spec, stays: stays)
    }

    /// - Parameter replaced: an instance that has failed, or one that ends when the new one is ready.
    /// - Returns: whether there was a place.
    @discardableResult
    mutating func place(
        _ release: ServiceRelease, revision: UInt64, lease: Duration? = nil, replacing replaced: ServiceInstance? = nil,
        because cause: String = "", on target: NodeID? = nil
    ) -> Bool {
        var spec = release.spec(running: revision)
        // A mistyped label of the new version must not keep the old one from running.
        if revision != release.revision, replaced?.isLiving != true, let old = release.specs[revision],
            !nodes.keys.contains(where: { hasLabels(of: spec, $0) })
        {
            spec.placement.labels = old.placement.labels
        }
        var failures = replaced?.failures ?? []
        if let replaced, replaced.phase != .ready { failures.append(replaced.node) }
        if let replaced, replaced.isLiving {
            let tries = draft.instances(of: spec.name).filter { $0.phase == .failed && $0.relieved == replaced.number }
            if var last = tries.last {
                last.failures = tries.dropLast().map(\.node)
                guard isDue(last) else { return false }
            }
            failures += tries.map(\.node)
        }
        guard let (node, reason) = board.place(for: spec, failures: failures, on: target) else {
            troubles[spec.name] = board.whyNone(spec)
            return false
        }
        let placement = InstancePlacement(
            service: spec.name, revision: revision, node: node, lease: lease,
            reason: cause.isEmpty ? reason : "\(cause); \(reason)", replaced: replaced?.number)
        let replacedStayed = replaced.map(stays) ?? false
        guard emit(.place(placement)), let placed = draft[draft.lastInstance] else { return false }
        board.note(placed, spec, stays: true)
        if let relieved = placed.relieved { successors[relieved] = placed.number }
        if let replaced, replacedStayed { note(replaced, from: true, to: false) }
        return true
    }

    /// Whether there is a place for what is to come, once an instance has made room for it; else says why there is none.
    mutating func hasPlace(for spec: ServiceSpec, without instance: ServiceInstance, because cause: String) -> Bool {
        var board = board
        board.note(instance, draft.spec(of: instance), stays: stays(instance), count: -1)
        if board.place(for: spec) != nil { return true }
        troubles[spec.name] = "\(cause), and \(board.whyNone(spec))"
        return false
    }

    // MARK: Nodes that are gone

    /// What ran there is free to run elsewhere; what must be single only once no lease can run any more.
    /// - Returns: the others.
    private mutating func forgetLost(_ instances: [ServiceInstance]) -> [ServiceInstance] {
        instances.filter { instance in
            let isLost = nodes[instance.node] == nil || observation.lost.contains(instance.node)
            guard
                observation.givenUp.contains(instance.number)
                    || (isLost || hasHung(instance)) && (instance.lease == nil || instance.phase == .failed)
            else { return true }
            emit(.forget(instance: instance.number))
            return false
        }
    }

    /// Its node should have said long ago that it has ended.
    private func hasHung(_ instance: ServiceInstance) -> Bool {
        let limit = (draft.spec(of: instance)?.timeouts ?? ServiceTimeouts()).stop + Self.patience
        return instance.phase == .stopping && age(of: instance) > limit.clampedNanoseconds
    }

    // MARK: Services

    private mutating func settle(_ service: String) {
        troubles[service] = nil
        guard var release = draft.releases[service] else { return }
        if resize(release), let resized = draft.releases[service] { release = resized }
        var instances = draft.instances(of: service)
        if isCalm(instances, release) { return }
        // One that is to run again remembers where it failed.
        let placed = revisionToPlace(release, among: instances.filter(\.isLiving))
        instances.removeAll { instance in
            instance.phase == .failed && instance.revision != release.revision && instance.revision != placed
                && isOffered(release)
                && emit(.forget(instance: instance.number))
        }
        if release.wanted.isSingle { settleSingle(release, instances) } else { settleMany(release, instances) }
    }

    /// Whether nothing is to be done, as it is nearly always.
    private func isCalm(_ instances: [ServiceInstance], _ release: ServiceRelease) -> Bool {
        let spec = release.wanted
        return release.isDone && instances.count == spec.instances && spec.placement.reconciling == .conservative
            && (!spec.isSingle || instances[0].lease != nil)
            && instances.allSatisfy { instance in
                instance.phase == .ready && instance.revision == release.revision
                    && !observation.lost.contains(instance.node) && misplacement(instance, spec) == nil
            }
    }

    /// For how long a failed instance waits for its next place: from a second to five minutes.
    static func pause(afterFailures count: Int) -> Duration {
        Backoff.delay(from: .seconds(1), after: count, upTo: .seconds(300))
    }

    /// Whether the next try of a failed instance is due.
    mutating func isDue(_ failed: ServiceInstance) -> Bool {
        let time = start(of: failed) + Self.pause(afterFailures: failed.failures.count).clampedNanoseconds
        if time <= observation.now { return true }
        troubles[failed.service] = "it failed on \(failed.node): \(failed.trouble)"
        look(at: time)
        return false
    }

    /// Why an instance has to go elsewhere; nil where it can stay.
    func misplacement(_ instance: ServiceInstance, _ release: ServiceRelease) -> String? {
        misplacement(instance, release.spec(running: instance.revision))
    }

    private func misplacement(_ instance: ServiceInstance, _ spec: ServiceSpec) -> String? {
        if nodes[instance.node]?.isDraining ?? false { return "\(instance.node) is drained" }
        // A failed start is stopped before the next one. A replacement would forget its failures.
        let limit = spec.timeouts.start + Self.patience + (instance.starts > 0 ? spec.timeouts.stop : .zero)
        if instance.phase == .starting, age(of: instance) > limit.clampedNanoseconds {
            return "\(instance.node) has not started it in time"
        }
        return switch board.objection(to: instance, spec) {
        case nil, .full: nil
        case .notOffered: "\(instance.node) cannot run it any more"
        case .labels: "\(instance.node) lacks labels that it is to have"
        case .near: "what it is to be near is not there any more"
        case .apart: "what it is to be apart from is there"
        }
    }

    /// Services that it comes after, and that are not ready.
    func awaited(by spec: ServiceSpec) -> String? {
        for other in spec.after {
            guard let release = draft.releases[other] else { return "it waits for \(other), which is in no blueprint" }
            let ready = draft.instances(of: other).count { $0.phase == .ready }
            if ready < max(1, release.wanted.leastReady) { return "it waits for \(other)" }
        }
        return nil
    }
}

extension ServiceSpec {
    /// So many are ready at each moment of a release.
    var leastReady: Int { release.minAvailable ?? instances - 1 }
}
