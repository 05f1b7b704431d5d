import FlotillaFleet

/// Predicts which instances of a blueprint will have no node once its rollout has ended.
///
/// The planner cannot tell: it takes one step at a time, waits for dependencies, and counts stopping instances.
enum PlacementForecast {
    /// - Returns: a warning for each service that does not fit.
    static func warnings(for blueprint: String, _ state: ManagementState, _ observation: ServiceObservation) -> [String]
    {
        let services = state.services
        var board = PlacementBoard(state, observation)
        board.keepApart(services.releases.mapValues(\.described.placement.apart))
        var kept: [(ServiceInstance, ServiceSpec)] = []
        for instance in services.instances where instance.isLiving {
            guard let release = services.releases[instance.service] else { continue }
            if release.blueprint == blueprint {
                guard instance.revision == release.revision,
                    board.count(of: instance.service) < release.wanted.instances
                else { continue }
                kept.append((instance, release.wanted))
            }
            board.note(instance, services.spec(of: instance), stays: true)
        }
        for (instance, spec) in kept where board.objection(to: instance, spec) != nil {
            board.note(instance, spec, stays: true, count: -1)
        }
        var missing = services.releases.values.filter { $0.blueprint == blueprint }.map(\.wanted)
        missing.sort { $0.name < $1.name }
        // Placing one service can make a place for another that must be near it.
        var hasPlaced = true
        while hasPlaced {
            hasPlaced = false
            for spec in missing {
                while board.count(of: spec.name) < spec.instances, let (node, _) = board.place(for: spec) {
                    let instance = ServiceInstance(number: 0, service: spec.name, revision: 0, node: node, reason: "")
                    board.note(instance, spec, stays: true)
                    hasPlaced = true
                }
            }
            missing.removeAll { board.count(of: $0.name) >= $0.instances }
        }
        return missing.map {
            "\($0.name): \(board.count(of: $0.name)) of \($0.instances) instances fit; \(board.whyNone($0))"
        }
    }
}
