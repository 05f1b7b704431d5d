import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaIO
import FlotillaJobs
public import FlotillaRaft
public import FlotillaServices
import FlotillaValues
public import FlotillaWorkflows

/// A member of a fleet. It hosts replicas of Raft groups, executes workflows, and serves requests for any run.
///
/// `run()` owns everything that the node starts, and returns after all of it has stopped, so it fits any service
/// lifecycle. `withNode` wraps it in a scope. While the node runs, you can call all other methods from any task.
///
/// The methods that start, inspect and control workflows are those of ``WorkflowClient``.
public final class Node: Sendable {
    /// The configuration that the node was created with.
    public let configuration: NodeConfiguration
    private let givenEnvironment: NodeEnvironment?
    let workflows: [any RegisterableWorkflow]
    let access: NodeAccess
    let logger: FlotillaLogger
    private let phase = Lock(Phase.new)
    /// Set while the node runs; tasks that come early wait for it.
    private let started = Waitable<NodeServices>()
    private let security = Lock<NodeSecurity?>(nil)

    private enum Phase {
        /// Can transition to: running.
        case new
        /// Can transition to: ended.
        case running
        case ended
    }

    /// Creates a node. Call `run()` to start it.
    /// - Parameters:
    ///   - workflows: the workflows that this node can run.
    ///   - environment: the clock, network and disk to use. Nil uses those of the machine.
    public convenience init(
        _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow],
        environment: NodeEnvironment? = nil
    ) {
        self.init(configuration, workflows: workflows, services: [], environment: environment)
    }

    /// Creates a node that can also run services. Call `run()` to start it.
    /// - Parameters:
    ///   - workflows: the workflows that this node can run.
    ///   - services: the services that this node can run if a blueprint names them. See `FleetService`.
    ///   - environment: the clock, network and disk to use. Nil uses those of the machine.
    public init(
        _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow], services: [FleetService],
        environment: NodeEnvironment? = nil
    ) {
        var configuration = configuration
        configuration.features[ServiceSettings.self].registered = services
        self.configuration = configuration
        self.workflows = workflows
        givenEnvironment = environment
        access = NodeAccess(configuration)
        logger = configuration.logger
    }

    /// The node's ID, from its configuration.
    public var id: NodeID { configuration.id }

    /// Runs the node until the task is cancelled, and then shuts it down gracefully.
    ///
    /// Running steps get `WorkflowLimits.stepGracePeriod` to finish. The node then hands leadership and workflows to
    /// other nodes, within `NodeConfiguration.handoverTimeLimit`. When this method returns, the node has no threads,
    /// file descriptors or tasks left. You can call it only once.
    /// - Throws: `NodeError` if the node cannot start, or cannot leave with `NodeConfiguration.leavesOnStop`.
    public func run() async throws {
        let isFirst = phase.withLock { phase in
            guard case .new = phase else { return false }
            phase = .running
            return true
        }
        guard isFirst else { throw NodeError(.alreadyRunning, "a Node can run only once; create a new one") }
        defer {
            started.fail(NodeError(.stopped, "the node has shut down"))
            phase.withLock { $0 = .ended }
        }
        try configuration.validate()
        if let fault = SwiftRuntime.fault { throw NodeError(.invalidConfiguration, fault) }
        if givenEnvironment == nil, !Embedding.isEmbedded { OpenFiles.raiseLimit() }
        let security = try configuration.certificates.map { files throws(NodeError) in
            try NodeSecurity(files, node: id, logger: configuration.logger)
        }
        self.security.withLock { $0 = security }
        var environment =
            try givenEnvironment
            ?? .system(
                network: TCPNetwork(tls: security?.peers), jobsBy: configuration.jobs.route,
                sendsSpans: configuration.collector != nil)
        if !configuration.listensForPeers { environment.network = ClosedNetwork(base: environment.network) }
        let exporter = SpanExporter(configuration, environment)
        exporter?.start()
        environment.spans = exporter ?? configuration.spans
        let end = { [access, environment] in
            await access.finish()
            await exporter?.finish()
            await environment.shutdown()
        }
        do {
            try await serve(environment, security)
        } catch {
            await end()
            if error is CancellationError { return }
            throw error
        }
        await end()
    }

    private func serve(_ environment: NodeEnvironment, _ security: NodeSecurity?) async throws {
        guard let address = configuration.http else { return try await serve(environment, security, nil) }
        // Before the data is read, which may take long.
        let http = try await HTTPFront.start(
            on: address, loop: environment.loop, tls: security?.http,
            api: HTTPAPI(
                node: self, table: .all, access: access.control, inputBytesMax: configuration.limits.inputBytesMax))
        do {
            try await serve(environment, security, http)
        } catch {
            await http.stop()
            throw error
        }
        await http.stop()
    }

    private func serve(_ environment: NodeEnvironment, _ security: NodeSecurity?, _ http: HTTPFront?) async throws {
        let store = try await NodeStore.open(configuration, environment)
        var start = NodeStart(
            configuration: configuration, environment: environment, store: store, security: security)
        do {
            let services = try await start.run(
                workflows: workflows + Feature.all.flatMap(\.workflows), httpAddress: http?.address, access: access)
            started.succeed(services)
            http?.open()
            do {
                try await withTaskCancellationHandler {
                    try await run(services, http)
                } onCancel: {
                    store.traps.close()
                }
            } catch {
                await services.stop()
                throw error
            }
            await services.stop()
        } catch {
            await start.abandon()
            await store.close(environment)
            throw error
        }
        await store.close(environment)
    }

    /// Until the task is cancelled, and the HTTP requests and the steps that were running by then have finished.
    private func run(_ services: NodeServices, _ http: HTTPFront?) async throws {
        // Not a child of this task: the node has to work on meanwhile.
        let work = Task {
            async let _: Void = {
                // A removed node hears of no further result.
                try await services.removal.value()
                http?.endPolls()
            }()
            try await services.run()
        }
        let leaveFailure = Lock<(any Error)?>(nil)
        try await withTaskCancellationHandler {
            try await work.value
        } onCancel: {
            if services.environment.isKilled() { work.cancel() }
            Task {
                async let announced: Void? = http?.announceStop()
                // Workers report their running steps over HTTP.
                await services.drain()
                await announced
                await http?.leave()
                if configuration.leavesOnStop, !services.environment.isKilled() {
                    do { try await services.leave() } catch { leaveFailure.withLock { $0 = error } }
                }
                work.cancel()
            }
        }
        if let failure = leaveFailure.withLock({ $0 }) { throw failure }
    }

    /// Reloads the certificates and keys immediately.
    ///
    /// The node also reloads them automatically, within seconds of a change. If the new files are invalid, the node
    /// keeps the previous certificates and reports the problem in its status.
    public func renewCertificates() {
        security.withLock { $0 }?.renew(isForced: true, logger: logger)
    }

    /// What the node offers once it has started; waits for that.
    func running() async throws -> NodeServices { try await started.value() }

    /// The same if it is there now.
    var current: NodeServices? { started.current }
}

