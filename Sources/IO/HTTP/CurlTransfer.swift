import CCurl
import CPlatform
import FlotillaPOSIX

/// One request on its way through libcurl, and what came back so far.
///
/// `@unchecked Sendable`: made by one task and then given to the loop, which alone touches it from then on.
final class CurlTransfer: @unchecked Sendable {
    /// Of an answer's headers, in all; what comes behind is left out.
    static let headerBytesMax = 64 * 1024
    /// So much more of an answer than was asked for is read and thrown away, since that costs less than a new connection.
    static let excessBytesMax = 64 * 1024

    typealias Outcome = Result<(answer: OutgoingAnswer, redirect: String?), OutgoingError>

    let handle: UnsafeMutableRawPointer
    let request: OutgoingRequest
    let url: OutgoingURL
    let outcome = Promise<Outcome>()
    /// Called by libcurl when the final response's headers are complete, if the request does not need the body.
    var didGetStatus: (() -> Void)?
    private let addresses: AllowedAddresses
    private let proxy: OutgoingProxy?
    private var tunnelTarget: UnsafeMutablePointer<curl_slist>?
    private var headerLines: UnsafeMutablePointer<curl_slist>?
    private var resolvedNames: UnsafeMutablePointer<curl_slist>?
    /// libcurl's own words for what went wrong.
    private let errorText = UnsafeMutablePointer<CChar>.allocate(capacity: Int(CURL_ERROR_SIZE))

    private var status = 0
    private var headers: [(name: String, value: String)] = []
    private var headerBytes = 0
    private var headIsComplete = false
    private var body: [UInt8] = []
    private var excess = 0
    /// The first address that was refused.
    private var refusedAddress: String?
    /// An address that is allowed was asked: what came of it says more than that another one is refused.
    private var hasTried = false
    private var hasConnected = false
    private var hasResponse = false
    /// Some bytes of the request have left.
    private var wasSent = false

    init(_ request: OutgoingRequest, _ route: OutgoingRoute) throws(OutgoingError) {
        let url = try OutgoingURL(request.url)
        self.url = url
        proxy = route.proxy.flatMap { $0.serves(url) ? $0 : nil }
        guard CurlOptions.isReady, let handle = curl_easy_init() else {
            throw OutgoingError(.failed, "libcurl could not be started", mayHaveArrived: false)
        }
        (self.handle, self.request, self.addresses) = (handle, request, route.addresses)
        errorText.pointee = 0
        try addHeaders()
        var options = CurlOptions(handle)
        options.set(CURLOPT_NOSIGNAL, 1)
        options.set(CURLOPT_PROTOCOLS_STR, "http,https")
        options.use(proxy)
        options.set(CURLOPT_URL, request.url)
        // A workflow may be called "..", which libcurl would take for a path.
        options.set(CURLOPT_PATH_AS_IS, 1)
        options.set(CURLOPT_ERRORBUFFER, errorText)
        options.set(CURLOPT_HTTPHEADER, headerLines)
        options.set(CURLOPT_HTTP_VERSION, url.isSecure ? Int(CURL_HTTP_VERSION_2TLS) : Int(CURL_HTTP_VERSION_1_1))
        // One connection for all where the server speaks HTTP/2, which it says in the handshake.
        options.set(CURLOPT_PIPEWAIT, url.isSecure ? 1 : 0)
        if url.isSecure || proxy != nil { options.trust(route.certificates, further: route.extraAuthorities) }
        options.send(request)
        options.callBack(self)
        guard options.code == CURLE_OK else {
            throw OutgoingError(
                .invalidRequest, "\(url.origin): \(String(cString: curl_easy_strerror(options.code)))",
                mayHaveArrived: false)
        }
    }

    deinit {
        curl_easy_cleanup(handle)
        curl_slist_free_all(headerLines)
        curl_slist_free_all(resolvedNames)
        curl_slist_free_all(tunnelTarget)
        errorText.deallocate()
    }

