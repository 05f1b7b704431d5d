/// Sends requests by libcurl, on a thread of its own, so that a handshake holds up nobody else. Connections are kept and
/// used again, and HTTP/2 is spoken with servers that have it.
///
/// It connects to public addresses and to those that are allowed. Proxies that the environment names are not used.
/// A request that may not arrive twice is not repeated where a kept connection breaks (see `OutgoingError.mayHaveArrived`);
/// one with an `Idempotency-Key`, and GET, PUT and DELETE, are.
package final class CurlSender: HTTPSender {
    private let loop: EventLoop
    private let ownsLoop: Bool
    private let transfers: ConnectionPools
    private let route: OutgoingRoute

    /// - Parameters:
    ///   - certificates: nil trusts whom the system trusts.
    ///   - loop: a running loop to use instead of a thread of its own. It must outlive the sender.
    /// - Throws: where the system gives no thread or descriptor.
    package static func start(
        to addresses: AllowedAddresses = .publicOnly, certificates: HTTPClient.Certificates? = nil,
        on loop: EventLoop? = nil
    ) throws(LoopError) -> CurlSender {
        try start(OutgoingRoute(to: addresses, certificates: certificates), on: loop)
    }

    package static func start(_ route: OutgoingRoute, on loop: EventLoop? = nil) throws(LoopError) -> CurlSender {
        try start(route, on: loop) { host, loop, completion in
            NameLookup.start(host, on: loop) { found in completion(found.map { $0.map(\.host) }) }
        }
    }

    /// - Parameters:
    ///   - lifetime: how long a connection gets new requests.
    ///   - lookUp: in place of the system's names.
    static func start(
        _ route: OutgoingRoute, on shared: EventLoop? = nil, lifetime: Duration = .seconds(300),
        lookUp: @escaping CurlMulti.LookUp
    ) throws(LoopError) -> CurlSender {
        let loop = shared ?? EventLoop(name: "flotilla-http")
        if shared == nil { try loop.start() }
        let files = route.certificates.map { [$0.authorities, $0.own?.certificate, $0.own?.key].compactMap(\.self) }
        return CurlSender(
            loop, ownsLoop: shared == nil, route,
            ConnectionPools(loop: loop, lifetime: lifetime, files: files ?? [], lookUp: lookUp))
    }

    private init(_ loop: EventLoop, ownsLoop: Bool, _ route: OutgoingRoute, _ transfers: ConnectionPools) {
        (self.loop, self.ownsLoop, self.route, self.transfers) = (loop, ownsLoop, route, transfers)
    }

    /// Ends all requests with `failed`, closes every connection and ends the thread. Idempotent; requests that come later fail.
    package func shutdown() async {
        await loop.run { [transfers] in transfers.close() }
        if ownsLoop { await loop.shutdown() }
    }

    package func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer {
        let end = loop.now.advanced(by: request.timeout)
        var (request, isRedirected) = (request, false)
        do throws(OutgoingError) {
            while true {
                let (answer, redirect) = try await exchange(request)
                // libcurl reports the `Location` of any 3xx, but 300 and 304 are not redirects (RFC 9110, 15.4).
                let isRedirect = [301, 302, 303, 307, 308].contains(answer.status)
                guard let redirect, isRedirect, request.redirects > 0 else { return answer }
                isRedirected = true
                request = try request.redirected(to: redirect, status: answer.status)
                request.timeout = loop.now.duration(to: end)
            }
        } catch {
            var error = error
            error.mayHaveArrived = error.mayHaveArrived || isRedirected
            throw error
        }
    }

    private func exchange(_ request: OutgoingRequest) async throws(OutgoingError) -> (
        answer: OutgoingAnswer, redirect: String?
    ) {
        let transfer = try CurlTransfer(request, route)
        loop.executeAlways { [transfers] in transfers.begin(transfer) }
        let outcome: CurlTransfer.Outcome
        do {
            outcome = try await transfer.outcome.wait()
        } catch {
            let mayHaveArrived = await loop.run { [transfers] in transfers.cancel(transfer) }
            throw OutgoingError(
                .failed, "\(transfer.url.origin): the request was cancelled", mayHaveArrived: mayHaveArrived)
        }
        return try outcome.get()
    }
}
