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
    func run(_ router: WorkflowRouter, _ access: AccessControl) async {
        await withDiscardingTaskGroup { group in
            for await _ in bell.rings {
                for call in takeCalls() {
                    let isTaken = group.addTaskUnlessCancelled {
                        self.finish(call, await Self.answer(call, router, access))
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
        _ call: ClientCall, _ router: WorkflowRouter, _ access: AccessControl
    ) async -> Result<[UInt8], any Error> {
        do {
            let credentials = Credentials(token: call.token, certificate: call.certificate)
            return .success(
                try await access.answer(client: call.name, credentials) { try await answer(call, router) })
        } catch let problem as Problem {
            // Another node may know more of tokens, and clients go on to one that has not stopped.
            return .failure(WorkflowError(problem.status == 503 ? .stopped : .rejected, problem.detail))
        } catch {
            return .failure(error)
        }
    }

    private static func answer(_ call: ClientCall, _ router: WorkflowRouter) async throws -> [UInt8] {
        switch call.name {
        case ClientStart.name:
            let start = try ClientStart(decoding: call.body)
            // Nil would make an id, and a start that is sent again another run.
            guard !start.id.isEmpty else {
                throw WorkflowError(.invalidName, "a client's start request must include a workflow ID")
            }
            try InternalID.checkNew(start.id)
            let wanted = WorkflowStart(
                start.type, version: start.version, input: try canonical(start.input), attributes: start.attributes)
            try wanted.checkIsForUsers()
            return try await router.start(wanted, id: start.id).encodedForClients
        case ClientResult.name:
            let result = try ClientResult(decoding: call.body)
            let outcome = try await router.outcome(of: result.id, timeout: min(result.wait, WorkflowRouter.waitMax))
            return ClientOutcome(outcome: outcome).encoded
        default:
            throw WorkflowError(.unexpectedAnswer, "this node does not know the request '\(call.name)': upgrade it")
        }
    }

    /// Equal inputs are equal bytes.
    private static func canonical(_ input: [UInt8]) throws -> [UInt8] {
        do throws(JSONError) {
            return try JSONCoding.canonical(input)
        } catch {
            throw WorkflowError(.invalidInput, "the input is not JSON: \(error.message)")
        }
    }
}
