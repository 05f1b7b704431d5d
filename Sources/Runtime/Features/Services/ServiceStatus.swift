package import FlotillaFleet
import FlotillaRaft
import FlotillaValues

/// The status of a service, as one node sees it.
public struct ServiceStatus: Hashable, Sendable {
    /// An instance that is running or has been placed on a node.
    public struct Instance: Hashable, Sendable {
        /// The lifecycle phase of an instance.
        public enum Phase: String, Sendable {
            /// The node is starting the instance.
            case starting
            /// The instance is ready and can be discovered.
            case ready
            /// The node is stopping the instance.
            case stopping
            /// The node has given up on the instance, and the fleet is looking for another placement.
            case failed
        }

        /// The instance's number, which is unique in the fleet and increases with each new instance.
        public var number: UInt64
        /// The ID of the instance's node.
        public var node: UInt64
        /// The version that the instance runs.
        public var version: UInt32?
        /// The instance's lifecycle phase.
        public var phase: Phase
        /// The time when the phase began, in nanoseconds since 1970.
        public var since: Int64
        /// The address that the instance reported.
        public var address: String?
        /// The number of times that the node has started the instance.
        public var starts: Int
        /// The reason why the instance was placed on this node.
        public var reason: String
        /// The last error, or the reason why the instance is stopping. Empty if there is neither.
        public var trouble: String
    }

    /// The service's name.
    public var name: String
    /// The name of the blueprint that defines the service.
    public var blueprint: String
    /// The desired version.
    public var version: UInt32
    /// The desired number of instances.
    public var wanted: Int
    /// The number of ready instances of the desired version.
    public var ready: Int { instances.count { $0.phase == .ready && $0.version == version } }
    /// Whether the service's rollout is paused.
    public var isPaused: Bool
    /// The reason that was given for the last manual or automatic change, such as a pause or a rollback.
    public var note: String
    /// The instances in ascending order of number, including those of earlier versions.
    public var instances: [Instance]

    /// The reason why the service is not in its desired state, or nil if it is.
    public var problem: String?
}

extension ServiceStatus {
    /// All services, by name.
    /// - Parameter observation: who is there, by which those are explained that are not as they are wanted.
    package static func all(of state: ManagementState, _ observation: ServiceObservation) -> [ServiceStatus] {
        let services = state.services
        let troubles = services.releases.isEmpty ? [:] : ServicePlanner(state, observation).troubles
        return services.releases.sorted { $0.key < $1.key }.map { name, release in
            var status = ServiceStatus(
                name: name, blueprint: release.blueprint, version: release.wanted.version,
                wanted: release.wanted.instances, isPaused: release.isPaused,
                note: StoredWording.services.display(release.note),
                instances: services.instances(of: name).map { instance in
                    Instance(instance, version: release.specs[instance.revision]?.version)
                })
            if status.ready < status.wanted {
                let troubled = status.instances.last { !$0.trouble.isEmpty && $0.phase != .stopping }
                status.problem =
                    troubles[name].map(StoredWording.services.display)
                    ?? troubled.map { "on node \($0.node): \($0.trouble)" }
            }
            return status
        }
    }
}

extension ServiceStatus.Instance {
    fileprivate init(_ instance: ServiceInstance, version: UInt32?) {
        let phase: Phase =
            switch instance.phase {
            case .starting: .starting
            case .ready: .ready
            case .stopping: .stopping
            case .failed: .failed
            }
        self.init(
            number: instance.number, node: instance.node.rawValue, version: version, phase: phase,
            since: instance.since, address: instance.address, starts: instance.starts,
            reason: StoredWording.services.display(instance.reason),
            trouble: StoredWording.services.display(instance.trouble))
    }
}

extension FleetServices {
    /// Where a service is reached.
    package func addresses(of service: String) -> [ServiceEndpoint] {
        endpoints(of: service).compactMap { instance in
            instance.address.map {
                ServiceEndpoint(instance: instance.number, node: instance.node.rawValue, address: $0)
            }
        }
    }
}
