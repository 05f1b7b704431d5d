package import FlotillaIO

/// Refuses requests that a browser sends for a page of another site (CSRF and DNS rebinding).
///
/// A browser reaches loopback and attaches its client certificate by itself, so neither shows that the user wants a
/// request. Programs send no `Origin` header, and are affected only by the check of `Host`.
package struct BrowserGuard: Sendable {
    private let hosts: Set<String>
    private let checksHost: Bool
    private let origins: Set<String>

    /// - Parameters:
    ///   - hosts: the names by which the server is reached, beside localhost and IP addresses.
    ///   - isLoopbackOnly: the server has no TLS, and relies on being unreachable. Otherwise `Host` is checked only
    ///     if there are `hosts`.
    ///   - origins: the sites whose pages may read streams with a token.
    package init(hosts: [String] = [], isLoopbackOnly: Bool = true, origins: [String] = []) {
        self.origins = Set(origins.map(Self.origin))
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

    package static func problem(withOrigins origins: [String]) -> String? {
        let odd = origins.first { given in
            let parts = origin(given).split(separator: "/", omittingEmptySubsequences: false)
            let isOrigin = parts.count == 3 && parts[0].hasSuffix(":") && parts[1].isEmpty && !parts[2].isEmpty
            return given != "*" && !(isOrigin && parts[2].allSatisfy { $0.isASCII && !"*?#@ ".contains($0) })
        }
        return odd.map { "'\($0)' is not an origin: give one such as https://shop.example, without a path, or *" }
    }

    /// Lets the request's page read a response, if its origin is allowed (CORS).
    func sharing(_ response: HTTPResponse, with request: HTTPRequest) -> HTTPResponse {
        let response = response.with("Vary", "Origin")
        guard let origin = request.header("origin"), origins.contains(origin) || origins.contains("*") else {
            return response
        }
        return response.with("Access-Control-Allow-Origin", origin)
    }

    /// A browser sends its origin in lower case, without a final slash or the default port.
    private static func origin(_ given: String) -> String {
        let text = given.lowercased().dropLast(given.hasSuffix("/") ? 1 : 0)
        let port = text.hasPrefix("https:") ? ":443" : ":80"
        return String(text.dropLast(text.hasSuffix(port) ? port.count : 0))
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
