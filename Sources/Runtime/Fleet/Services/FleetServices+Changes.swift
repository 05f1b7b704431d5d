import FlotillaActors
import FlotillaRaft
import FlotillaValues

extension ManagementState {
    package mutating func change(_ change: ServiceChange, time: Int64) throws(ManagementRefused) -> Bool {
        guard featureLevel >= FeatureLevel.release2 else {
            throw ManagementRefused(
                .featureLevelUnsupported,
                "the fleet has nodes that do not know services: upgrade them, and try again")
        }
        if let obstacle = change.obstacle(atLevel: featureLevel) {
            throw ManagementRefused(.featureLevelUnsupported, obstacle)
        }
        switch change {
        case .place(let placement) where nodes[placement.node] == nil: return false
        case .offer(let node, _) where nodes[node] == nil: return false
        default: return try services.apply(change, time: time, level: featureLevel, isHeld: isHeld)
        }
    }
}

extension FleetServices {
    /// An instance that was ready for so long has overcome what its predecessors failed of.
    package static let provenAfter: Duration = .seconds(60)
    /// Of one instance; the newest are kept.
    package static let failuresMax = 10

    /// - Parameters:
    ///   - level: the fleet's feature level, which selects the rules that all replicas know.
    ///   - isHeld: whether the fleet is on hold.
    /// - Returns: whether anything changed.
    package mutating func apply(_ change: ServiceChange, time: Int64, level: UInt32, isHeld: Bool = false)
        throws(ManagementRefused) -> Bool
    {
        switch change {
        case .apply(let blueprint): return try replace(with: blueprint, time: time, level: level, isHeld: isHeld)
        case .restore(let name, let revision, let reason):
            return restore(name, revision, reason, time: time, level: level)
        case .steer(let service, let step, let revision, let reason):
            // It was planned for a release that is over.
            if revision != 0, releases[service]?.revision != revision { return false }
            return try steer(service, step, reason, time: time, level: level)
        case .lead(let term):
            guard term >= leaderTerm else {
                throw ManagementRefused(
                    .formerLeader, "a manager of term \(term) leads no more: there is one of term \(leaderTerm)")
            }
            defer { leaderTerm = term }
            return term > leaderTerm
        case .resize(let service, let size, let reason):
            guard var release = releases[service], release.size != size else { return false }
            (release.size, release.sizedAt, release.note) = (size, time, reason)
            releases[service] = release
            return true
        case .place(let placement): return place(placement, time: time)
        case .stop(let number, let reason): return stop(number, reason, time: time)
        case .forget(let number), .ended(let number):
            guard let instance = drop(number) else { return false }
            let release = releases[instance.service]
            if instance.revision != release?.revision, instance.revision != release?.former { prune(instance.service) }
            return true
        case .report(let number, let phase, let address, let starts, let reason):
            return update(number) { $0.take(phase, address: address, starts: starts, reason: reason, time: time) }
        case .offer(let node, let offer):
            guard offers[node] != offer else { return false }
            offers[node] = offer
            return true
        }
    }

    // MARK: Blueprints

    private mutating func replace(with blueprint: Blueprint, time: Int64, level: UInt32, isHeld: Bool)
        throws(ManagementRefused)
        -> Bool
    {
        if let problem = blueprint.problems.first {
            throw ManagementRefused(.invalidBlueprint, "\(blueprint.name): \(problem)")
        }
        let known = blueprints[blueprint.name]
        if known == nil, blueprint.services.isEmpty { return false }
        // Asked again after a lost answer, or by somebody who wants the same.
        if let known, known.services == blueprint.services, known.isAtomic == blueprint.isAtomic { return false }
        try check(blueprint.revision, of: blueprint.name)
        for spec in blueprint.services {
            if let other = releases[spec.name]?.blueprint, other != blueprint.name {
                throw ManagementRefused(
                    .invalidBlueprint, "\(blueprint.name): \(spec.name) is in the blueprint \(other) already")
            }
        }
        let counts = counts(with: blueprint)
        guard counts.0 <= Blueprint.servicesMax, counts.1 <= Blueprint.instancesMax else {
            throw ManagementRefused(
                .invalidBlueprint,
                "\(blueprint.name): with it there are \(counts.0) services with \(counts.1) instances, of "
                    + "\(Blueprint.servicesMax) and \(Blueprint.instancesMax) at most")
        }
        var blueprint = blueprint
        blueprint.former = blueprint.isAtomic ? known?.services : nil
        // A blueprint whose rollout is unfinished is no fallback.
        if level >= FeatureLevel.release4, blueprint.isAtomic, var proven = known, proven.former == nil {
            proven.services = proven.services.map { spec in
                guard let release = releases[spec.name], !release.isDone, release.cause == .change else { return spec }
                return release.former.flatMap { release.specs[$0] } ?? spec
            }
            if proven.problems.isEmpty { blueprint.former = proven.services }
        }
        if level >= FeatureLevel.release4, blueprint.isAtomic, let known, let earlier = known.former,
            known.services.compactMap({ releases[$0.name] }).contains(where: {
                !$0.isDone && $0.cause == .change && $0.former != nil
            })
        {
            var fallback = known
            fallback.services = known.fallback(earlier, after: blueprint, level: level)
            blueprint.former = fallback.problems.isEmpty ? fallback.services : earlier
        }
        carryOut(blueprint, isRollback: false, isHeld: isHeld, time: time, level: level)
        return true
    }

