import Testing

@testable import FlotillaIO

@Suite("Where requests of users may go") struct AllowedAddressesTests {
    private func allows(_ text: String, _ allowed: AllowedAddresses = .publicOnly) throws -> Bool {
        allowed.allows(try IPNetwork(text).start)
    }

    @Test(
        "addresses of this machine, its network and nobody are refused, also inside others",
        arguments: [
            "0.0.0.0", "0.1.2.3", "10.0.0.0", "10.255.255.255", "100.64.0.1", "100.100.100.200", "127.0.0.1",
            "127.255.255.254", "169.254.169.254", "172.16.0.1", "172.31.255.255", "192.0.0.192", "192.0.2.1",
            "192.88.99.1", "192.168.0.1", "198.18.0.1", "198.19.255.255", "198.51.100.1", "203.0.113.1", "224.0.0.1",
            "239.255.255.255", "240.0.0.1", "255.255.255.255", "168.63.129.16",
            "::", "::1", "fe80::1", "fec0::1", "fc00::1", "fd00:ec2::254", "ff02::1", "2001:db8::1", "2001::1",
            "100::1",
            "5f00::1", "3fff::1",
            "::ffff:127.0.0.1", "::ffff:10.1.2.3", "::ffff:169.254.169.254", "::127.0.0.1", "::ffff:0:10.1.2.3",
            "64:ff9b::10.1.2.3", "64:ff9b::169.254.169.254", "64:ff9b:1::1", "2002:7f00:1::1", "2002:0a01:0203::1",
            "2002:a9fe:a9fe::1",
        ])
    func refused(address: String) throws { try #expect(!allows(address)) }

    @Test(
        "public addresses are allowed, and those next to the others",
        arguments: [
            "1.1.1.1", "9.255.255.255", "11.0.0.0", "100.63.255.255", "100.128.0.0", "126.255.255.255", "128.0.0.0",
            "169.253.255.255", "169.255.0.0", "172.15.255.255", "172.32.0.0", "192.167.255.255", "192.169.0.0",
            "223.255.255.255", "2606:4700::1111", "2001:4860::8888", "::ffff:1.1.1.1", "64:ff9b::1.1.1.1",
            "2002:101:101::1",
        ])
    func allowed(address: String) throws { try #expect(allows(address)) }

    @Test("what is named is allowed, in every form, and nothing beside it")
    func named() throws {
        let allowed = try AllowedAddresses(["10.1.0.0/16", "::1", "fd12::/16", "127.0.0.2"])
        for address in [
            "10.1.2.3", "::ffff:10.1.2.3", "64:ff9b::10.1.2.3", "2002:0a01:0203::1", "::1", "fd12::9", "127.0.0.2",
        ] {
            try #expect(allows(address, allowed), "\(address)")
        }
        for address in ["10.2.0.0", "10.0.255.255", "::2", "fd13::1", "127.0.0.1", "127.0.0.3"] {
            try #expect(!allows(address, allowed), "\(address)")
        }
        try #expect(allows("127.0.0.1", .all) && allows("::1", .all))
    }

    @Test("a range that is none is refused, and how one is written is said")
    func invalid() throws {
        for text in [
            "", "10", "10.0.0.0/", "10.0.0.0/33", "10.0.0.0/8/8", "10.0.0.0/-1", "::/129", "internal", "10.0.0.0/a",
        ] {
            let error = #expect(throws: NetworkError.self) { try AllowedAddresses([text]) }
            #expect(error?.message.contains("such as 10.0.0.0/8") == true, "\(text): \(error as Any)")
        }
        let error = #expect(throws: NetworkError.self) { try AllowedAddresses(["10.1.2.3/8"]) }
        #expect(error?.message.contains("use the first address of the range") == true)
    }
}
