import FlotillaIO
import Testing

@Suite struct HostNameTests {
    @Test(
        "names and addresses are taken in their usual forms",
        arguments: [
            ("db1.example.com", HostName.dns("db1.example.com")), ("DB1", .dns("db1")),
            ("xn--bcher-kva.de", .dns("xn--bcher-kva.de")),
            ("fleet_db_1", .dns("fleet_db_1")), ("1.example", .dns("1.example")), ("10.0.0.1", .address("10.0.0.1")),
            ("::1", .address("::1")), ("FD00:0:0::0001", .address("fd00::1")),
            ("::ffff:10.0.0.1", .address("::ffff:10.0.0.1")),
        ])
    func known(text: String, name: HostName) throws {
        #expect(try HostName(text) == name)
    }

    @Test(
        "what is more than a name is refused with the form that works",
        arguments: [
            ("https://db1.example.com:8001/x", "use db1.example.com"),
            ("db1.example.com:7001", "use db1.example.com"),
            ("10.0.0.1:7001", "use 10.0.0.1"), ("[fd00::1]:7001", "use fd00::1"), ("[fd00::1]", "use fd00::1"),
            ("fe80::1%eth0", "use fe80::1"), ("10.0.0.0/8", "use 10.0.0.0"),
            ("db1.example.com.", "use db1.example.com"),
            ("http://ann:secret@db1/", "use db1"),
        ])
    func surrounded(text: String, form: String) {
        let error = #expect(throws: CertificateError.self) { try HostName(text) }
        #expect(error?.description.hasSuffix(form) == true, "\(error?.description ?? "")")
    }

    @Test(
        "what is neither a name nor an address is refused with the reason",
        arguments: [
            ("*.example.com", "matches many machines"), ("bücher.de", "xn--"), ("10.0.0.256", "neither"),
            ("10.0.1", "neither"),
            ("", "neither"), (".", "neither"), ("a..b", "neither"), ("-a", "neither"), ("a-", "neither"),
            ("a b", "neither"),
            ("a,DNS:b", "neither"), ("a\nb", "neither"), (":::", "neither"), ("://", "neither"),
            (String(repeating: "a", count: 64), "neither"), (String(repeating: "a.", count: 127) + "a", "neither"),
        ])
    func refused(text: String, reason: String) {
        let error = #expect(throws: CertificateError.self) { try HostName(text) }
        #expect(error?.description.contains(reason) == true, "\(error?.description ?? "")")
    }
}
