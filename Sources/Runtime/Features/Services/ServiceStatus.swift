package import FlotillaFleet
import FlotillaRaft
import FlotillaValues

/// The status of a service, as one node sees it.
public struct ServiceStatus: Hashable, Sendable {
    /// What is happening to a service.
    public enum State: String, CaseIterable, Sendable {
        /// The desired instances are ready, and no others run.
        case stable
        /// Instances are starting, or have only just become ready.
        case starting
        /// Surplus instances are stopping.
        case stopping
        /// The service has `instances: 0`, and nothing runs.
        case stopped
        /// A changed spec is replacing the previous one.
        case rollingOut
        /// The previous spec is being restored.
        case rollingBack
        /// The instances are being replaced with the same spec.
        case restarting
        /// An unfinished rollout is paused.
        case paused
        /// Instances are failing, or cannot be placed.
        case degraded
        /// The fleet is on hold, and runs no services.
        case held
    }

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
        /// Whether the instance runs the desired spec. A rollout replaces the others, even if their version is the same.
        public var isCurrent: Bool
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
        /// Whether the instance may have ended without a record, because the fleet has no quorum.
        var isInDoubt = false
    }

    /// The service's name.
    public var name: String
    /// The name of the blueprint that defines the service.
    public var blueprint: String
    /// The desired version.
    public var version: UInt32
    /// The desired number of instances.
    public var wanted: Int
    /// The number of ready instances of the desired spec.
    public var ready: Int { instances.count { $0.phase == .ready && $0.isCurrent && !$0.isInDoubt } }
    /// What is happening to the service.
    public var state = State.stable
    /// Whether the current or last rollout is a rollback.
    public var isRolledBack: Bool
    /// Whether the service's rollout is paused.
    public var isPaused: Bool
    /// The reason that was given for the last manual or automatic change, such as a pause or a rollback.
    public var note: String
    /// The instances in ascending order of number, including those of earlier versions.
    public var instances: [Instance]

    /// The reason why the service is not in its desired state, or nil if it is.
    ///
    /// A crash loop remains a problem until the instance has stayed ready for one to five minutes.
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
                wanted: release.wanted.instances, isRolledBack: release.cause == .rollback, isPaused: release.isPaused,
                note: StoredWording.services.display(release.note),
                instances: services.instances(of: name).map { instance in
                    Instance(instance, of: release, observation)
                })
            status.problem = troubles[name].map(StoredWording.services.display)
            if status.instances.contains(where: \.isInDoubt) {
                status.problem = "this node reaches no quorum, so instances cannot be confirmed or replaced"
            }
            if status.problem == nil, status.ready < status.wanted {
                // An instance that is ready again keeps its last error.
                let troubled = status.instances.last { !$0.trouble.isEmpty && [.starting, .failed].contains($0.phase) }
                status.problem = troubled.map { "on node \($0.node): \($0.trouble)" }
            }
            status.state = state.isHeld ? .held : status.state(of: release, now: observation.now)
            // After the state, so that `--wait` does not take minutes for a service that has recovered.
            for instance in services.instances(of: name) where status.problem == nil {
                status.problem = CrashLoop.problem(of: instance, now: observation.now)
            }
            return status
        }
    }

    private func state(of release: ServiceRelease, now: Int64) -> State {
        if !release.isDone {
            if release.isPaused { return .paused }
            if !release.isNew { return .rollingBack }
            if release.cause == .restart { return .restarting }
            if release.former != nil || instances.contains(where: { !$0.isCurrent }) { return .rollingOut }
        }
        // A program without a health check is ready as soon as it runs, even if it is about to crash.
        let probation = min(release.described.release.watch, InstanceRun.provenAfter).clampedNanoseconds
        let unproven = instances.filter { $0.phase == .ready && now - $0.since < probation }
        if problem != nil || unproven.contains(where: { $0.starts > 1 }) { return .degraded }
        if ready < wanted || !unproven.isEmpty || instances.contains(where: { $0.phase == .starting }) {
            return .starting
        }
        if instances.count > wanted { return .stopping }
        return wanted == 0 ? .stopped : release.isDone ? .stable : .starting
    }
}

extension ServiceStatus.Instance {
    fileprivate init(_ instance: ServiceInstance, of release: ServiceRelease, _ observation: ServiceObservation) {
        let phase: Phase =
            switch instance.phase {
            case .starting: .starting
            case .ready: .ready
            case .stopping: .stopping
            case .failed: .failed
            }
        self.init(
            number: instance.number, node: instance.node.rawValue, version: release.specs[instance.revision]?.version,
            isCurrent: instance.revision == release.revision, phase: phase,
            since: instance.since, address: instance.address, starts: instance.starts,
            reason: StoredWording.services.display(instance.reason),
            trouble: StoredWording.services.display(instance.trouble))
        guard observation.lacksQuorum else { return }
        if observation.lost.contains(instance.node) {
            (isInDoubt, trouble) = (true, "last known phase; its node does not answer")
        } else if instance.lease != nil {
            (isInDoubt, trouble) = (true, "last known phase; it stops because its lease cannot be renewed")
        }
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
