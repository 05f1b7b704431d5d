import FlotillaFleet
import FlotillaRaft
import FlotillaValues

/// What a fleet would do about a blueprint at once. Nothing is changed.
struct ServicePlan {
    /// In words, in their order.
    private(set) var steps: [String] = []

    /// - Throws: `NodeError` with `refused` where the fleet would not take it.
    init(_ file: BlueprintFile, _ state: ManagementState, _ observation: ServiceObservation) throws(NodeError) {
        var (next, blueprint) = (state, file.blueprint)
        blueprint.revision = file.revision ?? state.services.blueprint(named: file.name)?.revision ?? 0
        do throws(ManagementRefused) {
            _ = try next.change(.apply(blueprint), time: observation.now)
        } catch {
            throw NodeError(.refused, ManagementRefused.display(error.message))
        }
        for spec in blueprint.services {
            guard let old = state.services.releases[spec.name], old.described != spec else { continue }
            let isInPlace = next.services.releases[spec.name]?.revision == old.revision
            steps.append(isInPlace ? "update \(spec.name) without a rollout" : "roll out \(spec.name)")
        }
        for instance in state.services.instances where instance.isLiving {
            guard let kept = next.services[instance.number], !kept.isLiving else { continue }
            steps.append("end \(instance.service) \(instance.number) on \(instance.node): \(kept.trouble)")
        }
        let planner = ServicePlanner(next, observation)
        steps += planner.changes.compactMap { $0.text(in: next.services) }
        steps += planner.troubles.sorted { $0.key < $1.key }.map { "\($0.key) waits: \($0.value)" }
        steps = steps.map(StoredWording.services.display)
    }
}
