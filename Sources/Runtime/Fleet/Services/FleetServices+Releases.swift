import FlotillaActors
import FlotillaValues

// How the state starts, steers and ends rollouts. Below `FeatureLevel.release3`, every rule must match that of older
// nodes to the byte.

extension FleetServices {
    /// Makes `spec` the desired one, and starts a rollout if running instances cannot adopt it.
    mutating func want(
        _ spec: ServiceSpec, in blueprint: String, isRollback: Bool, isHeld: Bool, time: Int64, level: UInt32
    ) {
        guard var release = releases[spec.name] else {
            releases[spec.name] = ServiceRelease(
                blueprint: blueprint, revision: lastRevision, spec: spec, since: time)
            return
        }
        // Instances that still run this spec can stay.
        let known = release.specs.filter { $0.value.runsSame(as: spec, atLevel: level) }.keys
        // A hold has stopped the current spec, so an earlier one must not start it again as its fallback.
        let isStopped = isHeld && level >= FeatureLevel.release4
        let restored =
            !release.isDone || isStopped ? release.earlierRevisions(atLevel: level).first(where: known.contains) : nil
        if spec.runsSame(as: release.wanted, atLevel: level) {
            release.specs[release.revision] = spec
            // A rollout that supersedes the restart falls back to the revision before it.
            if level >= FeatureLevel.release4, release.cause == .restart, !release.isDone, let former = release.former {
                release.specs[former] = spec
            }
        } else if level < FeatureLevel.release3 {
            release.turn(to: known.max() ?? lastRevision, spec, .change, time: time)
        } else if isRollback || isStopped && restored == nil && release.isDowngraded(by: spec) {
            release.turn(to: known.max() ?? lastRevision, spec, .rollback, time: time)
            // A further rollback must not bring back a part of the rejected blueprint.
            if level >= FeatureLevel.release4 { release.former = nil }
        } else if let restored {
            release.turn(to: restored, spec, .rollback, time: time)
        } else {
            // After a finished rollout, even an earlier spec is watched, because its surroundings may have changed.
            release.turn(to: lastRevision, spec, .change, time: time)
        }
        releases[spec.name] = release
        prune(spec.name)
    }

    mutating func steer(
        _ service: String, _ step: ServiceChange.ReleaseStep, _ reason: String, time: Int64, level: UInt32
    ) throws(ManagementRefused) -> Bool {
        guard var release = releases[service] else {
            throw ManagementRefused(.unknownService, "there is no service \(service)")
        }
        switch step {
        case .pause, .resume:
            guard release.isPaused != (step == .pause) else { return false }
            release.isPaused = step == .pause
        case .finish:
            guard !release.isDone else { return false }
            release.isDone = true
            if release.cause == .restart { (release.former, release.shelved) = (release.shelved, nil) }
        case .undo: try undo(&release, time: time, level: level)
        case .restart:
            guard !release.isPaused else {
                throw ManagementRefused(.invalidBlueprint, "\(service) is paused: resume it or roll it back first")
            }
            lastRevision += 1
            // An unfinished rollout begins again, and keeps its fallback.
            let (cause, shelved) = release.isTrusted ? (.restart, release.former) : (release.cause, release.shelved)
            release.turn(to: lastRevision, release.described, cause, time: time)
            release.shelved = shelved
        }
        if step != .finish { release.note = reason }
        releases[service] = release
        prune(service)
        return true
    }

    private mutating func undo(_ release: inout ServiceRelease, time: Int64, level: UInt32) throws(ManagementRefused) {
        let current = release.described
        guard let former = release.former, let previous = release.specs[former],
            var blueprint = blueprints[release.blueprint],
            let index = blueprint.services.firstIndex(where: { $0.name == current.name })
        else {
            throw ManagementRefused(.nothingToUndo, "nothing is known that \(current.name) ran before")
        }
        let abortsRestart = release.cause == .restart && !release.isDone
        if level < FeatureLevel.release3 {
            (blueprint.services[index].version, blueprint.services[index].program) = (
                previous.version, previous.program
            )
        } else if !abortsRestart {
            blueprint.services[index] = previous
            if !blueprint.problems.isEmpty || counts(with: blueprint).instances > Blueprint.instancesMax {
                blueprint.services[index].keepRelations(of: current)
            }
        }
        // The other services still roll back together, and leave this one as it is now.
        var fallback = blueprint
        fallback.services = (blueprint.former ?? []).map { $0.name == current.name ? blueprint.services[index] : $0 }
        let staysAtomic = level >= FeatureLevel.release4 && blueprint.former != nil && fallback.problems.isEmpty
        blueprint.former = staysAtomic ? fallback.services : nil
        store(blueprint, time: time)
        let shelved = release.shelved
        release.turn(
            to: former, blueprint.services[index], level < FeatureLevel.release3 ? .change : .rollback, time: time)
        if abortsRestart { release.former = shelved }
    }

