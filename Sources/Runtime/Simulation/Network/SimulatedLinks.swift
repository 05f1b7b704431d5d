import FlotillaIO
public import FlotillaRaft

/// The network conditions of one direction of a link.
public struct LinkConditions: Sendable {
    /// The range from which each frame's delay is drawn.
    public var delay: ClosedRange<Duration>
    /// The probability that a frame is silently dropped.
    public var loss: Double
    /// The probability that a frame arrives twice.
    public var duplication: Double
    /// Whether frames can be reordered. If false, each connection preserves order, as TCP does.
    public var reorders: Bool
    /// The rate at which a write queue drains, in bytes per second.
    public var bandwidth: UInt64
    /// Creates link conditions. The defaults describe a fast network without faults.
    public init(
        delay: ClosedRange<Duration> = .microseconds(100)...(.milliseconds(2)), loss: Double = 0,
        duplication: Double = 0, reorders: Bool = false, bandwidth: UInt64 = 1_000_000_000
    ) {
        precondition(bandwidth > 0, "a link that carries nothing is a cut one")
        self.delay = delay
        self.loss = loss
        self.duplication = duplication
        self.reorders = reorders
        self.bandwidth = bandwidth
    }
}

/// The simulated network between nodes: the conditions and cuts of each direction, and the listening addresses.
public final class SimulatedLinks {
    /// Counters of frames across the whole simulation.
    public struct Counts: Sendable, Hashable {
        /// The number of frames that nodes sent, not counting duplicates.
        public var sent: UInt64 = 0
        /// The number of frames that were delivered. A duplicated frame counts twice.
        public var delivered: UInt64 = 0
        /// The number of frames that were dropped by the loss rate or by a cut.
        public var lost: UInt64 = 0
        /// The number of frames that the network duplicated.
        public var duplicated: UInt64 = 0
    }

    struct Direction: Hashable {
        var from: NodeID
        var to: NodeID
    }
    struct Endpoint: Hashable {
        var node: NodeID
        var port: UInt16
    }

    /// The number of queued bytes above which a connection's `send` rejects frames. The connection reports when the
    /// queue has drained to half of this limit.
    public var writeQueueLimit = 4 << 20
    /// The timeout of a connection attempt that gets no answer.
    public var connectTimeout: Duration = .seconds(1)
    /// The default conditions, for every direction that has no override.
    public var conditions = LinkConditions()
    /// The frame counters so far.
    public internal(set) var counts = Counts()

    /// Its world, which owns it.
    unowned let world: SimulationWorld
    private var specialConditions: [Direction: LinkConditions] = [:]
    private var cuts: Set<Direction> = []
    var listeners: [Endpoint: SimulatedListener] = [:]
    private var lastConnection: UInt64 = 0
    private var lastPort: UInt16 = 49_151

    init(world: SimulationWorld) { self.world = world }

    // MARK: Faults

    /// Overrides the conditions of one direction. Nil removes the override.
    public func setConditions(_ conditions: LinkConditions?, from: NodeID, to: NodeID) {
        specialConditions[Direction(from: from, to: to)] = conditions
    }

    /// Drops all frames from one node to another, including those in flight. The opposite direction still works.
    ///
    /// Connections stay open. Dropped frames are not retransmitted, and neither side is notified.
    public func cut(from: NodeID, to: NodeID) {
        cuts.insert(Direction(from: from, to: to))
    }

    /// Removes the `cut` of one direction.
    public func heal(from: NodeID, to: NodeID) {
        cuts.remove(Direction(from: from, to: to))
    }

    /// Cuts both directions between nodes of different groups, and heals those within a group.
    public func partition(_ groups: [[NodeID]]) {
        for (number, group) in groups.enumerated() {
            for (otherNumber, otherGroup) in groups.enumerated() {
                for from in group {
                    for to in otherGroup where number == otherNumber { heal(from: from, to: to) }
                    for to in otherGroup where number != otherNumber { cut(from: from, to: to) }
                }
            }
        }
    }

    /// Removes all cuts. Link conditions are unchanged.
    public func healAll() { cuts = [] }

    /// Closes the connections between two nodes. Both sides get `connectionLost`.
    public func reset(_ a: NodeID, _ b: NodeID) {
        world.preconditionOnThread()
        guard let process = world.processes[a] else { return }
        for connection in Self.inOrder(process.connections) where connection.remoteNode == b {
            connection.peer?.lose("reset by the link")
            connection.lose("reset by the link")
        }
    }

    // MARK: For connections

    func isCut(from: NodeID, to: NodeID) -> Bool {
        cuts.contains(Direction(from: from, to: to))
    }

    func conditions(from: NodeID, to: NodeID) -> LinkConditions {
        specialConditions[Direction(from: from, to: to)] ?? conditions
    }

    func delay(from: NodeID, to: NodeID) -> Duration {
        world.random(in: conditions(from: from, to: to).delay)
    }

    func nextConnectionNumber() -> UInt64 {
        lastConnection += 1
        return lastConnection
    }

    /// A port nobody listens on.
    func freePort(on node: NodeID) -> UInt16? {
        for _ in 0..<16_384 {
            lastPort = lastPort == .max ? 49_152 : lastPort + 1
            if listeners[Endpoint(node: node, port: lastPort)] == nil { return lastPort }
        }
        return nil
    }

    func processEnded(_ process: SimulatedProcess, resetsPeers: Bool) {
        let ended = listeners.filter { $0.value.process === process }
        for endpoint in ended.keys { listeners[endpoint] = nil }
        for connection in Self.inOrder(process.connections) {
            connection.processEnded(resetsPeer: resetsPeers)
        }
    }

    func forget() { listeners = [:] }

    private static func inOrder(_ connections: [UInt64: SimulatedConnection])
        -> [SimulatedConnection]
    {
        connections.sorted { $0.key < $1.key }.map(\.value)
    }

    /// Reads "sim-3:7000".
    static func parse(_ address: String) throws(NetworkError) -> Endpoint {
        let parts = address.split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[0].hasPrefix("sim-"),
            let node = UInt64(parts[0].dropFirst(4)),
            let port = UInt16(parts[1])
        else {
            throw NetworkError(
                .invalidAddress, "\(address) is no simulated address, such as sim-1:7000")
        }
        return Endpoint(node: NodeID(node), port: port)
    }
}
