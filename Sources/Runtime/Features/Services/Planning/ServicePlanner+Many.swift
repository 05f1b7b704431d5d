import FlotillaFleet
import FlotillaRaft
import FlotillaValues

extension ServicePlanner {
    /// As many as are wanted, where they may be.
    mutating func settleMany(_ release: ServiceRelease, _ instances: [ServiceInstance]) {
        let spec = release.wanted
        let living = instances.filter(\.isLiving)
        let numbers = Set(living.map(\.number))
        // They count once those that they relieve have ended.
        var reliefs = living.filter { $0.relieved.map(numbers.contains) ?? false }
        let reliefNumbers = Set(reliefs.map(\.number))
        var staying = living.filter { !reliefNumbers.contains($0.number) }
        reliefs.removeAll { endIfUseless($0, staying, release) }
        relieve(staying, by: reliefs, release)
        var failed = instances.filter { $0.phase == .failed }
        // A failed replacement is remembered for a while, so that the next one backs off and tries another node.
        failed.removeAll { tried in
            let end = start(of: tried) + Duration.seconds(300).clampedNanoseconds
            guard observation.now < end, let old = staying.first(where: { $0.number == tried.relieved }),
                misplacement(old, release) != nil || old.revision != release.revision
                    || spec.placement.reconciling == .aggressive
            else { return false }
            look(at: end)
            troubles[spec.name] = "it failed on \(tried.node): \(tried.trouble)"
            return true
        }
        while staying.count + failed.count > spec.instances, let last = failed.popLast() {
            emit(.forget(instance: last.number))
        }
        if staying.count > spec.instances { endSurplus(of: &staying, release) }
        let isWaiting = awaitsDependencies(release, among: staying)
        if staying.count < spec.instances, fill(release, staying, failed) { return }
        let relieved = Set(reliefs.compactMap(\.relieved))
        // The rollout replaces a rejected instance, where a move would start its version again.
        let proceeds = !isWaiting && release.isWatched && isOffered(release)
        let movable = staying.filter { !relieved.contains($0.number) && !(proceeds && release.rejects($0)) }
        guard !move(movable, release) else { return }
        if staying.allSatisfy({ $0.revision == release.revision }) {
            // The others have no place, which must not keep the version on trial forever.
            if !staying.isEmpty, staying.count < spec.instances, staying.count == instances.count {
                finish(release, staying)
            }
            guard reliefs.isEmpty, staying.count == spec.instances else { return }
            finish(release, staying)
            if spec.placement.reconciling == .aggressive, release.isDone { even(release, staying) }
        } else if !release.isPaused {
            if !isWaiting { step(release, staying, reliefs) }
        } else if let reason = staying.compactMap({ misplacement($0, release) }).first, !reliefs.isEmpty {
            troubles[spec.name] = "\(reason), and its rollout is paused"
        }
    }

    /// Ends a successor that would bring neither what is wanted nor what was there, or cannot stay itself.
    private mutating func endIfUseless(
        _ relief: ServiceInstance, _ staying: [ServiceInstance], _ release: ServiceRelease
    ) -> Bool {
        let old = staying.first { $0.number == relief.relieved }
        guard
            relief.revision != release.revision && relief.revision != old?.revision
                || misplacement(relief, release) != nil
        else { return false }
        stop(relief, "it is not needed any more")
        return true
    }

    /// Ends instances whose successors are ready.
    private mutating func relieve(
        _ staying: [ServiceInstance], by reliefs: [ServiceInstance], _ release: ServiceRelease
    ) {
        let revisions = Dictionary(uniqueKeysWithValues: staying.map { ($0.number, $0.revision) })
        var ready = reliefs.filter { relief in
            if relief.phase == .ready, revisions[relief.relieved ?? 0] == relief.revision { return true }
            return !(release.isPaused && relief.revision == release.revision) && isProven(relief, release)
        }
        if release.wanted.release.strategy == .blueGreen, !release.isDone {
            // All of them at once, where it is about another version.
            let old = staying.filter { $0.revision != release.revision }
            let relieved = Set(ready.compactMap(\.relieved))
            if !old.allSatisfy({ relieved.contains($0.number) }) {
                ready.removeAll { revisions[$0.relieved ?? 0] != $0.revision }
            }
        }
        for relief in ready {
            guard let old = staying.first(where: { $0.number == relief.relieved }) else { continue }
            stop(old, "instance \(relief.number) has taken its place")
        }
    }

