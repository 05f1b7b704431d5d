extension FleetServices {
    /// What does not agree; nil if everything does. Walks over all of it.
    package var violation: String? {
        var owners: [String: String] = [:]
        for (name, blueprint) in blueprints {
            if name != blueprint.name { return "the blueprint \(blueprint.name) stands under \(name)" }
            if blueprint.revision > lastRevision { return "\(name) has revision \(blueprint.revision)" }
            if let problem = blueprint.problems.first { return "the blueprint \(name): \(problem)" }
            for spec in blueprint.services {
                if let other = owners.updateValue(name, forKey: spec.name) {
                    return "\(spec.name) is in the blueprints \(other) and \(name)"
                }
                if releases[spec.name]?.described != spec {
                    return "what is wanted of \(spec.name) is not its blueprint's"
                }
            }
        }
        for (service, release) in releases {
            if owners[service] != release.blueprint { return "\(service) is in no blueprint" }
            for former in [release.former, release.shelved].compactMap(\.self)
            where release.specs[former] == nil || former == release.revision {
                return "\(service) cannot go back to revision \(former)"
            }
        }
        return instanceViolation
    }

    private var instanceViolation: String? {
        var leased: [String: Int] = [:]
        for instance in instances {
            if instance.number > lastInstance { return "instance \(instance.number) was not issued yet" }
            if instance.isLiving, releases[instance.service]?.specs[instance.revision] == nil {
                return "instance \(instance.number) runs what nobody knows"
            }
            if instance.lease != nil, instance.phase != .failed { leased[instance.service, default: 0] += 1 }
        }
        if let (service, count) = leased.first(where: { $0.value > 1 }) {
            return "\(service) has \(count) instances, and each is to be the only one"
        }
        return nil
    }
}
