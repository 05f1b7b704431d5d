package import FlotillaActors
public import FlotillaIO
import FlotillaWorkflows

/// A node's external dependencies: event loop, clock, network, disk, worker threads and randomness.
///
/// A simulation replaces them with simulated ones.
public struct NodeEnvironment: Sendable {
    /// The event loop that executes the node's actors, and provides the clock and timers.
    public var loop: any Loop
    /// Connects to peers and listens for them.
    public var network: any Network
    /// The file system that holds the log and the snapshots.
    public var fileSystem: any FileSystem
    /// Runs the log's writes, and nothing else.
    public var logWorker: any Worker
    /// In bytes; a segment of the log is left once it has grown by so much.
    package var logSegmentSizeLimit = DiskLogStore.defaultSegmentSizeLimit
    /// Runs snapshots and other blocking work.
    public var bulkWorker: any Worker
    /// Reads stored runs; nil leaves that to `bulkWorker`.
    package var rowWorker: (any Worker)?
    /// Set by simulations, where it is a failure if the loop reads a stored run itself.
    package var onBlockingRead: (@Sendable () -> Void)?
    /// The seed of the node's random number generators.
    public var seed: UInt64
    /// Returns random numbers for IDs and workflows. It can be called from any thread.
    public var random: @Sendable () -> UInt64
    /// Returns the machine's load, from 0 to 1. It is called periodically, from any thread.
    public var load: @Sendable () -> Double = { 0 }
    /// Returns the process's memory use, in bytes. It is called frequently, from any thread.
    public var memory: @Sendable () -> Int = { 0 }
    /// What this machine has for services: thousandths of a processor, and bytes; zero where that is not known.
    package var capacity: (processors: Int, memory: UInt64) = (0, 0)
    /// Sends the requests of jobs; nil for a process that sends none.
    package var sender: (any HTTPSender)?
    /// Sends spans to a collector, which may be anywhere; nil for a process that has none.
    package var spanSender: (any HTTPSender)?
    /// Takes the node's spans; set when it starts.
    var spans: (any SpanSink)?
    /// Renews the table of work; the former one says what the last process did when it ended without a word.
    package var renewWorkTable: @Sendable (_ path: String) -> (former: [[UInt8]], table: WorkTable?) = { _ in ([], nil)
    }
    /// Stops the event loop and the workers. It is the last call of a shutdown.
    public var shutdown: @Sendable () async -> Void
    /// Set by simulations, where a killed process still has to unwind. Its steps get no grace period.
    package var isKilled: @Sendable () -> Bool = { false }
    /// Set by simulations, to compare replicas.
    package var observer: (any GroupObserver)?

    /// Creates an environment that reports no load. To report load, set `load` afterwards.
    public init(
        loop: any Loop, network: any Network, fileSystem: any FileSystem, logWorker: any Worker,
        bulkWorker: any Worker, seed: UInt64,
        random: @escaping @Sendable () -> UInt64, shutdown: @escaping @Sendable () async -> Void
    ) {
        self.loop = loop
        self.network = network
        self.fileSystem = fileSystem
        self.logWorker = logWorker
        self.bulkWorker = bulkWorker
        self.seed = seed
        self.random = random
        self.shutdown = shutdown
    }

    /// Returns the machine's real environment: a libuv loop on its own thread, TCP, the file system and three worker
    /// threads.
    /// - Throws: `LoopError` if a thread or a file descriptor cannot be created.
    public static func system() throws -> NodeEnvironment { try system(network: TCPNetwork()) }

    /// - Parameters:
    ///   - route: where jobs may go, and how.
    ///   - sendsSpans: whether there is a collector.
    static func system(
        network: TCPNetwork, jobsBy route: OutgoingRoute = OutgoingRoute(), sendsSpans: Bool = false
    ) throws -> NodeEnvironment {
        let loop = EventLoop(name: "flotilla")
        try loop.start()
        let logWorker = try ThreadWorker(name: "flotilla-log")
        let bulkWorker = try ThreadWorker(name: "flotilla-bulk")
        let rowWorker = try ThreadWorker(name: "flotilla-rows")
        let sender = try CurlSender.start(route)
        let spanSender = sendsSpans ? try CurlSender.start(to: .all) : nil
        var environment = NodeEnvironment(
            loop: loop, network: network, fileSystem: PosixFileSystem(), logWorker: logWorker,
            bulkWorker: bulkWorker, seed: .random(in: .min ... .max),
            random: { .random(in: .min ... .max) },
            shutdown: {
                await sender.shutdown()
                await spanSender?.shutdown()
                await logWorker.shutdown()
                await bulkWorker.shutdown()
                await rowWorker.shutdown()
                await loop.shutdown()
            })
        environment.rowWorker = rowWorker
        environment.sender = sender
        environment.spanSender = spanSender
        environment.load = { MachineLoad.share() }
        environment.memory = { MachineMemory.used() }
        environment.capacity = (MachineProcessors.available(), UInt64(MachineMemory.available() ?? 0))
        environment.renewWorkTable = { WorkTable.renew($0) }
        return environment
    }
}
