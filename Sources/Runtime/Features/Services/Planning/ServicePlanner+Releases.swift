import FlotillaFleet
import FlotillaRaft
import FlotillaValues

// How instances of another version take the place of those that run.

extension ServicePlanner {
    /// Has atomic blueprints go back as a whole.
    /// - Returns: whether one does.
    mutating func restoreBlueprints() -> Bool {
        let count = changes.count
        for (name, blueprint) in draft.blueprints.sorted(by: { $0.key < $1.key }) where blueprint.former != nil {
            let former = blueprint.former ?? []
            // What it did not change is not its fault.
            for spec in blueprint.services
            where !former.contains(where: { $0.name == spec.name && $0.runsSame(as: spec, atLevel: level) }) {
                guard let release = draft.releases[spec.name], !release.isDone, !release.isPaused,
                    release.cause == .change, let reason = failure(of: release)
                else { continue }
                emit(
                    .restore(
                        blueprint: name, revision: blueprint.revision,
                        reason: "\(spec.name)\(reason.hasPrefix("version") ? "" : ":") \(reason)"))
                break
            }
        }
        return changes.count > count
    }

    /// Rolls a service back if its rollout has failed.
    mutating func turnBack(_ service: String) {
        guard let release = draft.releases[service], release.isWatched, let reason = failure(of: release) else {
            return
        }
        emit(.steer(service: service, .undo, revision: release.revision, reason: reason))
    }

    /// What is wrong with a new version: an instance was given up by its node, or too much fails.
    private func failure(of release: ServiceRelease) -> String? {
        let spec = release.wanted
        let new = draft.instances(of: spec.name).filter { $0.revision == release.revision }
        let what = "\(release.title) was taken back"
        if let failed = new.first(where: { $0.phase == .failed }) {
            return "\(what): instance \(failed.number) failed on \(failed.node): \(failed.trouble)"
        }
        let outcomes = new.compactMap { observation.outcomes[$0.number] }
        let failed = outcomes.reduce(0) { $0 + $1.failed }
        let count = outcomes.reduce(failed) { $0 + $1.succeeded }
        // One failure may be chance.
        guard failed > 1, Double(failed) * 1_000 > Double(count) * Double(spec.release.failuresMax) else { return nil }
        return "\(what): \(failed) of \(count) things that its instances did failed"
    }

    /// What another instance is to run: nothing new where a release is paused, or still tried on one.
    func revisionToPlace(_ release: ServiceRelease, among staying: [ServiceInstance]) -> UInt64 {
        guard let former = release.former, !release.isDone, release.cause != .rollback else { return release.revision }
        if release.isPaused || dependencyWait(release, among: staying) != nil { return former }
        let isTried = release.wanted.release.strategy == .canary && !release.wanted.isSingle
        let tried = staying.filter { $0.revision == release.revision }
        return isTried && !tried.isEmpty && !tried.contains { hasBeenWatched($0, release) }
            ? former : release.revision
    }

    /// The reason why old instances stay for now: a service in `after` is not ready, or has a rollout of its own.
    /// - Returns: an empty text if that is no problem, and nil if the rollout may proceed.
    private func dependencyWait(_ release: ServiceRelease, among staying: [ServiceInstance]) -> String? {
        guard !release.wanted.after.isEmpty, release.isNew, !release.isPaused,
            staying.contains(where: { $0.revision != release.revision })
        else { return nil }
        if let wait = awaited(by: release.wanted) { return wait }
        let changing = release.wanted.after.compactMap { draft.releases[$0] }.filter {
            !$0.isDone && ($0.cause == .rollback || $0.isNew && $0.former != nil)
        }
        if let paused = changing.first(where: \.isPaused) {
            return "it waits for the paused rollout of \(paused.wanted.name)"
        }
        // Only cycles within one blueprint are refused.
        var (pending, seen) = (changing.map(\.wanted.name), Set<String>())
        while let name = pending.popLast() {
            if name == release.wanted.name { return "its rollout and those in 'after' wait for each other" }
            guard seen.insert(name).inserted, let other = draft.releases[name], other.isWatched else { continue }
            pending += other.wanted.after
        }
        return changing.isEmpty ? nil : ""
    }

    mutating func awaitsDependencies(_ release: ServiceRelease, among staying: [ServiceInstance]) -> Bool {
        guard let wait = dependencyWait(release, among: staying) else { return false }
        if !wait.isEmpty { troubles[release.wanted.name] = "\(release.title) is pending, and \(wait)" }
        return true
    }

    /// The dependency that a first instance waits for. The former version has its own.
    func awaited(byFirstOf release: ServiceRelease) -> String? {
        let revision = revisionToPlace(release, among: [])
        return awaited(by: revision == release.revision ? release.wanted : release.specs[revision] ?? release.wanted)
    }

    /// False during a rollout of a version that no node could run, even if it were empty.
    func isOffered(_ release: ServiceRelease) -> Bool {
        guard release.isWatched else { return true }
        let spec = release.wanted
        return draft.offers.contains { node, offer in
            offer.canRun(spec) && hasLabels(of: spec, node)
                && (offer.processors == 0 || spec.placement.processors <= offer.processors)
                && (offer.memory == 0 || spec.placement.memory <= offer.memory)
        }
    }

    func hasLabels(of spec: ServiceSpec, _ node: NodeID) -> Bool {
        spec.placement.labels.allSatisfy((nodes[node]?.labels ?? []).contains)
    }