    /// The size of all blueprints together, if this one replaces that of its name.
    func counts(with blueprint: Blueprint) -> (services: Int, instances: Int) {
        let all = blueprints.values.filter { $0.name != blueprint.name } + [blueprint]
        return (all.reduce(0) { $0 + $1.services.count }, all.reduce(0) { $0 + $1.instanceCount })
    }

    /// - Returns: whether it still was the revision that something was wrong with.
    private mutating func restore(_ name: String, _ revision: UInt64, _ reason: String, time: Int64, level: UInt32)
        -> Bool
    {
        guard var blueprint = blueprints[name], blueprint.revision == revision, let former = blueprint.former else {
            return false
        }
        // Not what another blueprint has come to have.
        let ours = former.filter { releases[$0.name].map { $0.blueprint == name } ?? true }
        (blueprint.services, blueprint.former) = (ours, nil)
        carryOut(blueprint, isRollback: true, time: time, level: level)
        for spec in ours { releases[spec.name]?.note = reason }
        return true
    }

    private mutating func carryOut(
        _ blueprint: Blueprint, isRollback: Bool, isHeld: Bool = false, time: Int64, level: UInt32
    ) {
        let known = blueprints[blueprint.name]?.services ?? []
        store(blueprint, time: time)
        for spec in known where blueprint[spec.name] == nil { end(spec.name, time: time) }
        for spec in blueprint.services {
            want(spec, in: blueprint.name, isRollback: isRollback, isHeld: isHeld, time: time, level: level)
        }
        if blueprint.services.isEmpty { blueprints[blueprint.name] = nil }
    }

    private func check(_ revision: UInt64, of name: String) throws(ManagementRefused) {
        let newest = blueprints[name]?.revision ?? 0
        guard revision != newest else { return }
        throw ManagementRefused(
            .staleBlueprint,
            "the blueprint \(name) has revision \(newest), and the change was made for \(revision): "
                + "look at what others have changed, and apply yours again")
    }

    mutating func store(_ blueprint: Blueprint, time: Int64) {
        lastRevision += 1
        var blueprint = blueprint
        (blueprint.revision, blueprint.changedAt) = (lastRevision, time)
        blueprints[blueprint.name] = blueprint
    }

    /// The service is not wanted any more.
    private mutating func end(_ service: String, time: Int64) {
        releases[service] = nil
        for instance in instances(of: service) {
            if !stop(instance.number, "the service was removed", time: time), instance.phase == .failed {
                _ = drop(instance.number)
            }
        }
    }

    // MARK: Instances

    /// Whoever planned it may not have seen the newest: what does not fit any more is left out.
    private mutating func place(_ placement: InstancePlacement, time: Int64) -> Bool {
        guard releases[placement.service]?.specs[placement.revision] != nil else { return false }
        let replaced = placement.replaced.flatMap { self[$0] }
        if placement.replaced != nil {
            guard let replaced, replaced.service == placement.service, replaced.phase != .stopping else { return false }
        }
        // Whatever planned it: one that is to be the only one is.
        if placement.lease != nil {
            guard instances(of: placement.service).allSatisfy({ $0.phase == .failed }) else { return false }
        }
        lastInstance += 1
        var instance = ServiceInstance(
            number: lastInstance, service: placement.service, revision: placement.revision, node: placement.node,
            reason: placement.reason)
        (instance.lease, instance.since) = (placement.lease, time)
        if let replaced, replaced.phase == .failed {
            instance.failures = (replaced.failures + [replaced.node]).suffix(Self.failuresMax)
            _ = drop(replaced.number)
        } else {
            instance.relieved = replaced?.number
        }
        add(instance)
        return true
    }

    private mutating func stop(_ number: UInt64, _ reason: String, time: Int64) -> Bool {
        update(number) { instance in
            guard instance.isLiving else { return }
            (instance.phase, instance.since, instance.trouble) = (.stopping, time, reason)
        }
    }
}

extension ServiceInstance {
    /// What its node says. One that is to end, or was given up, does not come back.
    fileprivate mutating func take(
        _ phase: Phase, address: String?, starts: Int, reason: String, time: Int64
    ) {
        guard isLiving, phase != .stopping else { return }
        if self.phase == .ready, phase != .ready, time - since >= FleetServices.provenAfter.clampedNanoseconds {
            failures = []
        }
        if phase != self.phase || starts != self.starts { since = time }
        self.phase = phase
        self.address = phase == .ready ? address : nil
        self.starts = starts
        if !reason.isEmpty { trouble = reason }
    }
}
