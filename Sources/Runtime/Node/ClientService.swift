import FlotillaAPI
import FlotillaActors
import FlotillaClients
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

/// Answers what clients ask of a node: each request is a child task, and there is a bound on their number.
final class ClientService: Sendable {
    /// Requests of all clients that have no answer yet; others are refused at once.
    static let openLimit = 65_536

    /// Where it listens, with the port that was chosen.
    let address: String
    private let server: ClientServer
    private let inbox: Lock<Inbox>
    private let bell: Bell

    private struct Inbox {
        /// Calls that have no task yet; they count as open.
        var calls: [ClientCall] = []
        var open = 0
        var isClosed = false
    }

    private init(_ started: (server: ClientServer, address: String), inbox: Lock<Inbox>, bell: Bell) {
        (server, address) = started
        (self.inbox, self.bell) = (inbox, bell)
    }

    /// Listens. Requests are answered while `run` runs.
    static func start(
        on address: String, _ identity: NodeIdentity, loop: any Loop, network: any Network
    ) async throws(NetworkError) -> ClientService {
        let (inbox, bell) = (Lock(Inbox()), Bell())
        let started = try await ClientServer.start(
            on: address, loop: loop, network: network, node: identity.node, cluster: identity.cluster
        ) { call in
            do {
                let isFirst = try inbox.withLock { inbox in
                    guard !inbox.isClosed else { throw stopping }
                    guard inbox.open < openLimit else {
                        throw WorkflowError(.overloaded, "this node already has \(openLimit) pending client requests")
                    }
                    inbox.open += 1
                    inbox.calls.append(call)
                    return inbox.calls.count == 1
                }
                if isFirst { bell.ring() }
            } catch {
                call.answer(.failure(error))
            }
        }
        return ClientService(started, inbox: inbox, bell: bell)
    }

    private static let stopping = WorkflowError(.stopped, "this node is shutting down; use another node")

    /// Until the task is cancelled; what has no task by then is refused.
    func run(_ node: NodeServices, _ access: AccessControl) async {
        await withDiscardingTaskGroup { group in
            for await _ in bell.rings {
                for call in takeCalls() {
                    let isTaken = group.addTaskUnlessCancelled {
                        self.finish(call, await Self.answer(call, node, access))
                    }
                    if !isTaken { finish(call, .failure(Self.stopping)) }
                }
            }
            inbox.withLock { $0.isClosed = true }
            for call in takeCalls() { finish(call, .failure(Self.stopping)) }
        }
        await server.stop()
    }

    private func takeCalls() -> [ClientCall] { inbox.withLock { exchange(&$0.calls, with: []) } }

    private func finish(_ call: ClientCall, _ result: Result<[UInt8], any Error>) {
        inbox.withLock { $0.open -= 1 }
        call.answer(result)
    }

    private static func answer(
        _ call: ClientCall, _ node: NodeServices, _ access: AccessControl
    ) async -> Result<[UInt8], any Error> {
        do {
            return .success(try await reply(to: call, node, access))
        } catch let problem as Problem {
            // Another node may know more of tokens, and clients go on to one that has not stopped.
            return .failure(WorkflowError(problem.status == 503 ? .stopped : .rejected, problem.detail))
        } catch let error as WorkflowError where error.code == .unavailable || error.code == .diskFull {
            return Result { try node.router.checkIsolation() }.flatMap { .failure(error) }
        } catch {
            return .failure(error)
        }
    }

    /// The two requests in protobuf are older than the names of the routes.
    private static let startRoute = RouteTable.all.route(named: Requests.Start.routes[0])
    private static let resultRoute = RouteTable.all.route(named: Requests.Failure.routes[0])

    private static func reply(to call: ClientCall, _ node: NodeServices, _ access: AccessControl) async throws
        -> [UInt8]
    {
        let (name, credentials) = (call.name, Credentials(token: call.token, certificate: call.certificate))
        if name == ClientStart.name, let route = startRoute {
            return try await access.answer(client: name, route, credentials) {
                var request = Requests.Start(try ClientStart(decoding: call.body))
                try request.validate()
                return (request, request.subject)
            } by: {
                try node.router.checkIsolation()
                return try await $0.perform(on: node).encodedForClients
            }
        }
        if name == ClientResult.name, let route = resultRoute {
            return try await access.answer(client: name, route, credentials) {
                let request = try ClientResult(decoding: call.body)
                return (request, request.id)
            } by: {
                try node.router.checkIsolation()
                let outcome = try await node.router.outcome(of: $0.id, timeout: min($0.wait, WorkflowRouter.waitMax))
                return ClientOutcome(outcome: outcome).encoded
            }
        }
        guard let type = Requests.byName[name], let route = RouteTable.all.route(named: name) else {
            try access.admit(unknown: name, credentials)
            throw WorkflowError(.unexpectedAnswer, "this node does not know the request '\(name)': upgrade it")
        }
        return try await access.answer(client: name, route, credentials) {
            let request = try type.init(named: name, decoding: call.body)
            return (request, request.subject)
        } by: { (request: any WorkflowRequest) in
            // A refusal would fail the others, and the quorum may return in time.
            try request.isRepeatable ? node.router.checkIsolation() : node.directory.checkMembership()
            return try await request.encodedReply(on: node)
        }
    }
}