    /// One after the other, each once the one before is ready.
    private mutating func even(_ release: ServiceRelease, _ staying: [ServiceInstance]) {
        let spec = release.wanted
        // Those that are to be near would follow it, and change the load again.
        let isFollowed = draft.releases.values.contains { $0.described.placement.near.contains(spec.name) }
        guard staying.allSatisfy({ $0.phase == .ready }),
            let (from, to) = board.evening(of: spec, byLoad: !isFollowed),
            let moved = staying.last(where: { $0.node == from })
        else { return }
        place(release, revision: release.revision, replacing: moved, because: "to be even", on: to)
    }

    /// Places what is missing.
    /// - Returns: whether there was a place for one.
    private mutating func fill(
        _ release: ServiceRelease, _ staying: [ServiceInstance], _ failed: [ServiceInstance]
    ) -> Bool {
        let spec = release.wanted
        if staying.isEmpty, let reason = awaited(byFirstOf: release) {
            troubles[spec.name] = reason
            return false
        }
        var revision = revisionToPlace(release, among: staying)
        let count = changes.count
        let missing = [ServiceInstance?](repeating: nil, count: spec.instances - staying.count - failed.count)
        let due: [ServiceInstance?] = failed.filter { isDue($0) }
        for replaced in due + missing {
            guard placeMissing(release, revision: revision, replacing: replaced) else { break }
            // The first one may be the canary.
            if changes.count == count + 1, let first = draft[draft.lastInstance] {
                revision = revisionToPlace(release, among: staying + [first])
            }
        }
        return changes.count > count
    }

    /// Those end first that are of no use, then those where most are.
    private mutating func endSurplus(of staying: inout [ServiceInstance], _ release: ServiceRelease) {
        let spec = release.wanted
        typealias Candidate = (uselessness: Int, instance: ServiceInstance)
        var candidates: [NodeID: [Candidate]] = [:]
        for instance in staying {
            let isGood = instance.revision == release.revision && misplacement(instance, release) == nil
            // Scaling down must not promote a version that is on trial.
            let isOnTrial =
                instance.revision == release.revision && !release.isDone && release.isNew
                && release.former != nil && (release.isPaused || !hasBeenWatched(instance, release))
            let rank = release.rejects(instance) ? 3 : isOnTrial ? 2 : isGood ? 0 : 1
            let uselessness = rank + (instance.phase == .ready ? 0 : 4)
            candidates[instance.node, default: []].append((uselessness, instance))
        }
        candidates = candidates.mapValues { candidates in
            candidates.sorted { ($0.uselessness, $0.instance.number) < ($1.uselessness, $1.instance.number) }
        }
        var ended: Set<UInt64> = []
        while staying.count - ended.count > spec.instances {
            var next: (rank: (Int, Int, Int, Int, UInt64), instance: ServiceInstance)?
            for (node, candidates) in candidates {
                guard let last = candidates.last else { continue }
                let crowd = board.crowd(of: spec, on: node)
                let rank = (last.uselessness, crowd.group, crowd.node, crowd.total, last.instance.number)
                if next.map({ $0.rank < rank }) ?? true { next = (rank, last.instance) }
            }
            guard let instance = next?.instance else { break }
            candidates[instance.node]?.removeLast()
            ended.insert(instance.number)
            stop(instance, "the service is scaled to \(spec.instances)")
        }
        staying.removeAll { ended.contains($0.number) }
    }

    /// Those that cannot stay where they are go on until others are ready in their place.
    /// - Returns: whether there is a place for one.
    private mutating func move(_ instances: [ServiceInstance], _ release: ServiceRelease) -> Bool {
        var count = 0
        for instance in instances {
            guard let reason = misplacement(instance, release) else { continue }
            // A version that was a singleton must not overlap its replacement.
            if instance.revision != release.revision, release.specs[instance.revision]?.isSingle == true {
                guard hasPlace(for: release.spec(running: instance.revision), without: instance, because: reason) else {
                    break
                }
                stop(instance, reason)
                count += 1
                continue
            }
            let revision = release.cause == .rollback && !release.isPaused ? release.revision : instance.revision
            guard place(release, revision: revision, replacing: instance, because: reason) else {
                let service = instance.service
                troubles[service] = "\(reason), and \(troubles[service] ?? "it has no other place")"
                break
            }
            count += 1
        }
        return count > 0
    }
}
