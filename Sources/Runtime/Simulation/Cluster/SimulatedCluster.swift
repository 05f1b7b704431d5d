public import Flotilla
package import FlotillaActors
package import FlotillaIO
import FlotillaNode
import FlotillaRaft
import FlotillaWorkflows

/// A fleet of complete nodes in a deterministic simulation. `withSimulation` creates one.
///
/// The node, Raft groups, log and workflow engine are the production code. They run on virtual time, with a simulated
/// network and simulated disks.
///
/// Nodes are numbered from 1, in the order in which they were added. Node 1 bootstraps the fleet, and the others join
/// it.
///
/// Use this object only from tasks of its simulation. An invalid call, such as crashing a node that is down or naming
/// an unknown node, ends the simulation with `SimulationError.Code.misuse` and an explanation. Some methods throw that
/// error instead.
public final class SimulatedCluster: @unchecked Sendable {
    // Unchecked: all state is touched on the simulation's thread only, which the world's entry points check.

    /// The underlying time, randomness, links and disks, for anything that this class's methods do not cover.
    public let world: SimulationWorld
    /// A closure that changes the configuration, such as limits and timeouts, of every node that starts from now on.
    public var configure: (@Sendable (inout NodeConfiguration) -> Void)?
    /// Sees every step of every group of the nodes that start from now on.
    package var observer: (any GroupObserver)?
    /// Replaces the default of nodes and restores.
    package var runCacheBytes: Int?

    /// Sends the requests of jobs, of the nodes that start from now on; nil for nobody.
    package var sender: (any HTTPSender)?
    /// Without workers, as in users' tests, nodes run the code that they would leave to them.
    package var hasWorkers = false

    /// The machine load that each node reports, from 0 to 1.
    public var machineLoad = 0.0 { didSet { sharedLoad.withLock { [machineLoad] in $0 = machineLoad } } }
    private let sharedLoad = Lock(0.0)

    /// What each node runs, at its next start.
    private var workflows: [Int: [any RegisterableWorkflow]] = [:]
    private var services: [Int: [FleetService]] = [:]
    let stepFaults = StepFaults()
    /// How many signals were sent without a sender.
    var unnamedSignalCount = 0
    private var lives: [Int: Life] = [:]
    /// What each node's process says that it is at work on, and what the one before it said when it was killed.
    private let workTables = Lock<[Int: (table: WorkTable?, former: [[UInt8]])]>([:])
    /// Why nodes are down that have ended by themselves.
    private var failures: [Int: any Error] = [:]
    private var log = EventLog()
    /// Runs a node in the scope of `withSimulation`.
    private let launch: (@escaping @Sendable () async -> Void) -> Void

    /// One start of a node, until its process has ended.
    private final class Life: @unchecked Sendable {
        // Unchecked: as the cluster.
        let node: Node
        let process: SimulatedProcess
        let stop = Promise<Void>()
        let ended = Promise<Void>()
        var isStopping = false
        init(node: Node, process: SimulatedProcess) {
            self.node = node
            self.process = process
        }
    }

    init(_ world: SimulationWorld, launch: @escaping (@escaping @Sendable () async -> Void) -> Void) {
        self.world = world
        self.launch = launch
    }

    // MARK: Nodes

    /// The numbers of all nodes, running or not.
    public var nodes: [Int] { workflows.keys.sorted() }

    /// The numbers of the running nodes.
    public var runningNodes: [Int] { lives.keys.sorted() }

    /// The wall clock of the first running node.
    package var wallNow: WallTime? { runningNodes.first.flatMap { lives[$0] }?.process.loop.wallNow }

    /// Returns a running node, which you can use like a real one to start workflows, await results and read its status.
    ///
    /// The node belongs to one process. After a crash, its calls throw, and `restart` creates a new node.
    /// - Throws: `SimulationError` (`misuse`) if no node has that number, or if the node is down.
    public func node(_ number: Int) throws -> Node {
        guard let life = lives[number] else { throw misuse(whyDown(number)) }
        return life.node
    }

    /// Adds a machine with an empty disk, and starts its node. Call `untilFormed` to wait until the node has joined.
    /// - Parameter workflows: the workflows that the node can run. With none, the node votes but runs no workflows.
    /// - Returns: the node's number.
    @discardableResult
    public func addNode(workflows: [any RegisterableWorkflow]) -> Int { addNode(workflows: workflows, services: []) }

    /// Adds a machine whose node can also run services, and returns the node's number.
    @discardableResult
    public func addNode(workflows: [any RegisterableWorkflow], services: [FleetService]) -> Int {
        let number = (nodes.last ?? 0) + 1
        (self.workflows[number], self.services[number]) = (workflows, services)
        note("added", node: number)
        if world.skipped != .zero { jumpWallClock(of: number, by: world.skipped) }
        start(number)
        return number
    }

    // MARK: Ends and starts