    /// Places a missing instance. It gets the former version while no node offers the new one.
    mutating func placeMissing(
        _ release: ServiceRelease, revision: UInt64, lease: Duration? = nil, replacing replaced: ServiceInstance?
    ) -> Bool {
        var revision = revision
        if !isOffered(release), let former = release.former { revision = former }
        // An operator has stopped that version.
        if revision != release.revision, release.specs[revision]?.instances == 0 {
            if release.isPaused {
                troubles[release.wanted.name] = "its rollout is paused, and the former version was stopped"
            }
            return !isOffered(release) && place(release, revision: release.revision, lease: lease, replacing: replaced)
        }
        // A version that was a singleton must not run without its lease.
        if revision != release.revision, lease == nil, release.specs[revision]?.isSingle == true {
            guard draft.instances(of: release.wanted.name).allSatisfy({ $0.phase == .failed }) else { return false }
            return place(release, revision: revision, lease: observation.failureTimeout, replacing: replaced)
        }
        return place(release, revision: revision, lease: lease, replacing: replaced)
    }

    /// Whether an instance counts: a new one of a release has been ready for as long as it is watched, unless it is
    /// of the service's first version.
    mutating func isProven(_ instance: ServiceInstance, _ release: ServiceRelease) -> Bool {
        if hasBeenWatched(instance, release) { return true }
        if instance.phase == .ready { look(at: start(of: instance) + release.watch.clampedNanoseconds) }
        return false
    }

    func hasBeenWatched(_ instance: ServiceInstance, _ release: ServiceRelease) -> Bool {
        guard instance.phase == .ready else { return false }
        return release.isDone || release.former == nil && release.cause != .rollback
            || instance.revision != release.revision
            || age(of: instance) >= release.watch.clampedNanoseconds
    }

    /// All run what is wanted.
    mutating func finish(_ release: ServiceRelease, _ instances: [ServiceInstance]) {
        guard !release.isDone, !release.isPaused, instances.allSatisfy({ $0.revision == release.revision }) else {
            return
        }
        var isDone = true
        for instance in instances where !isProven(instance, release) { isDone = false }
        if isDone { emit(.steer(service: release.wanted.name, .finish, revision: release.revision, reason: "")) }
    }

    /// Replaces as many of the old instances as can be spared.
    mutating func step(_ release: ServiceRelease, _ staying: [ServiceInstance], _ reliefs: [ServiceInstance]) {
        let spec = release.wanted
        let relieved = Set(reliefs.compactMap(\.relieved))
        var old = staying.filter { $0.revision != release.revision && !relieved.contains($0.number) }
        // A superseded or rejected version goes before the one that has proven itself.
        old = old.filter(release.rejects) + old.filter { !release.rejects($0) }
        let new = (staying + reliefs).filter { $0.revision == release.revision }
        var available = 0
        for instance in staying where isProven(instance, release) { available += 1 }
        switch spec.release.strategy {
        case .blueGreen:
            for instance in old {
                guard place(release, revision: release.revision, replacing: instance, because: "green for blue") else {
                    return
                }
            }
            return
        case .canary:
            if !new.isEmpty, !new.contains(where: { hasBeenWatched($0, release) }) { return }
            // The canary may be waiting for the capacity of a stopping instance.
            if new.isEmpty, staying.count < spec.instances,
                draft.instances(of: spec.name).contains(where: { $0.phase == .stopping })
            {
                return
            }
            if new.isEmpty, let first = old.first {
                old = [old.first { $0.phase != .ready && $0.revision == first.revision } ?? first]
            }
        case .rolling: break
        }
        let reason = release.replacementReason
        // Those that serve nobody yet cost nothing.
        let idle = old.filter { $0.phase != .ready }
        // Where there is no room for all of them one fewer has to do than there are.
        let phases = draft.instances(of: spec.name).map(\.phase)
        let (ending, failed) = (phases.count { $0 == .stopping }, phases.count { $0 == .failed })
        let hasRoom = staying.count + failed >= spec.instances
        let least = hasRoom ? spec.leastReady : min(spec.leastReady, staying.count + ending - 1)
        let spared = old.filter { $0.phase == .ready }.prefix(max(0, available - least))
        for instance in idle + spared {
            guard hasPlace(for: spec, without: instance, because: "\(release.title) is pending") else { return }
            stop(instance, reason)
            place(release, revision: release.revision)
        }
        // Where none can be spared the next comes first.
        if spec.leastReady >= spec.instances, reliefs.isEmpty, idle.isEmpty, spared.isEmpty, let next = old.first {
            place(release, revision: release.revision, replacing: next, because: reason)
        }
    }
}

extension ServiceRelease {
    /// What the rollout brings, for messages.
    var title: String {
        if cause == .restart { return "the restart" }
        let version = described.version
        return former.flatMap { specs[$0]?.version } == version
            ? "the change to version \(version)" : "version \(version)"
    }

    /// Whether an instance has a version that was superseded or rolled back.
    func rejects(_ instance: ServiceInstance) -> Bool {
        instance.revision != revision && (former == nil || (instance.revision == former) == (cause == .rollback))
    }

    /// Why an instance of another revision is stopped.
    var replacementReason: String {
        cause == .restart ? "the service is restarted" : "version \(described.version) takes its place"
    }

    /// For how long a new instance is watched. The former version may not work any more either.
    fileprivate var watch: Duration { isNew || cause == .rollback ? wanted.release.watch : .zero }
}
