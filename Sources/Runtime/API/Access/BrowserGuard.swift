package import FlotillaIO

/// Refuses requests that a browser sends for a page of another site (CSRF and DNS rebinding).
///
/// A browser reaches loopback and attaches its client certificate by itself, so neither shows that the user wants a
/// request. Programs send no `Origin` header, and are affected only by the check of `Host`.
package struct BrowserGuard: Sendable {
    private let hosts: Set<String>
    private let checksHost: Bool

    /// - Parameters:
    ///   - hosts: the names by which the server is reached, beside localhost and IP addresses.
    ///   - isLoopbackOnly: the server has no TLS, and relies on being unreachable. Otherwise `Host` is checked only
    ///     if there are `hosts`.
    package init(hosts: [String] = [], isLoopbackOnly: Bool = true) {
        self.hosts = Set(hosts.map(Self.name))
        checksHost = isLoopbackOnly || !hosts.isEmpty
    }

    /// What is wrong with the names; nil if nothing is.
    package static func problem(with hosts: [String]) -> String? {
        let odd = hosts.first { host in
            host.isEmpty || !host.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-._".contains($0)) }
        }
        return odd.map { "'\($0)' is not a host name: give one such as flotilla.example, without scheme and port" }
    }

    /// - Parameter need: of the request's route; nil if it has none.
    /// - Throws: 421 for an unknown host name; 403 for a change that another site's page asks for.
    package func check(_ request: HTTPRequest, need: AccessNeed?) throws(Problem) {
        // Load balancers probe under any name.
        if checksHost, request.path != "/health/live", request.path != "/health/ready",
            let host = request.header("host").map(Self.name), !isOwn(host)
        {
            throw Problem(
                "unknown-host", "Unknown host", status: 421,
                "this server does not answer as \(host): use its IP address, or start it with --allow-host \(host)")
        }
        // Another site's page can read no response, and cannot send a bearer token without a CORS preflight.
        guard request.method != "GET", request.method != "HEAD", need != .itsOwnToken, isCrossOrigin(request),
            request.header("authorization")?.lowercased().hasPrefix("bearer ") != true
        else { return }
        throw .forbidden(
            "a page of \(request.header("origin") ?? "another site") may not send \(request.method) requests without "
                + "a token; behind a reverse proxy, pass the Host header on, or name the site with --allow-host")
    }

    private func isCrossOrigin(_ request: HTTPRequest) -> Bool {
        if let site = request.header("sec-fetch-site") { return site != "same-origin" && site != "none" }
        // Browsers send Sec-Fetch-Site only to HTTPS and loopback.
        guard let origin = request.header("origin")?.lowercased() else { return false }
        let authority = String(origin.drop { $0 != "/" }.dropFirst(2))
        return authority != request.header("host")?.lowercased() && !hosts.contains(Self.name(authority))
    }

    /// An attacker can point only a name that they control at this server.
    private func isOwn(_ host: String) -> Bool {
        hosts.contains(host) || host == "localhost" || host.hasSuffix(".localhost")
            || (host.hasPrefix("[") && host.hasSuffix("]"))
            || host.utf8.allSatisfy { $0 == UInt8(ascii: ".") || (48...57).contains($0) }
    }

    /// Lower case, without the port and a final dot.
    private static func name(_ authority: String) -> String {
        let port = authority.lastIndex(of: ":").flatMap { UInt16(authority[$0...].dropFirst()) == nil ? nil : $0 }
        let name = authority[..<(port ?? authority.endIndex)].lowercased()
        return name.hasSuffix(".") ? String(name.dropLast()) : name
    }
}