    /// Forgets the specs that are not desired, not running, and not the target of a rollback.
    mutating func prune(_ service: String) {
        guard var release = releases[service], release.specs.count > 1 else { return }
        let kept = Set(
            instances(of: service).map(\.revision)
                + [release.revision, release.former, release.shelved].compactMap(\.self))
        release.specs = release.specs.filter { kept.contains($0.key) }
        releases[service] = release
    }
}

extension ServiceRelease {
    /// Whether the desired revision has run before, so that the next rollout can fall back to it.
    fileprivate var isTrusted: Bool { isDone || cause == .rollback }

    /// The revisions that a blueprint can roll back to. One that a rollback has rejected is newer than the desired one.
    fileprivate func earlierRevisions(atLevel level: UInt32) -> [UInt64] {
        guard level >= FeatureLevel.release4 else { return [former].compactMap(\.self) }
        guard let former, former < revision else { return [] }
        return [former, shelved].compactMap(\.self).filter { $0 <= former }
    }

    /// Whether the spec's version is lower than the desired one, and than the one that would be its fallback.
    fileprivate func isDowngraded(by spec: ServiceSpec) -> Bool {
        let fallback = isTrusted ? nil : former.flatMap { specs[$0] }
        return spec.version < min(described.version, fallback?.version ?? .max)
    }

    fileprivate mutating func turn(to revision: UInt64, _ spec: ServiceSpec, _ cause: Cause, time: Int64) {
        former = isTrusted ? self.revision : former == revision ? nil : former
        (self.revision, self.cause, shelved) = (revision, cause, nil)
        specs[revision] = spec
        (isDone, isPaused, since, note) = (false, false, time, "")
    }
}

extension ServiceSpec {
    /// Takes over the settings that can conflict with other services: by a dependency cycle, or by the fleet's size.
    fileprivate mutating func keepRelations(of current: ServiceSpec) {
        (after, placement.near, placement.apart) = (current.after, current.placement.near, current.placement.apart)
        keepSize(of: current)
    }

    fileprivate mutating func keepSize(of current: ServiceSpec) {
        (instances, instancesMost) = (current.instances, current.instancesMost)
        release.minAvailable = current.release.minAvailable
    }
}

extension Blueprint {
    /// Carries into a fallback what `next` changes without a rollout: added, removed and scaled services.
    func fallback(_ earlier: [ServiceSpec], after next: Blueprint, level: UInt32) -> [ServiceSpec] {
        let kept = earlier.compactMap { old -> ServiceSpec? in
            guard let applied = self[old.name], applied != next[old.name] else { return old }
            guard let wanted = next[old.name] else { return nil }
            if wanted.runsSame(as: old, atLevel: level) { return wanted }
            var spec = old
            // Scaling another version neither multiplies a singleton nor starts a stopped version.
            let isFixed = old.isSingle || old.instances == 0 && applied.instances != 0
            if wanted.instances != applied.instances, wanted.instances == 0 || !isFixed { spec.keepSize(of: wanted) }
            return spec
        }
        let names = Set((earlier + services).map(\.name))
        var all = kept + next.services.filter { !names.contains($0.name) }
        // A restored version cannot start without the services that it depends on.
        while true {
            let missing = Set(all.flatMap { $0.after + $0.placement.near }).subtracting(all.map(\.name))
            let needed = earlier.filter { missing.contains($0.name) }
            if needed.isEmpty { return all.sorted { $0.name < $1.name } }
            all += needed
        }
    }
}
