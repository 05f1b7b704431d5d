import CCurl

/// A blocking HTTP client that sends one request and waits for the response. Use it only for the command line.
public enum HTTPClient {
    /// The maximum response size, in bytes. A longer response is an error.
    public static let responseBytesMax = 64 * 1024 * 1024

    /// Sends a request, and waits for the response.
    /// - Parameters:
    ///   - url: an http or https URL. Redirects are not followed. A proxy that the environment names is used, except for
    ///     loopback.
    ///   - timeout: the timeout of the whole exchange.
    /// - Returns: the response, whatever its status.
    public static func send(
        method: String, url: String, body: [UInt8]? = nil,
        headers: [(name: String, value: String)] = [], timeout: Duration
    ) throws(HTTPClientError) -> (status: Int, body: [UInt8]) {
        try send(method: method, url: url, body: body, headers: headers, certificates: nil, timeout: timeout)
    }

    /// Paths of PEM files for https.
    package struct Certificates: Hashable, Sendable {
        /// The certificates of the authorities that the server's must come from.
        package var authorities: String
        /// The client's own, where it has one.
        package var own: (certificate: String, key: String)? {
            get { certificate.flatMap { certificate in key.map { (certificate, $0) } } }
            set { (certificate, key) = (newValue?.certificate, newValue?.key) }
        }
        private var certificate: String?
        private var key: String?

        package init(authorities: String) { self.authorities = authorities }
    }

    /// - Parameter certificates: nil trusts whom the system trusts.
    package static func send(
        method: String, url: String, body: [UInt8]? = nil, headers: [(name: String, value: String)] = [],
        certificates: Certificates?, timeout: Duration
    ) throws(HTTPClientError) -> (status: Int, body: [UInt8]) {
        guard CurlOptions.isReady, let handle = curl_easy_init() else {
            throw HTTPClientError(.failed, "libcurl could not be started")
        }
        defer { curl_easy_cleanup(handle) }
        var list: UnsafeMutablePointer<curl_slist>?
        defer { curl_slist_free_all(list) }
        // No waiting for "100 Continue".
        for line in ["Expect:"] + headers.map({ "\($0.name): \($0.value)" }) {
            guard !line.utf8.contains(where: { $0 < 0x20 && $0 != 0x09 }) else {
                throw HTTPClientError(
                    .invalidRequest, "a header may not contain a line break: \(line)")
            }
            list = curl_slist_append(list, line)
        }
        let response = ResponseBuffer()
        let hasBody = body != nil
        // One byte more, because libcurl takes a null pointer for "read the body from standard
        // input".
        let code = ((body ?? []) + [0]).withUnsafeBytes { body in
            withExtendedLifetime(response) {
                var transfer = CurlOptions(handle)
                transfer.set(CURLOPT_NOSIGNAL, 1)
                transfer.set(CURLOPT_PROTOCOLS_STR, "http,https")
                transfer.set(CURLOPT_URL, url)
                // libcurl applies http_proxy to loopback too, where a proxy would reach its own machine.
                if (try? OutgoingURL(url))?.isLoopback == true { transfer.set(CURLOPT_PROXY, "") }
                // A workflow may be called "..", which libcurl would take for a path.
                transfer.set(CURLOPT_PATH_AS_IS, 1)
                transfer.set(CURLOPT_TIMEOUT_MS, CurlOptions.milliseconds(timeout))
                transfer.trust(certificates)
                transfer.set(CURLOPT_HTTPHEADER, list)
                if hasBody {
                    transfer.set(CURLOPT_POSTFIELDSIZE, body.count - 1)
                    transfer.set(CURLOPT_POSTFIELDS, body.baseAddress)
                }
                transfer.set(CURLOPT_CUSTOMREQUEST, method)
                if method == "HEAD" { transfer.set(CURLOPT_NOBODY, 1) }
                transfer.receive(into: response)
                return transfer.perform()
            }
        }
        guard code == CURLE_OK else { throw failure(code, response, url, timeout) }
        var status = 0
        flotilla_curl_get_long(handle, CURLINFO_RESPONSE_CODE, &status)
        return (status, response.bytes)
    }

    private static func failure(
        _ code: CURLcode, _ response: ResponseBuffer, _ url: String, _ timeout: Duration
    ) -> HTTPClientError {
        let words = String(cString: curl_easy_strerror(code))
        switch code {
        case CURLE_URL_MALFORMAT, CURLE_UNSUPPORTED_PROTOCOL:
            return HTTPClientError(
                .invalidRequest, "\(url) is not a valid URL: expected http://host:port/path (\(words))")
        case CURLE_COULDNT_CONNECT, CURLE_COULDNT_RESOLVE_HOST:
            return HTTPClientError(
                .connectFailed, "\(url): \(words); check the address, and that the node is running")
        case CURLE_OPERATION_TIMEDOUT:
            return HTTPClientError(.timedOut, "\(url): no answer within \(timeout)")
        case CURLE_PEER_FAILED_VERIFICATION:
            return HTTPClientError(
                .connectFailed,
                "\(url): the node's certificate does not cover this host name, or is signed by another CA (\(words))")
        case CURLE_SSL_CERTPROBLEM, CURLE_SSL_CACERT_BADFILE:
            return HTTPClientError(.connectFailed, "\(url): the client's own certificates cannot be used (\(words))")
        case CURLE_SSL_CONNECT_ERROR:
            return HTTPClientError(
                .connectFailed,
                "\(url): \(words); if the node does not use TLS, put http:// before the address")
        case CURLE_WRITE_ERROR where response.isTooLong:
            return HTTPClientError(
                .failed, "\(url): the answer is longer than \(responseBytesMax) bytes")
        default:
            return HTTPClientError(.failed, "\(url): \(words)")
        }
    }
}

/// The reason why a request got no response.
public struct HTTPClientError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable { case invalidRequest, connectFailed, timedOut, failed }
    public var code: Code
    public var message: String
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { "\(code.rawValue): \(message)" }
}

private final class ResponseBuffer {
    var bytes: [UInt8] = []
    var isTooLong = false
}

extension CurlOptions {
    fileprivate mutating func receive(into response: ResponseBuffer) {
        let context = Unmanaged.passUnretained(response).toOpaque()
        keep(
            flotilla_curl_set_write(
                handle,
                { data, size, count, context in
                    let response = Unmanaged<ResponseBuffer>.fromOpaque(context!)
                        .takeUnretainedValue()
                    let length = size * count
                    guard response.bytes.count + length <= HTTPClient.responseBytesMax else {
                        response.isTooLong = true
                        return 0
                    }
                    response.bytes.append(
                        contentsOf: UnsafeRawBufferPointer(start: data, count: length))
                    return length
                }, context))
    }

    fileprivate func perform() -> CURLcode { code == CURLE_OK ? curl_easy_perform(handle) : code }
}