    /// Crashes a node's process.
    /// - Parameter dropUnsynced: true simulates a power failure, after which the disk holds only fsynced data. False
    ///   simulates `kill -9`, after which the disk holds everything that was written.
    public func crash(_ number: Int, dropUnsynced: Bool = false) {
        end(number, dropUnsynced ? .powerLost(.dropped) : .killed)
    }

    /// Simulates a power failure of a node. `unsynced` determines what happens to writes that were not fsynced.
    public func crash(_ number: Int, unsynced: UnsyncedFate) {
        end(number, .powerLost(unsynced))
    }

    /// Ends a node's process as a trap in the calling task does, which runs a workflow's code on it: the node finds a note
    /// of the run at its next start. The caller has to go on to something that hears of its cancellation.
    package func trap(_ number: Int) {
        if let life = lives[number], let record = TrapMark.record {
            do {
                let file = try life.process.fileSystem.open("/data/\(TrapNotes.fileName)", create: true)
                try file.write(record, at: try file.size)
            } catch {
                fail("the trap of node \(number) cannot be noted: \(error)")
            }
        }
        end(number, .killed)
    }

    /// Restarts a node that is down, on its existing disk.
    /// - Parameter workflows: the workflows that the node runs from now on. Nil keeps the previous ones. To simulate a
    ///   rolling upgrade, restart one node after another with new workflows.
    public func restart(_ number: Int, workflows: [any RegisterableWorkflow]? = nil) {
        restart(number, workflows: workflows, services: nil)
    }

    /// Restarts a node with different services. Nil keeps the previous services.
    public func restart(_ number: Int, workflows: [any RegisterableWorkflow]? = nil, services: [FleetService]?) {
        guard self.workflows[number] != nil else { return fail(unknown(number)) }
        guard lives[number] == nil else { return fail("node \(number) runs; crash or stop it before its restart") }
        if let workflows { self.workflows[number] = workflows }
        if let services { self.services[number] = services }
        failures[number] = nil
        start(number)
    }

    /// Stops a node as SIGTERM does: running steps get their grace period, and leadership and runs are handed over.
    /// Returns when its process has ended.
    public func stop(_ number: Int) async {
        guard let life = lives[number] else { return fail(whyDown(number)) }
        guard !life.isStopping else { return fail("node \(number) is being stopped already") }
        note("stops", node: number)
        life.isStopping = true
        life.stop.fulfill(())
        // Cancelled only when the simulation itself ends.
        try? await life.ended.wait()
    }

    /// Returns and clears the error with which a node exited by itself, or returns nil if it has not.
    ///
    /// If you neither take the error nor restart the node, the simulation fails at its end.
    public func takeFailure(of number: Int) -> (any Error)? { failures.removeValue(forKey: number) }

    private func end(_ number: Int, _ end: SimulatedProcess.End) {
        guard let life = lives[number] else { return fail(whyDown(number)) }
        switch end {
        case .killed:
            note("killed", node: number)
            workTables.withLock { tables in
                guard let table = tables[number]?.table else { return }
                tables[number]?.former = table.names
            }
        case .powerLost(let fate):
            note("power lost, unsynced bytes \(fate)", node: number)
            workTables.withLock { $0[number] = nil }
        }
        finish(number, life, end)
    }

    private func finish(_ number: Int, _ life: Life, _ end: SimulatedProcess.End) {
        if lives[number] === life { lives[number] = nil }
        life.process.end(end)
        life.stop.fulfill(())
        life.ended.fulfill(())
    }

    private func start(_ number: Int) {
        let process = world.start(NodeID(UInt64(number)))
        let definitions = (workflows[number] ?? []).map { [stepFaults, hasWorkers] in
            hasWorkers ? $0.definition : $0.definition.intercepted(by: stepFaults.meet)
        }
        let node = Node(
            configuration(number, process), workflows: definitions, services: services[number] ?? [],
            environment: environment(of: process))
        let life = Life(node: node, process: process)
        lives[number] = life
        note("starts, life \(process.incarnation)", node: number)
        // The disk may cut the power in the middle of one of its own calls.
        process.didEnd = { [weak self] in
            life.stop.fulfill(())
            guard let self, lives[number] === life else { return }
            note("power lost in a call on its disk", node: number)
            finish(number, life, .killed)
        }
        launch { [self] in
            await withDiscardingTaskGroup { group in
                group.addTask { [self] in await run(number, life) }
                // Cancelled only with the simulation, and then the group is as well.
                try? await life.stop.wait()
                group.cancelAll()
            }
        }
    }

    private func run(_ number: Int, _ life: Life) async {
        do {
            try await life.node.run()
        } catch {
            if life.process.isAlive {
                note("ended by itself: \(error)", node: number)
                failures[number] = error
            }
        }
        finish(number, life, .killed)
    }

