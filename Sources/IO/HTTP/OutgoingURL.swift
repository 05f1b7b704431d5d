import CCurl

/// Where a request goes, as libcurl reads its URL: whoever checks or looks up a host means the one that is connected to.
package struct OutgoingURL: Hashable, Sendable {
    var isSecure: Bool
    /// In lower case; an IPv6 address without its brackets.
    var host: String
    var port: UInt16

    package init(_ text: String) throws(OutgoingError) {
        guard let parts = curl_url() else { throw OutgoingError(.failed, "no memory for a URL", mayHaveArrived: false) }
        defer { curl_url_cleanup(parts) }
        func part(_ part: CURLUPart, _ flags: Int32 = 0) -> String? {
            var value: UnsafeMutablePointer<CChar>?
            guard curl_url_get(parts, part, &value, UInt32(flags)) == CURLUE_OK, let value else { return nil }
            defer { curl_free(value) }
            return String(cString: value)
        }
        guard !text.utf8.contains(0), curl_url_set(parts, CURLUPART_URL, text, 0) == CURLUE_OK,
            let scheme = part(CURLUPART_SCHEME)?.lowercased(), ["http", "https"].contains(scheme),
            let host = part(CURLUPART_HOST, CURLU_PUNYCODE), !host.isEmpty,
            let port = part(CURLUPART_PORT, CURLU_DEFAULT_PORT).flatMap({ UInt16($0) })
        else {
            throw OutgoingError(
                .invalidRequest, "\"\(text)\" is not a valid URL: expected https://host/path", mayHaveArrived: false)
        }
        isSecure = scheme == "https"
        self.host = host.lowercased().filter { $0 != "[" && $0 != "]" }
        self.port = port
    }

    /// To be looked up; nil where the URL has an address.
    var name: HostPort? {
        let target = HostPort(host: host, port: port)
        return SocketAddress(numeric: target) == nil ? target : nil
    }

    /// Whether the host is this machine's loopback interface, judging by its name or address alone.
    var isLoopback: Bool {
        guard let address = SocketAddress(numeric: HostPort(host: host, port: port))?.number else {
            return host == "localhost" || host.hasSuffix(".localhost")
        }
        return address == 1 || IPNetwork(known: "127.0.0.0/8").contains(address)
    }

    /// For people: without what may be secret in a URL.
    package var origin: String {
        let host = self.host.contains(":") ? "[\(self.host)]" : self.host
        let isUsual = port == (isSecure ? 443 : 80)
        return (isSecure ? "https://" : "http://") + host + (isUsual ? "" : ":\(port)")
    }
}

extension OutgoingRequest {
    /// The request that follows a redirect (RFC 9110, 15.4).
    /// - Parameter target: a whole URL.
    func redirected(to target: String, status: Int) throws(OutgoingError) -> OutgoingRequest {
        var next = self
        next.url = target
        next.redirects -= 1
        if try OutgoingURL(url) != OutgoingURL(target) {
            // They were for the first server.
            next.headers.removeAll { secretHeaders.contains($0.name.lowercased()) }
        }
        // Only 303 says that the request was taken: a GET behind any other would succeed with nothing delivered.
        if status == 303, method != "HEAD" {
            next.method = "GET"
            next.body = []
            next.headers.removeAll { $0.name.lowercased().hasPrefix("content-") }
        }
        return next
    }
}