/// Runs a node for the duration of `body`, and returns the result of `body`.
///
/// The node is ready when `body` starts. The node and everything that it started have stopped when this function
/// returns.
/// - Throws: the error of `body`; `NodeError` if the node cannot start.
public func withNode<Result: Sendable>(
    _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow],
    environment: NodeEnvironment? = nil, _ body: @Sendable (Node) async throws -> Result
) async throws -> Result {
    try await withNode(configuration, workflows: workflows, services: [], environment: environment, body)
}

/// Runs a node that can also run services for the duration of `body`, and returns the result of `body`.
public func withNode<Result: Sendable>(
    _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow], services: [FleetService],
    environment: NodeEnvironment? = nil, _ body: @Sendable (Node) async throws -> Result
) async throws -> Result {
    let node = Node(configuration, workflows: workflows, services: services, environment: environment)
    return try await withThrowingTaskGroup(of: Result?.self) { group in
        group.addTask {
            try await node.run()
            return nil
        }
        // The node ends early only by an error, which the waits in `body` then report as well; this one says why.
        do {
            try await node.untilReady()
            let result = try await body(node)
            group.cancelAll()
            while try await group.next() != nil {}
            return result
        } catch {
            group.cancelAll()
            do { while try await group.next() != nil {} } catch let cause as NodeError { throw cause }
            throw error
        }
    }
}