    private func addHeaders() throws(OutgoingError) {
        var lines: [String] = []
        for (name, value) in request.headers {
            guard !name.isEmpty, name.utf8.allSatisfy(HTTPResponseWriter.isTokenByte),
                value.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F || $0 == 0x09 })
            else {
                throw OutgoingError(
                    .invalidRequest,
                    "the header \"\(name)\" is not valid HTTP: it contains a line break, or its name has invalid "
                        + "characters",
                    mayHaveArrived: false)
            }
            // libcurl counts the body itself.
            guard !["content-length", "transfer-encoding"].contains(name.lowercased()) else { continue }
            // A colon without a value would remove the header.
            lines.append(value.allSatisfy(\.isWhitespace) ? "\(name);" : "\(name): \(value)")
        }
        // What libcurl would add of its own, and "100 Continue", for which it would wait.
        for name in ["Accept", "Content-Type"]
        where !request.headers.contains(where: { $0.name.lowercased() == name.lowercased() }) {
            lines.append("\(name):")
        }
        for line in lines + ["Expect:"] { headerLines = curl_slist_append(headerLines, line) }
    }

    // MARK: On the loop

    /// The host that libcurl connects to; nil if its address is given.
    var peerName: HostPort? { (proxy?.url ?? url).name }

    /// The names to resolve before the transfer begins: the server behind a tunnel, and the peer.
    var names: [HostPort] { [proxy?.resolvesNames == false ? url.name : nil, peerName].compactMap(\.self) }

    /// Sets what is left of the times allowed, and where the hosts are.
    /// - Parameter found: the addresses of each of `names`.
    /// - Returns: false if the server behind a proxy has no allowed address.
    func prepare(_ found: [[String]], connectTimeout: Duration, timeout: Duration) -> Bool {
        var options = CurlOptions(handle)
        options.set(CURLOPT_CONNECTTIMEOUT_MS, CurlOptions.milliseconds(connectTimeout))
        options.set(CURLOPT_TIMEOUT_MS, CurlOptions.milliseconds(timeout))
        if let peerName, let known = found.last {
            // The plus lets libcurl forget it.
            let text = "+\(peerName.host):\(peerName.port):" + known.joined(separator: ",")
            resolvedNames = curl_slist_append(nil, text)
            options.set(CURLOPT_RESOLVE, resolvedNames)
        }
        guard let proxy else { return true }
        if proxy.resolvesNames, url.name != nil { return !url.isLoopback || choose(from: ["127.0.0.1"]) != nil }
        guard let address = choose(from: url.name == nil ? [url.host] : found[0]) else { return false }
        guard url.name != nil else { return true }
        tunnelTarget = curl_slist_append(nil, address.contains(":") ? "::[\(address)]:" : "::\(address):")
        options.set(CURLOPT_CONNECT_TO, tunnelTarget)
        return tunnelTarget != nil && options.code == CURLE_OK
    }

    /// A tunnel has one address. It is random, so that retries get past a dead one, and IPv4, which every proxy has.
    private func choose(from found: [String]) -> String? {
        let allowed = found.filter { IPNetwork.number(of: $0).map(addresses.allows) ?? false }
        if allowed.isEmpty { refusedAddress = found.first }
        return allowed.filter { !$0.contains(":") }.randomElement() ?? allowed.randomElement()
    }

    /// Whether some of the request may have reached the server by now.
    var mayHaveArrived: Bool {
        // libcurl also counts the request for a proxy's tunnel.
        guard hasConnected else { return false }
        var bytes = 0
        flotilla_curl_get_long(handle, CURLINFO_REQUEST_SIZE, &bytes)
        wasSent = wasSent || bytes > 0
        return wasSent
    }

    /// Whether it has a connection, and has received nothing on it.
    var awaitsFirstByte: Bool { hasConnected && !hasResponse }

    /// libcurl is about to send the request, for the first time or once more: it does so by itself where a connection that
    /// was kept breaks before the answer (`Curl_retry_request`), whether the server had the request or not.
    fileprivate func mayBegin() -> Bool {
        defer { hasConnected = true }
        return !mayHaveArrived || request.isIdempotent
    }

    /// The socket for an address that libcurl is about to connect to, so that nothing can change between the check and the
    /// connection.
    fileprivate func openSocket(_ wanted: UnsafeRawPointer) -> curl_socket_t {
        let address = SocketAddress(
            copying: flotilla_curl_address(wanted).assumingMemoryBound(to: sockaddr.self), port: url.port)
        // The operator has chosen the proxy, and `prepare` has checked what lies behind it.
        guard let address, proxy != nil || addresses.allows(address.number) else {
            refusedAddress = refusedAddress ?? address?.host ?? "an address of another kind"
            return -1
        }
        hasTried = true
        let socket = flotilla_curl_socket(wanted, flotilla_socket)
        Embedding.closeInForks(socket)
        return socket
    }

    fileprivate func readHeader(_ line: UnsafeRawBufferPointer) {
        hasResponse = true
        var line = line[...]
        while let last = line.last, last == 0x0D || last == 0x0A { line = line.dropLast() }
        if line.starts(with: "HTTP/".utf8) {
            // Another answer: the one before was "wait" (1xx).
            (headers, headerBytes, headIsComplete) = ([], 0, false)
            return
        }
        guard !line.isEmpty else {
            guard !headIsComplete else { return }
            headIsComplete = true
            flotilla_curl_get_long(handle, CURLINFO_RESPONSE_CODE, &status)
            if hasEnough { didGetStatus?() }
            return
        }
        headerBytes += line.count
        // Behind the empty line there are trailers.
        guard !headIsComplete, headerBytes <= Self.headerBytesMax, let colon = line.firstIndex(of: UInt8(ascii: ":"))
        else {
            return
        }
        var value = line[(colon + 1)...]
        while let first = value.first, first == 0x20 || first == 0x09 { value = value.dropFirst() }
        while let last = value.last, last == 0x20 || last == 0x09 { value = value.dropLast() }
        headers.append((String(decoding: line[..<colon], as: UTF8.self), String(decoding: value, as: UTF8.self)))
    }

    /// - Returns: whether there is more to read.
    fileprivate func read(_ bytes: UnsafeRawBufferPointer) -> Bool {
        let wanted = bytes.prefix(max(0, request.answerBytesMax - body.count))
        body += wanted
        excess += bytes.count - wanted.count
        return excess <= Self.excessBytesMax
    }

    private var hasEnough: Bool { !request.needsBody && headIsComplete && status >= 200 }

    /// - Parameter code: what libcurl ended with.
    func end(_ code: CURLcode) {
        flotilla_curl_get_long(handle, CURLINFO_RESPONSE_CODE, &status)
        // Whatever breaks behind the part that was asked for does no harm.
        guard code == CURLE_OK || headIsComplete && excess > 0 || hasEnough else {
            outcome.fulfill(.failure(failure(code)))
            return
        }
        var target: UnsafePointer<CChar>?
        flotilla_curl_get_text(handle, CURLINFO_REDIRECT_URL, &target)
        var answer = OutgoingAnswer(status: status, headers: headers, body: body)
        answer.isCut = code != CURLE_OK || excess > 0
        outcome.fulfill(.success((answer, target.map { String(cString: $0) })))
    }

    private func failure(_ code: CURLcode) -> OutgoingError {
        func error(_ code: OutgoingError.Code, _ why: String) -> OutgoingError {
            OutgoingError(code, "\(url.origin): \(why)", mayHaveArrived: mayHaveArrived)
        }
        if let refusedAddress, !hasTried, code != CURLE_OPERATION_TIMEDOUT {
            return error(.refusedAddress, addresses.refusal(of: refusedAddress))
        }
        let words = String(cString: curl_easy_strerror(code))
        if let proxy, !hasConnected, code != CURLE_ABORTED_BY_CALLBACK {
            var answered = 0
            flotilla_curl_get_long(handle, CURLINFO_HTTP_CONNECTCODE, &answered)
            if answered >= 300 { return error(.connectFailed, "the proxy \(proxy.url.origin) answered \(answered)") }
            if code == CURLE_COULDNT_CONNECT || code == CURLE_COULDNT_RESOLVE_PROXY {
                return error(.connectFailed, "cannot reach the proxy \(proxy.url.origin): \(words)")
            }
        }
        switch code {
        case CURLE_OPERATION_TIMEDOUT:
            return hasConnected
                ? error(.timedOut, "no answer within \(request.timeout)")
                : error(.timedOut, "no connection within \(min(request.connectTimeout, request.timeout))")
        case CURLE_ABORTED_BY_CALLBACK:
            return error(.failed, "the connection broke before the answer; the server may have the request")
        case CURLE_PEER_FAILED_VERIFICATION, CURLE_SSL_CONNECT_ERROR, CURLE_SSL_CACERT_BADFILE:
            let detail = String(cString: errorText)
            return error(.connectFailed, detail.isEmpty ? words : detail)
        default: return error(hasConnected ? .failed : .connectFailed, words)
        }
    }
}

