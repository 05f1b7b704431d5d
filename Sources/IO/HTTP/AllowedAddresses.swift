import FlotillaPOSIX

/// Where requests may go that users ask this process for. What only this machine or its own network can reach is
/// refused unless it is named: nobody is to get through this process to where they would not get themselves.
package struct AllowedAddresses: Hashable, Sendable {
    /// Refuses nothing: for servers that the operator has named.
    package static let all = AllowedAddresses(networks: [IPNetwork(start: 0, bits: 0)])

    private var networks: [IPNetwork]
    /// The command's option that allows more.
    package var option = "--jobs-allow"

    /// - Parameter networks: what is allowed beside public addresses, such as "10.0.0.0/8", "fd00::/8" or "127.0.0.1".
    package init(_ networks: [String] = []) throws(NetworkError) {
        self.networks = []
        for text in networks { self.networks.append(try IPNetwork(text)) }
    }

    private init(networks: [IPNetwork]) { self.networks = networks }

    /// Only public addresses.
    package static let publicOnly = AllowedAddresses(networks: [])

    /// - Parameter address: see `SocketAddress.number`.
    func allows(_ address: UInt128) -> Bool {
        let carried = IPNetwork.carriedIPv4(in: address)
        let isNamed = networks.contains { network in
            network.contains(address) || carried.map { network.contains($0) } ?? false
        }
        return isNamed || Self.isPublic(carried ?? address) && !Self.isOwn(carried ?? address)
    }

    /// Whether one of this machine's interfaces has the address: it leads behind its firewall, also where it is public.
    static func isOwn(_ address: UInt128) -> Bool {
        var first: UnsafeMutablePointer<ifaddrs>?
        guard getifaddrs(&first) == 0 else { return true }
        defer { freeifaddrs(first) }
        var next = first
        while let interface = next?.pointee {
            if let own = interface.ifa_addr, SocketAddress(copying: own, port: 0)?.number == address { return true }
            next = interface.ifa_next
        }
        return false
    }

    /// What to tell whoever wanted to go there.
    /// - Parameter address: as text.
    package func refusal(of address: String) -> String {
        "\(address) is a private or loopback address, which is blocked to prevent SSRF; \(option) \(address) allows it"
    }

    /// By IANA's registries of special-purpose addresses (RFC 6890), of July 2025.
    private static func isPublic(_ address: UInt128) -> Bool {
        let isIPv4 = IPNetwork.ipv4.contains(address)
        return (isIPv4 || globalUnicast.contains(address)) && !special.contains { $0.contains(address) }
    }

    private static let globalUnicast = IPNetwork(known: "2000::/3")

    private static let special = [
        "0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24",
        "192.0.2.0/24", "192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24",
        "224.0.0.0/4", "240.0.0.0/4",
        // Azure's machines are told of themselves there, at an address that looks public.
        "168.63.129.16",
        // Protocols' own, among them Teredo; documentation.
        "2001::/23", "2001:db8::/32", "3fff::/20",
    ].map { IPNetwork(known: $0) }
}

/// A range of IP addresses. IPv4 is the part of IPv6 in which addresses are mapped, ::ffff:0:0/96.
struct IPNetwork: Hashable, Sendable {
    private(set) var start: UInt128
    private var bits: Int

    static let ipv4 = IPNetwork(start: 0xFFFF << 32, bits: 96)
    /// NAT64 (RFC 6052) and 6to4 (RFC 3056) carry an IPv4 address, to which a router sends on.
    private static let nat64 = IPNetwork(known: "64:ff9b::/96")
    private static let sixToFour = IPNetwork(known: "2002::/16")

    init(start: UInt128, bits: Int) { (self.start, self.bits) = (start, bits) }

    /// - Parameter text: an address, or its first ones and their number of bits.
    init(_ text: String) throws(NetworkError) {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        let isIPv6 = parts[0].contains(":")
        let width = isIPv6 ? 128 : 32
        let bits = parts.count == 1 ? width : parts.count == 2 ? Int(parts[1]) : nil
        guard let bits, (0...width).contains(bits),
            let target = try? HostPort(isIPv6 ? "[\(parts[0])]:0" : "\(parts[0]):0"),
            let address = SocketAddress(numeric: target)
        else {
            throw NetworkError(
                .invalidAddress, "\"\(text)\" is not an address range, such as 10.0.0.0/8, fd00::/8 or 10.1.2.3")
        }
        self.init(start: address.number, bits: bits + 128 - width)
        guard self.bits == 128 || start << self.bits == 0 else {
            throw NetworkError(
                .invalidAddress,
                "\"\(text)\" has bits set after its first \(bits) bits: use the first address of the range")
        }
    }

    /// Of the source, where it is right.
    init(known text: String) {
        do { try self.init(text) } catch { preconditionFailure(error.message) }
    }

    /// Nil if the host is a name.
    static func number(of host: String) -> UInt128? { SocketAddress(numeric: HostPort(host: host, port: 0))?.number }

    func contains(_ address: UInt128) -> Bool { bits == 0 || (address ^ start) >> (128 - bits) == 0 }

    /// Nil where the address is no way to an IPv4 address.
    static func carriedIPv4(in address: UInt128) -> UInt128? {
        if nat64.contains(address) { return 0xFFFF << 32 | address & 0xFFFF_FFFF }
        if sixToFour.contains(address) { return 0xFFFF << 32 | address >> 80 & 0xFFFF_FFFF }
        return nil
    }
}
