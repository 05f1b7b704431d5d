import FlotillaPOSIX

/// A name or an address by which others reach a machine, as it stands in the machine's certificate.
package enum HostName: Hashable, Sendable, CustomStringConvertible {
    /// In lower case.
    case dns(String)
    /// IPv4 or IPv6, in the system's way to write it.
    case address(String)

    package var description: String {
        switch self {
        case .dns(let text), .address(let text): text
        }
    }

    /// - Throws: for anything else, such as a URL or `host:port`, with the form that works.
    package init(_ text: String) throws(CertificateError) {
        if let address = Self.address(text) {
            self = .address(address)
        } else if Self.isDNSName(text) {
            self = .dns(text.lowercased())
        } else {
            throw CertificateError("\"\(text)\" \(Self.reason(text))")
        }
    }

    private static func address(_ text: String) -> String? {
        for family in [AF_INET, AF_INET6] {
            var bytes = in6_addr()
            if inet_pton(family, text, &bytes) == 1 { return self.text(&bytes, family) }
        }
        return nil
    }

    /// - Parameter address: the bytes of an IPv4 or IPv6 address.
    static func text(_ address: UnsafeRawPointer, _ family: Int32) -> String? {
        var text = [CChar](repeating: 0, count: Int(INET6_ADDRSTRLEN))
        return inet_ntop(family, address, &text, socklen_t(text.count)).map { String(cString: $0) }
    }

    /// Letters, digits, hyphens, and the underscores that container networks use.
    private static func isDNSName(_ text: String) -> Bool {
        let labels = text.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        // A name whose last label is a number would be taken for an address (RFC 3696, 2).
        guard text.utf8.count <= 253, labels.last?.allSatisfy(isDigit) == false else { return false }
        return labels.allSatisfy { label in
            (1...63).contains(label.count) && label.first != UInt8(ascii: "-") && label.last != UInt8(ascii: "-")
                && label.allSatisfy { byte in
                    isDigit(byte) || (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20)
                        || byte == UInt8(ascii: "-") || byte == UInt8(ascii: "_")
                }
        }
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }

    private static func reason(_ text: String) -> String {
        if let inner = withoutSurroundings(text) { return "is not a plain host name or address: use \(inner)" }
        if text.utf8.contains(where: { $0 >= 0x80 }) {
            return "contains characters that DNS does not allow: use the name's ASCII form, which begins with xn--"
        }
        if text.contains("*") { return "matches many machines: use the names of this one" }
        return "is neither a DNS name nor an IP address, such as db1.example.com, 10.0.0.1 or fd00::1"
    }

    /// The host within a URL, `host:port` or `[address]`, or one with a prefix, a zone or a last dot.
    private static func withoutSurroundings(_ text: String) -> String? {
        var rest = Substring(text)
        if let scheme = rest.firstRange(of: "://") { rest = rest[scheme.upperBound...] }
        rest = rest.prefix { !"/?#%".contains($0) }
        if let user = rest.lastIndex(of: "@") { rest = rest[rest.index(after: user)...] }
        if rest.hasPrefix("["), let end = rest.firstIndex(of: "]") {
            rest = rest[rest.index(after: rest.startIndex)..<end]
        } else if rest.count(where: { $0 == ":" }) == 1, let colon = rest.firstIndex(of: ":") {
            rest = rest[..<colon]
        }
        if rest.hasSuffix(".") { rest.removeLast() }
        let host = String(rest)
        return host != text && (address(host) != nil || isDNSName(host)) ? host : nil
    }
}
