/// An egress proxy that requests are sent through.
///
/// By default the sender resolves the receiver's name, checks the address, and asks the proxy for a tunnel to that address.
/// A proxy that resolved the name again could get another answer, and connect to a blocked address.
package struct OutgoingProxy: Hashable, Sendable {
    /// May contain credentials, so it is never shown.
    let text: String
    let url: OutgoingURL
    /// The proxy gets host names, and is responsible for where they lead.
    let resolvesNames: Bool
    private let bypassed: [Bypass]

    private enum Bypass: Hashable {
        case network(IPNetwork)
        case domain(String)
    }

    /// - Parameter bypassing: domains, which include their subdomains, and address ranges that are reached directly.
    package init(_ text: String, resolvesNames: Bool = false, bypassing: [String] = []) throws(NetworkError) {
        guard let url = try? OutgoingURL(text) else {
            throw NetworkError(.invalidAddress, "the proxy's URL is not valid: expected http://host:port")
        }
        (self.text, self.url, self.resolvesNames) = (text, url, resolvesNames)
        var bypassed: [Bypass] = []
        for entry in bypassing {
            let domain = entry.lowercased().trimmingPrefix("*.").trimmingPrefix(".")
            let isDomain = domain.utf8.allSatisfy { "abcdefghijklmnopqrstuvwxyz0123456789-_.".utf8.contains($0) }
            if isDomain, domain.contains(where: \.isLetter) {
                bypassed.append(.domain(String(domain)))
            } else if let network = try? IPNetwork(entry) {
                bypassed.append(.network(network))
            } else {
                throw NetworkError(.invalidAddress, "\"\(entry)\" is neither a domain nor an address range")
            }
        }
        self.bypassed = bypassed
    }

    /// Address ranges match only URLs that contain an address.
    func serves(_ target: OutgoingURL) -> Bool {
        !bypassed.contains { entry in
            switch entry {
            case .domain(let domain): target.host == domain || target.host.hasSuffix("." + domain)
            case .network(let network): IPNetwork.number(of: target.host).map(network.contains) ?? false
            }
        }
    }
}

/// A sender's allowed addresses, proxy and trusted CAs.
package struct OutgoingRoute: Sendable {
    package var addresses: AllowedAddresses
    /// Replaces the system's authorities.
    package var certificates: HTTPClient.Certificates?
    /// A PEM file of authorities that are trusted in addition to the system's.
    package var extraAuthorities: String?
    package var proxy: OutgoingProxy?

    package init(to addresses: AllowedAddresses = .publicOnly, certificates: HTTPClient.Certificates? = nil) {
        (self.addresses, self.certificates) = (addresses, certificates)
    }
}