extension OutgoingRequest {
    /// Does no more when it arrives twice (RFC 9110, 9.2.2); a key says so of any method.
    var isIdempotent: Bool {
        ["GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"].contains(method)
            || headers.contains { $0.name.lowercased() == "idempotency-key" }
    }
}

extension CurlOptions {
    fileprivate mutating func send(_ request: OutgoingRequest) {
        if !request.body.isEmpty || ["POST", "PUT", "PATCH"].contains(request.method) {
            set(CURLOPT_POSTFIELDSIZE, request.body.count)
            // Copied; one byte more, because an empty array may have no address.
            (request.body + [0]).withUnsafeBytes { set(CURLOPT_COPYPOSTFIELDS, $0.baseAddress) }
        }
        set(CURLOPT_CUSTOMREQUEST, request.method)
        if request.method == "HEAD" { set(CURLOPT_NOBODY, 1) }
    }

    fileprivate mutating func callBack(_ transfer: CurlTransfer) {
        let context = Unmanaged.passUnretained(transfer).toOpaque()
        keep(
            flotilla_curl_set_header(
                handle,
                { data, size, count, context in
                    transferOf(context).readHeader(UnsafeRawBufferPointer(start: data, count: size * count))
                    return size * count
                }, context))
        keep(
            flotilla_curl_set_write(
                handle,
                { data, size, count, context in
                    let goesOn = transferOf(context).read(UnsafeRawBufferPointer(start: data, count: size * count))
                    return goesOn ? size * count : 0
                }, context))
        keep(
            flotilla_curl_set_open_socket(
                handle, { context, _, address in transferOf(context).openSocket(address!) }, context))
        keep(
            flotilla_curl_set_close_socket(handle) { _, socket in
                Embedding.closeInForks(socket, false)
                return FlotillaPOSIX.close(socket)
            })
        keep(
            flotilla_curl_set_prerequest(
                handle,
                { context, _, _, _, _ in
                    transferOf(context).mayBegin() ? CURL_PREREQFUNC_OK : CURL_PREREQFUNC_ABORT
                }, context))
    }
}

private func transferOf(_ context: UnsafeMutableRawPointer?) -> CurlTransfer {
    Unmanaged<CurlTransfer>.fromOpaque(context!).takeUnretainedValue()
}
