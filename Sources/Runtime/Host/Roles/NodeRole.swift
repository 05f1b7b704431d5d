import FlotillaAPI
import FlotillaCommands
import FlotillaFeatures
import FlotillaIO
import FlotillaNode
import FlotillaRaft
import FlotillaServices
import FlotillaValues
import FlotillaWorkflows

/// The host is a node of a fleet.
final class NodeRole: HostRole, RequestTarget {
    /// How long opening may take before the log says what it waits for.
    private static let (silence, warningInterval) = (Duration.seconds(5), Duration.seconds(30))

    private let configuration: NodeConfiguration
    private let workflows: [WorkflowDefinition]
    private let services: [FleetService]
    private let shared: SharedDirectory?
    private let stallTimeout: Duration
    /// The node, or the way to the process that runs it.
    private let current = Lock<(any RequestTarget)?>(nil)

    var target: any RequestTarget { self }

    init(_ hello: Hello) throws {
        var (configuration, queue) = try EmbeddedCommands.node(hello.words)
        configuration.logger = hello.logger
        if let pause = try hello.options.duration("evictAfter") { configuration.limits.restsAfter = pause }
        self.configuration = configuration
        workflows = queue.map { queue in hello.workflows.map { $0.onWorkers(queue: queue) } } ?? hello.workflows
        services = hello.services
        let isExclusive = try hello.options.flag("exclusive") ?? false
        shared = isExclusive ? nil : configuration.dataDirectory.map(SharedDirectory.init)
        stallTimeout = try hello.stallTimeout
    }

    func respond(to request: HostRequest) async throws -> HTTPResponse {
        guard let target = current.withLock({ $0 }) else { throw NotSent(reason: "the node is not ready") }
        if request.method == "POST", request.target == "/host/leave" {
            guard let node = target as? Node else {
                throw NodeError(.refused, "another process runs the node, and only that process can leave the fleet")
            }
            try await node.leave()
            return .json(Array("{}".utf8))
        }
        let response = try await target.respond(to: request)
        guard target is Forwarder, response.status >= 400, lacksOwnCode(request, response) else { return response }
        throw NotSent(
            reason: "another process runs the node, and its code lacks this workflow or version; stop that process")
    }

    /// During a rolling restart, the node may be an old process. The start succeeds once a new one has taken over.
    private func lacksOwnCode(_ request: HostRequest, _ response: HTTPResponse) -> Bool {
        guard ErrorJSON.code(of: response) == WorkflowError.Code.unknownWorkflow.rawValue,
            let route = request.route, let segments = try? request.http.segments
        else { return false }
        let body = try? request.http.object(nil)
        let object = route.shard == .object ? route.arguments(in: segments).first.map(ObjectID.type) : nil
        let name = object ?? (body?["type"] ?? body?["workflow"])?.text
        return workflows.contains {
            $0.type.name == name && [nil, .null, .integer(Int64($0.type.version))].contains(body?["version"])
        }
    }

    func run(_ session: HostSession) async throws {
        defer { current.withLock { $0 = nil } }
        guard let shared else { return try await runNode(session) }
        var warnAt = ContinuousClock.now + Self.silence
        while true {
            try Task.checkCancellation()
            if let lock = try shared.lock() {
                defer { lock.unlock() }
                return try await runNode(session)
            }
            do {
                let forwarder = try shared.connect()
                await forwarder.run { [self] ready in
                    current.withLock { $0 = forwarder }
                    configuration.logger.info("another process runs the node of \(shared.path); requests go to it")
                    session.pipe.send(ready)
                }
                warnAt = .now + Self.silence
            } catch {
                if warnAt <= .now {
                    configuration.logger.warning(
                        "waiting for the process that has locked \(shared.path): it is still starting, or its socket is not accessible",
                        ["error": "\(error)"])
                    warnAt = .now + Self.warningInterval
                }
            }
            try await Task.sleep(for: .milliseconds(20))
        }
    }

    private func runNode(_ session: HostSession) async throws {
        while true {
            let node = Node(configuration, workflows: workflows, services: services)
            do {
                return try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { await self.serve(node, session) }
                    group.addTask { try? await self.explainWait(for: node) }
                    group.addTask { [self] in
                        await session.pipe.watchForStalls(
                            of: "node", after: stallTimeout, configuration.logger, report: node.setStalled)
                    }
                    defer { group.cancelAll() }
                    try await node.run()
                }
            } catch let error as NodeError where error.needsRestart {}
        }
    }

    private func serve(_ node: Node, _ session: HostSession) async {
        // What keeps the node from starting is thrown by its own task.
        guard (try? await node.untilReady()) != nil, let addresses = try? await node.addresses() else { return }
        func ready(isNode: Bool) -> Frame {
            let facts = JSONValue.object([
                "version": .string(FlotillaVersion.current), "node": .unsigned(node.id.rawValue),
                "listen": configuration.listensForPeers ? .string(addresses.peers) : .null,
                "http": addresses.http.map(JSONValue.string) ?? .null, "isNode": .bool(isNode),
            ])
            return Frame(kind: .ready, options: facts.canonicalBytes)
        }
        node.paceStarts(by: HostBacklog(of: Set(workflows.map(\.type.name)), mark: session.pipe.markBacklog))
        current.withLock { $0 = node }
        session.pipe.send(ready(isNode: true))
        do {
            try await shared?.serve(node, ready: ready(isNode: false))
        } catch {
            configuration.logger.warning("other processes cannot share this node", ["error": "\(error)"])
        }
    }

    private func explainWait(for node: Node) async throws {
        try await Task.sleep(for: Self.silence)
        while current.withLock({ ($0 as? Node) !== node }) {
            let peers = configuration.join.isEmpty ? "its peers" : configuration.join.joined(separator: ", ")
            configuration.logger.warning(
                "waiting until the node is ready: it reads its data, and needs a majority of the fleet; check that \(peers) can be reached, and open the nodes of a fleet concurrently"
            )
            try await Task.sleep(for: Self.warningInterval)
        }
    }
}
