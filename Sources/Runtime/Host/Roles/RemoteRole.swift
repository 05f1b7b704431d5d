import FlotillaAPI
import FlotillaCommands
import FlotillaIO
import FlotillaTasks
import FlotillaValues
import FlotillaWorkflows

/// The host has no replica. It is a client of other nodes, and as a worker it also runs their workflow code.
final class RemoteRole: HostRole, RequestTarget {
    private static let connection = CommandDescription(
        "flotilla", summary: "",
        options: [.value("join", "HOST:PORT,...", "").alias("http")] + APIClient.connectionOptions)

    private let hello: Hello
    private let addresses: NodeAddresses
    private let token: CallerToken
    private let certificates: HTTPClient.Certificates?
    private let sender = Lock<CurlSender?>(nil)

    var target: any RequestTarget { self }

    init(_ hello: Hello) throws {
        let names = Self.connection.options.flatMap(\.names)
        let words = hello.words.filter { word in
            hello.role == .client || names.contains { word.hasPrefix("--\($0)=") }
        }
        let options = try EmbeddedCommands.parse(words, Self.connection)
        let client = APIClient(options)
        let given = options.string("join") ?? Terminal.environment(APIClient.environmentName)
        let hosts = (given ?? APIClient.defaultAddress).split(separator: ",").map(String.init)
        guard !hosts.isEmpty else { throw options.fail("--join names no node") }
        addresses = NodeAddresses(hosts, usesTLS: client.certificates != nil)
        (self.hello, token, certificates) = (hello, client.token, client.certificates)
    }

    func run(_ session: HostSession) async throws {
        let started = try CurlSender.start(to: .all, certificates: certificates)
        sender.withLock { $0 = started }
        let ready: @Sendable () -> Void = {
            let facts = JSONValue.object(["version": .string(FlotillaVersion.current), "isNode": false])
            session.pipe.send(Frame(kind: .ready, options: facts.canonicalBytes))
        }
        var failure: (any Error)?
        do {
            async let _: Void = addresses.watch(by: started)
            if hello.role == .worker {
                try await work(didStart: ready)
            } else {
                ready()
                try await Promise<Void>().wait()
            }
        } catch let error as CommandError {
            failure = WorkflowError(.rejected, "\(error)")
        } catch {
            failure = error
        }
        sender.withLock { $0 = nil }
        await started.shutdown()
        if let failure { throw failure }
    }

    private func work(didStart: @escaping @Sendable () -> Void) async throws {
        let stop = Promise<Void>()
        let embedding = WorkerEmbedding(stop: stop, logger: hello.logger, didStart: didStart)
        let timeout = try hello.stallTimeout
        async let _: Void = hello.link.pipe.watchForStalls(
            of: "worker", after: timeout, hello.logger, report: embedding.setStalled)
        // Not a child of this task: running steps get their grace period after the cancellation.
        let worker = Task { [hello] in
            try await EmbeddedCommands.runWorker(
                hello.words, workflows: hello.workflows, logger: hello.logger, embedding: embedding)
        }
        try await withTaskCancellationHandler {
            try await worker.value
        } onCancel: {
            stop.fulfill(())
        }
    }

    func respond(to request: HostRequest) async throws -> HTTPResponse {
        if request.target == DeployCheckRequest.path, hello.role == .client {
            return try await DeployCheckRequest(hello: hello, target: self).respond(to: request)
        }
        guard let sender = sender.withLock({ $0 }) else { throw NotSent(reason: "the client is not ready") }
        let place = addresses.place
        var outgoing = OutgoingRequest(addresses[place] + request.target)
        (outgoing.method, outgoing.body) = (request.method, request.body)
        do throws(CommandError) { outgoing.headers = try token.headers() } catch {
            throw FrameOptions.invalid("\(error)")
        }
        outgoing.headers.append(("Content-Type", "application/json"))
        outgoing.headers += request.headers
        (outgoing.connectTimeout, outgoing.timeout) = (.seconds(3), HTTPAPI.resultWaitMax + .seconds(35))
        outgoing.answerBytesMax = Frame.sizeMax - Frame.headerSize
        do throws(OutgoingError) {
            let answer = try await addresses.send(outgoing, at: place, by: sender)
            if answer.status >= 502 { addresses.leave(place) }
            return HTTPResponse(status: answer.status, body: answer.body)
        } catch {
            try Task.checkCancellation()
            guard error.code != .invalidRequest else { throw FrameOptions.invalid(error.message) }
            addresses.leave(place)
            guard error.mayHaveArrived else { throw NotSent(reason: "no node responds: \(error.message)") }
            return .problem(.unavailable("\(error.message); the outcome is unknown"))
        }
    }
}
