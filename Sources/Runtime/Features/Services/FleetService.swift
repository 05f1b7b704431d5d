import FlotillaFleet
public import FlotillaIO
public import FlotillaRaft
package import FlotillaValues
public import FlotillaWorkflows

/// Long-running code that the fleet keeps running, with as many instances as a blueprint specifies.
///
/// ```swift
/// let mailer = FleetService("mailer", version: 2) { service in
///     await service.ready()
///     for try await mail in queue { try await send(mail) }
/// }
/// ```
///
/// A node starts the closure when the fleet places an instance on it. To stop the instance, the node cancels its task,
/// and the closure must return within the blueprint's stop timeout. A closure that ends for any other reason is
/// restarted.
public struct FleetService: Sendable {
    /// The code of an instance, which runs on Swift's cooperative thread pool until it is cancelled.
    public typealias Body = @Sendable (_ service: FleetServiceContext) async throws -> Void

    /// The name by which blueprints refer to the service.
    public var name: String { type.name }
    /// The service's version.
    public var version: Int { Int(type.version) }
    package let type: WorkflowType
    package let body: Body

    /// Declares a service.
    /// - Parameters:
    ///   - name: 1 to 64 letters, digits, dots, hyphens and underscores.
    ///   - version: the service's version, starting at 1. If a blueprint names a different version, the fleet replaces
    ///     the running instances.
    public init(_ name: String, version: Int, body: @escaping Body) {
        precondition(
            Blueprint.isName(name),
            "service name '\(name)' is not 1 to \(Blueprint.nameBytesMax) letters, digits, dots, hyphens and underscores"
        )
        guard version > 0, let version = UInt32(exactly: version) else {
            preconditionFailure("version \(version) of service '\(name)' is not a positive 32-bit number")
        }
        type = WorkflowType(name, version: version)
        self.body = body
    }
}

/// The context of a service instance: its identity, and methods that report its state to the fleet.
public struct FleetServiceContext: Sendable {
    /// The instance's number, which is unique in the fleet and increases with each new instance.
    ///
    /// Use it as a fencing token, so that an external store can reject writes from an earlier instance.
    public let number: UInt64
    /// The node that runs the instance.
    public let node: NodeID
    /// The host at which this node is reachable.
    public let host: String
    /// A logger that writes to the service's log and to the node's log, where each line names the instance.
    public let logger: FlotillaLogger
    /// The node's clock, which uses virtual time in a simulation.
    public let clock: NodeClock

    package let start: ServiceStart

    package init(
        number: UInt64, node: NodeID, host: String, logger: FlotillaLogger, clock: NodeClock, start: ServiceStart
    ) {
        self.number = number
        self.node = node
        self.host = host
        self.logger = logger
        self.clock = clock
        self.start = start
    }

    /// Reports that the instance is ready, so that it counts as ready and can be discovered.
    ///
    /// This method returns immediately. The change takes effect when the management group has committed it. Calling the
    /// method again replaces the address.
    /// - Parameter address: the address at which the instance is reachable, such as "10.0.0.5:8080". Nil if it serves
    ///   no requests.
    public func ready(at address: String? = nil) async { start.becomeReady(at: address) }

    /// Returns the endpoints of a service's ready instances. This node's view can be stale.
    public func endpoints(of service: String) -> [ServiceEndpoint] { start.endpoints(service) }

    /// Reports the success or failure of one request. Rollouts check the resulting error rate.
    public func report(succeeded: Bool) { start.outcomes.add(succeeded: succeeded) }

    /// Reports the instance's load, from 0 to 1.
    ///
    /// If the blueprint specifies a range of instances, such as "2...5", the fleet autoscales based on the latest load
    /// of all instances.
    public func report(load: Double) { start.outcomes.set(load: load) }
}

/// The address of a service instance.
public struct ServiceEndpoint: Hashable, Codable, Sendable {
    /// The instance's number.
    public var instance: UInt64
    /// The ID of the instance's node.
    public var node: UInt64
    /// The address that the instance reported.
    public var address: String

    /// Creates an endpoint.
    public init(instance: UInt64, node: UInt64, address: String) {
        self.instance = instance
        self.node = node
        self.address = address
    }
}

/// What instances have done for others. Any thread.
package final class ServiceOutcomes: Sendable {
    package struct Value: Sendable {
        package var succeeded: UInt64 = 0
        package var failed: UInt64 = 0
        /// How busy it is, from 0 to 1.
        package var load: Double?
    }

    private let state = Lock(Value())

    package init() {}

    func add(succeeded: Bool) {
        state.withLock { value in
            if succeeded { value.succeeded += 1 } else { value.failed += 1 }
        }
    }

    func set(load: Double) { state.withLock { $0.load = load.isFinite ? min(max(load, 0), 1) : nil } }

    package var value: Value { state.withLock { $0 } }
}

/// One start of a body, as its node sees it.
package final class ServiceStart: Sendable {
    let endpoints: @Sendable (String) -> [ServiceEndpoint]
    let outcomes: ServiceOutcomes
    let lease: ProgramLease?
    private let didBecomeReady: @Sendable (_ address: String?) -> Void
    /// Reports a failure before the body has ended.
    let didFail: @Sendable (_ reason: String) -> Void
    private let grace: Lock<(wanted: Duration, limit: Duration?)>

    /// - Parameters:
    ///   - grace: how long the body may go on after its cancellation.
    ///   - lease: that of a singleton.
    ///   - outcomes: of all starts of the instance.
    package init(
        grace: Duration, lease: ProgramLease? = nil, outcomes: ServiceOutcomes,
        endpoints: @escaping @Sendable (String) -> [ServiceEndpoint],
        didBecomeReady: @escaping @Sendable (_ address: String?) -> Void,
        didFail: @escaping @Sendable (_ reason: String) -> Void
    ) {
        self.grace = Lock((grace, nil))
        self.lease = lease
        self.outcomes = outcomes
        self.endpoints = endpoints
        self.didBecomeReady = didBecomeReady
        self.didFail = didFail
    }

    func becomeReady(at address: String?) { didBecomeReady(address) }

    /// Counts for a cancellation that comes later.
    package func limitGrace(to limit: Duration) { grace.withLock { $0.limit = min($0.limit ?? limit, limit) } }

    /// Takes over a changed stop timeout.
    func setGrace(_ wanted: Duration) { grace.withLock { $0.wanted = wanted } }

    var graceNow: Duration { grace.withLock { min($0.wanted, $0.limit ?? $0.wanted) } }
}