    private func configuration(_ number: Int, _ process: SimulatedProcess) -> NodeConfiguration {
        var configuration = NodeConfiguration(
            id: UInt64(number), listen: "sim-\(number):7000", data: .directory("/data"),
            join: number == 1 ? [] : ["sim-1:7000"])
        configuration.logger = logger(number, process)
        configuration.limits.wallClockCheckInterval = Self.wallClockCheckInterval
        configuration.bootstrapDelay = .zero
        if let runCacheBytes { configuration.limits.runCacheBytes = runCacheBytes }
        configure?(&configuration)
        return configuration
    }

    /// Short, so that nobody waits long after `skip`.
    static let wallClockCheckInterval: Duration = .seconds(5)
    /// Small, so that scenarios see segments change and come into use again.
    private static let logSegmentSizeLimit: UInt64 = 256 << 10

    func environment(of process: SimulatedProcess) -> NodeEnvironment {
        let random = Lock(SeededGenerator(seed: world.nextSeed()))
        var environment = NodeEnvironment(
            loop: process.loop, network: process.network, fileSystem: process.fileSystem,
            logWorker: process.makeWorker(), bulkWorker: process.makeWorker(), seed: world.nextSeed(),
            random: { random.withLock { $0.next() } }, shutdown: {})
        environment.observer = observer
        environment.sender = sender
        environment.rowWorker = process.makeWorker()
        environment.onBlockingRead = { [world] in
            world.fail(world.error(.conditionNotMet, "a loop has read a stored run that was not prefetched"))
        }
        environment.isKilled = { [weak process] in process?.isAlive != true }
        environment.load = { [sharedLoad] in sharedLoad.withLock { $0 } }
        environment.logSegmentSizeLimit = Self.logSegmentSizeLimit
        let number = Int(process.node.rawValue)
        environment.renewWorkTable = { [workTables] _ in
            let table = WorkTable()
            return workTables.withLock { tables in
                defer { tables[number] = (table, []) }
                return (tables[number]?.former ?? [], table)
            }
        }
        return environment
    }

    func endAll() {
        for (number, life) in lives.sorted(by: { $0.key < $1.key }) { finish(number, life, .killed) }
    }

    /// What keeps a scenario that came to its end from having passed.
    func failure() -> SimulationError? {
        guard let (number, error) = failures.min(by: { $0.key < $1.key }) else { return nil }
        return world.error(.nodeFailed, "node \(number) ended by itself: \(error)", cause: error)
    }

    // MARK: The event log

    /// The event log so far, with one line per event. The same seed produces a byte-identical log.
    ///
    /// It contains the nodes' log lines at level `info` and above, the injected faults and other actions, and the
    /// scenario's notes.
    public var eventLog: String { log.text }

    /// Writes a line to the event log, and includes it in the trace hash.
    public func note(_ text: String) { note(text, node: nil) }

    func note(_ text: String, node: Int?) {
        let line = log.add(text, at: world.now, node: node)
        world.note(text: line)
        if Self.printedLevel != nil { print(line) }
    }

    /// FLOTILLA_LOG=debug prints the event log as it comes, and the nodes' lines below `info` too.
    private static let printedLevel: FlotillaLogger.Level? = Terminal.environment("FLOTILLA_LOG").flatMap { name in
        FlotillaLogger.Level.allCases.first { "\($0)" == name }
    }

    private func logger(_ number: Int, _ process: SimulatedProcess) -> FlotillaLogger {
        FlotillaLogger(level: min(.info, Self.printedLevel ?? .info)) {
            [weak self, weak process] level, message, metadata in
            // A process that was killed unwinds, and what it says of that nobody hears.
            guard let self, let process, process.isAlive else { return }
            let text = message + metadata.map { " \($0)=\($1)" }.joined()
            // What is only printed must not change the history.
            if level >= .info { note(text, node: number) } else { print("node \(number), \(level): \(text)") }
        }
    }

    // MARK: Misuse

    /// Checks the numbers that a fault is about.
    func areNodes(_ numbers: [Int]) -> Bool {
        guard let stranger = numbers.first(where: { workflows[$0] == nil }) else { return true }
        fail(unknown(stranger))
        return false
    }

    func fail(_ message: String) { world.fail(misuse(message)) }

    func misuse(_ message: String) -> SimulationError { world.error(.misuse, message) }

    /// The process of a running node; without one the simulation fails.
    func process(_ number: Int) -> SimulatedProcess? {
        if let life = lives[number] { return life.process }
        fail(whyDown(number))
        return nil
    }

    func unknown(_ number: Int) -> String {
        guard let last = nodes.last else { return "there is no node \(number); there are none yet" }
        return "there is no node \(number); the nodes are 1 to \(last)"
    }

    private func whyDown(_ number: Int) -> String {
        guard workflows[number] != nil else { return unknown(number) }
        guard let failure = failures[number] else { return "node \(number) is down; restart it first" }
        return "node \(number) is down, it ended by itself: \(failure)"
    }
}
