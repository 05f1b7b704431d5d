import FlotillaActors
package import FlotillaRaft
import FlotillaValues

/// What is said to the management group of services: by operators, by the leader's manager, and by nodes of their own
/// instances. What is said of an instance that is no more changes nothing.
package enum ServiceChange: Hashable, Sendable {
    /// Replaces a whole blueprint; its `revision` is the one that it replaces, zero where there was none.
    case apply(Blueprint)
    /// - revision: of the release that it is about; zero for whichever it is.
    case steer(service: String, ReleaseStep, revision: UInt64 = 0, reason: String)
    /// From the manager, before all else that it says: in which term of the group it leads. What a leader of an earlier one
    /// said may still be on its way, and is refused.
    case lead(term: UInt64)
    /// From the manager: an atomic blueprint becomes what it was.
    case restore(blueprint: String, revision: UInt64, reason: String)
    /// From the manager, of a service whose instances are more or less busy than they should be.
    case resize(service: String, instances: Int, reason: String)
    case place(InstancePlacement)
    case stop(instance: UInt64, reason: String)
    /// From the manager, of an instance whose node is lost: it certainly does not run any more, or need not be single.
    case forget(instance: UInt64)
    /// From the instance's node. The reason says what went wrong, where something did.
    case report(instance: UInt64, phase: ServiceInstance.Phase, address: String?, starts: Int, reason: String)
    /// From the instance's node: it has ended, as it was told to.
    case ended(instance: UInt64)
    /// From a node: what it can run.
    case offer(on: NodeID, ServiceOffer)

    package enum ReleaseStep: UInt32, Sendable {
        case pause = 1
        case resume
        /// Back to what ran before.
        case undo
        /// From the manager: everything is as it is wanted.
        case finish
        /// Replaces all instances by a rollout of the same spec. From `FeatureLevel.release3` on.
        case restart
    }
}

/// Where another instance is to run. The state gives it its number.
package struct InstancePlacement: Hashable, Sendable {
    package var service: String
    package var revision: UInt64
    package var node: NodeID
    /// Of a single service.
    package var lease: Duration?
    package var reason: String
    /// In whose place it comes: one that failed is forgotten at once, another one ends when this is ready.
    package var replaced: UInt64?

    package init(
        service: String, revision: UInt64, node: NodeID, lease: Duration? = nil, reason: String, replaced: UInt64? = nil
    ) {
        self.service = service
        self.revision = revision
        self.node = node
        self.lease = lease
        self.reason = reason
        self.replaced = replaced
    }
}

extension ServiceChange {
    /// Why the change cannot be made at a feature level; nil if it can. Proposers must ask first, because an older node
    /// stops at a command that it cannot decode.
    package func obstacle(atLevel level: UInt32) -> String? {
        guard level < FeatureLevel.release3 else { return nil }
        let what: String? =
            switch self {
            case .apply(let blueprint): blueprint.services.lazy.compactMap(\.newerSetting).first
            case .steer(_, .restart, _, _): "a restart"
            default: nil
            }
        return what.map { "\($0) needs feature level \(FeatureLevel.release3): upgrade all nodes first" }
    }

    /// What it does, for people; nil for what is only noted.
    /// - Parameter services: as they are before it.
    package func text(in services: FleetServices) -> String? {
        switch self {
        case .place(let placement):
            return "start \(placement.service) on \(placement.node): \(placement.reason)"
        case .stop(let number, let reason):
            return services[number].map { "end \($0.service) \(number) on \($0.node): \(reason)" }
        case .forget(let number): return services[number].map { "forget \($0.service) \(number) on \($0.node)" }
        case .steer(let service, .undo, _, let reason): return "\(service) goes back: \(reason)"
        case .restore(let blueprint, _, let reason): return "\(blueprint) becomes what it was: \(reason)"
        case .resize(let service, let instances, let reason):
            return "\(service) is to have \(instances) instances: \(reason)"
        case .steer, .apply, .lead, .report, .ended, .offer: return nil
        }
    }
}
