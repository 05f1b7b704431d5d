import FlotillaAPI
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// How a worker asks nodes: the one that answered last, and the next where it does not.
struct WorkerConnection: Sendable {
    private let addresses: NodeAddresses
    private let sender: CurlSender
    private let token: CallerToken
    private let outage = Lock((failures: 0, warnsAt: ContinuousClock.now, hasHadAnswer: false))
    /// They start at random, because a restarted worker may have the same ID.
    private let polls = Lock({ PollNumbers(current: $0, lastAnswered: $0) }(UInt64.random(in: 0..<1 << 48)))
    var warn: @Sendable (String) -> Void = { Terminal.writeLine($0, to: .error) }

    /// A request that has lasted so long has reached a node.
    private static let heldTime: Duration = .milliseconds(200)
    private static let connectTimeout: Duration = .seconds(3)
    private static let answerBytesMax = 64 << 20
    /// Load balancers answer with 408, 502 or 504 when they drop a request.
    private static let transientStatuses = [408, 429, 502, 503, 504]

    /// - Parameter hosts: such as "127.0.0.1:8001".
    init(_ hosts: [String], _ options: ParsedOptions, on loop: EventLoop?) throws {
        let client = APIClient(options)
        addresses = NodeAddresses(hosts, usesTLS: client.certificates != nil)
        token = client.token
        sender = try CurlSender.start(to: .all, certificates: client.certificates, on: loop)
    }

    func close() async { await sender.shutdown() }

    /// Asks until a node answers: all calls may arrive twice.
    /// - Parameter limit: for one node's answer, beside what it is to wait.
    /// - Throws: `CommandError` for what is refused; `CancellationError`.
    func post(
        _ path: String, _ body: JSONText, wait: Duration = .zero, limit: Duration = .seconds(35), isPoll: Bool = false
    ) async throws -> JSONText {
        var (backoff, generator) = (Backoff(), SystemRandomNumberGenerator())
        while true {
            let place = addresses.place
            var request = try request(addresses[place] + path, body, timeout: limit + wait)
            if isPoll {
                polls.withLock { $0.current += 1 }
                request.headers.append((PollNumbers.header, polls.withLock { $0.text }))
            }
            let sentAt = ContinuousClock.now
            if let body = try await attempt(request, at: place, isKnownToOldNodes: !path.hasPrefix("/v1/workers")) {
                if isPoll { polls.withLock { $0.lastAnswered = $0.current } }
                return (try? JSONText(parsing: body)) ?? .null
            }
            // A poll that was held and then dropped is no sign of an outage, and the next one need not wait.
            if wait > .zero, sentAt.duration(to: .now) > Self.heldTime { backoff = Backoff() }
            try await Task.sleep(for: backoff.next(using: &generator))
        }
    }

    /// - Returns: the body of the answer; nil if another attempt may succeed.
    private func attempt(_ request: OutgoingRequest, at place: Int, isKnownToOldNodes: Bool) async throws -> [UInt8]? {
        do {
            let answer = try await addresses.send(request, at: place, by: sender)
            if (200..<300).contains(answer.status) {
                outage.withLock { ($0.failures, $0.hasHadAnswer) = (0, true) }
                return answer.body
            }
            var error = APIClient.problem((answer.status, answer.body))
            // Only a node's problem document has given the error a status.
            let isOfProxy = error.status == nil && outage.withLock { $0.hasHadAnswer }
            error.status = answer.status
            let isUnknown = answer.status == 404 && !isKnownToOldNodes
            // The end of a stream would interrupt all steps, so it outlasts any error of a server or a proxy.
            let isOutage =
                (answer.status >= 500 || isOfProxy && answer.status != 413) && request.url.hasSuffix("/stream")
            guard isUnknown || isOutage || Self.transientStatuses.contains(answer.status) else { throw error }
            fail(
                at: place,
                isUnknown && !isOfProxy
                    ? "the route is unknown there; upgrade the nodes before their workers" : "\(error)"
            )
        } catch let error as OutgoingError {
            try Task.checkCancellation()
            guard error.code != .invalidRequest else { throw CommandError(error.message) }
            fail(at: place, error.message)
            if error.code == .timedOut { await addresses.probeAll(by: sender) }
        }
        return nil
    }

    /// Moves on to the next address, and logs the cause now and then while all of them fail.
    private func fail(at place: Int, _ cause: String) {
        addresses.leave(place)
        let isDue = outage.withLock { outage in
            outage.failures += 1
            guard outage.failures > 2 * addresses.all.count, outage.warnsAt <= .now else { return false }
            outage.warnsAt = .now + .seconds(30)
            return true
        }
        if isDue { warn("no node responds at \(addresses.all.joined(separator: ", ")); retrying: \(cause)") }
    }

    private func request(_ url: String, _ body: JSONText, timeout: Duration) throws -> OutgoingRequest {
        var request = OutgoingRequest(url)
        request.headers = [("Content-Type", "application/json")] + (try token.headers())
        (request.body, request.timeout) = (body.bytes, timeout)
        (request.connectTimeout, request.answerBytesMax) = (Self.connectTimeout, Self.answerBytesMax)
        return request
    }

    /// Keeps a watch open until the task is cancelled, so that the fleet notices at once if this process dies.
    func watch(_ worker: TaskWorker, window: Duration? = nil) async {
        async let _: Void = addresses.watch(by: sender)
        let query = window.map { "?window=\(Int($0 / .milliseconds(1)))ms" } ?? ""
        let body = JSONText.object(["queue": .string(worker.queue)])
        var (place, failures) = (addresses.place, 0)
        while !Task.isCancelled {
            let url = "\(addresses[place])/v1/workers/\(worker.id)/watch\(query)"
            let sentAt = ContinuousClock.now
            let answer = try? await sender.send(request(url, body, timeout: WorkerWatches.waitDefault * 3))
            // A watch that was dropped must be back within `WorkerWatches.returnTime`, so the first retries are quick.
            let wasHeld = sentAt.duration(to: .now) > Self.heldTime
            failures = wasHeld ? 0 : failures + 1
            if answer?.status != 204, !wasHeld || sentAt.duration(to: .now) >= Self.connectTimeout {
                place = max(place + 1, addresses.place)
            }
            if failures > 0 { try? await Task.sleep(for: failures <= 10 ? .milliseconds(40) : .seconds(1)) }
        }
    }
}

extension WorkerConnection: StreamTransport {
    func exchange(_ batch: StreamBatch) async throws -> StreamBatch? {
        let place = addresses.place
        var request = try request(
            "\(addresses[place])/v1/workers/\(batch.key.worker)/stream", .null,
            timeout: StreamBatch.wait + Self.connectTimeout)
        (request.body, request.headers[0].value) = (batch.encoded, StreamBatch.mediaType)
        guard let body = try await attempt(request, at: place, isKnownToOldNodes: false) else { return nil }
        guard let response = try? StreamBatch(decoding: body), response.gateway != NodeID(0) else {
            fail(at: place, "the answer does not come from a Flotilla node")
            return nil
        }
        return response
    }

    func tryNextNode() { addresses.leave(addresses.place) }
}
