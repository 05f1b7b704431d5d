import FlotillaIO
public import FlotillaRaft

/// A node's simulated process, from one start to its crash or stop. `SimulationWorld.start` creates one.
///
/// **After it ends**, by a crash or a clean stop, a process is isolated, not frozen. Its jobs and timers keep running,
/// so that its tasks can be cancelled and unwind, but they have no visible effect. Its connections close with
/// `connectionLost`, and new connections fail. Every file operation throws EIO, even while a new process of the same
/// node runs on the same disk. Freezing the jobs would leave their tasks, and all tasks that await them, suspended
/// forever. If you end a process, cancel the tasks that ran in it and await them.
public final class SimulatedProcess: @unchecked Sendable {
    // Unchecked: touched on the simulation's thread only, which the world's entry points check.
    /// The node that the process belongs to.
    public let node: NodeID
    /// The number of this start of the node, counted from 1.
    public let incarnation: UInt64
    let world: SimulationWorld
    /// Whether the process has neither crashed nor stopped.
    public private(set) var isAlive = true
    /// Called once, synchronously, when the process ends. The closure should only cancel tasks and record state.
    public var didEnd: (@Sendable () -> Void)?

    /// The process's first event loop.
    public private(set) lazy var loop = makeLoop()
    /// The process's access to the network.
    public private(set) lazy var network = SimulatedNetwork(process: self)
    /// The process's access to the node's disk.
    public private(set) lazy var fileSystem = SimulatedFileSystem(process: self)
    private(set) var loops: [SimulatedLoop] = []

    /// By the order of their making, which is the order in which a crash closes them.
    var connections: [UInt64: SimulatedConnection] = [:]
    /// Calls that workers have not completed.
    var pendingWork = 0

    init(node: NodeID, incarnation: UInt64, world: SimulationWorld) {
        self.node = node
        self.incarnation = incarnation
        self.world = world
        // Made now, so that it can be paused before anybody asks for it.
        _ = loop
    }

    /// How a process ends.
    public enum End: Sendable {
        /// The process is killed or exits. Its writes survive in the page cache, and its connections are reset
        /// immediately.
        case killed
        /// The machine loses power. The `UnsyncedFate` determines which unsynced writes survive. Peers notice nothing
        /// until they send to a restarted process on that machine.
        case powerLost(UnsyncedFate)
    }

    /// Creates an additional event loop for this process. `loop` is the first.
    public func makeLoop() -> SimulatedLoop {
        world.preconditionOnThread()
        let loop = SimulatedLoop(process: self)
        loops.append(loop)
        return loop
    }

    /// Creates a simulated thread for blocking calls.
    public func makeWorker() -> SimulatedWorker {
        world.preconditionOnThread()
        return SimulatedWorker(process: self)
    }

    /// Freezes all event loops of the process, as memory pressure can on a real machine.
    ///
    /// The rest of the simulation continues, including tasks that run on no loop (user code).
    public func pause() {
        for loop in loops { world.setPaused(true, loop) }
    }

    /// Resumes the event loops that `pause` froze.
    public func resume() {
        for loop in loops { world.setPaused(false, loop) }
    }

    /// Ends the process. Idempotent.
    public func end(_ end: End) {
        world.preconditionOnThread()
        guard isAlive else { return }
        isAlive = false
        world.note(.processEnded, node)
        world.processes[node] = nil
        resume()
        let resetsPeers: Bool
        switch end {
        case .killed:
            resetsPeers = true
            world.disk(of: node).processEnded()
        case .powerLost(let fate):
            resetsPeers = false
            world.disk(of: node).powerLost(fate)
        }
        world.links.processEnded(self, resetsPeers: resetsPeers)
        didEnd?()
        didEnd = nil
    }

    func forget() {
        didEnd = nil
        for connection in connections.values { connection.forget() }
        connections = [:]
        for loop in loops { loop.forgetItems() }
    }
}

extension SimulationWorld {
    /// Starts a process for a node, on the node's existing disk.
    public func start(_ node: NodeID) -> SimulatedProcess {
        preconditionOnThread()
        precondition(processes[node] == nil, "\(node) runs already; end its process first")
        note(.processStarted, node)
        let earlier = processHistory.count { $0.node == node }
        let process = SimulatedProcess(node: node, incarnation: UInt64(earlier) + 1, world: self)
        processes[node] = process
        processHistory.append(process)
        return process
    }

    /// Returns the node's running process, or nil if the node is down.
    public func process(of node: NodeID) -> SimulatedProcess? { processes[node] }

    /// Returns a node's disk, which persists across its processes.
    public func disk(of node: NodeID) -> SimulatedDisk {
        preconditionOnThread()
        if let disk = disks[node] { return disk }
        let disk = SimulatedDisk(node: node, world: self)
        disks[node] = disk
        return disk
    }
}
