import CCurl

/// libcurl's handle while it is set up: remembers the first option that was refused. Text is copied by libcurl; other
/// pointers must stay valid until the transfer has ended.
struct CurlOptions {
    let handle: UnsafeMutableRawPointer
    private(set) var code = CURLE_OK

    init(_ handle: UnsafeMutableRawPointer) { self.handle = handle }

    mutating func set(_ option: CURLoption, _ value: Int) {
        keep(flotilla_curl_set_long(handle, option, value))
    }

    mutating func set(_ option: CURLoption, _ value: String) {
        keep(value.withCString { flotilla_curl_set_pointer(handle, option, $0) })
    }

    mutating func set(_ option: CURLoption, _ value: UnsafeRawPointer?) {
        keep(flotilla_curl_set_pointer(handle, option, value))
    }

    /// - Parameter certificates: nil trusts whom the system trusts.
    /// - Parameter further: a PEM file with CAs to trust beside the system's.
    mutating func trust(_ certificates: HTTPClient.Certificates?, further: String? = nil) {
        trustSystem(and: further)
        guard let certificates else { return }
        set(CURLOPT_CAINFO, certificates.authorities)
        // libcurl keeps what it has read for a day, and authorities are renewed as well.
        set(CURLOPT_CA_CACHE_TIMEOUT, 600)
        // Debian's libcurl trusts the system's folder of authorities beside that file.
        set(CURLOPT_CAPATH, nil as UnsafeRawPointer?)
        if let own = certificates.own {
            set(CURLOPT_SSLCERT, own.certificate)
            set(CURLOPT_SSLKEY, own.key)
        }
    }

    mutating func use(_ proxy: OutgoingProxy?) {
        // An empty text overrides the environment, whose proxy would connect to any address.
        set(CURLOPT_PROXY, proxy?.text ?? "")
        guard let proxy else { return }
        // libcurl's default is 1080 for HTTP proxies, which is not the port that was looked up.
        set(CURLOPT_PROXYPORT, Int(proxy.url.port))
        // The environment's `no_proxy` would cause direct connections, which are not checked if there is a proxy.
        set(CURLOPT_NOPROXY, "")
        // The proxy's "200 Connection established" is not the server's answer.
        set(CURLOPT_SUPPRESS_CONNECT_HEADERS, 1)
        if !proxy.resolvesNames { set(CURLOPT_HTTPPROXYTUNNEL, 1) }
    }

    mutating func keep(_ result: CURLcode) {
        if code == CURLE_OK { code = result }
    }

    /// As libcurl counts; at least one, since zero is no limit there.
    static func milliseconds(_ duration: Duration) -> Int {
        let (seconds, attoseconds) = duration.components
        return Int(min(max(seconds, 0), 1 << 40)) * 1000 + max(1, Int(attoseconds / 1_000_000_000_000_000))
    }

    /// Once per process, before any thread uses libcurl.
    static let isReady: Bool = curl_global_init(Int(CURL_GLOBAL_ALL)) == CURLE_OK
}
