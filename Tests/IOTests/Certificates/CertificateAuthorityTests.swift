import FlotillaIO
import Testing

@Suite struct CertificateAuthorityTests {
    private static let day: Int64 = 86_400 * 1_000_000_000
    /// The start of 2027.
    private static let now = WallTime(nanoseconds: 1_798_761_600 * 1_000_000_000)

    private func time(days: Int64) -> WallTime { WallTime(nanoseconds: Self.now.nanoseconds + days * Self.day) }

    @Test("an authority signs for ten years, and comes back from what is kept of it")
    func authority() throws {
        let authority = try CertificateAuthority(cluster: 0x7F3A, now: Self.now)
        let summary = CertificateSummary(authority.certificate)
        #expect(summary.isAuthority)
        #expect((summary.subject, summary.issuer) == ("Flotilla CA 7f3a", "Flotilla CA 7f3a"))
        #expect((summary.cluster, summary.identity) == (0x7F3A, nil))
        #expect(summary.notBefore.nanoseconds == Self.now.nanoseconds - 3_600 * 1_000_000_000)
        #expect(summary.notAfter == time(days: 3_650))
        #expect(authority.certificate.isSigned(by: authority.certificate))

        let kept = try CertificateAuthority(
            certificate: Certificate(pem: authority.certificate.pem()), key: PrivateKey(pem: authority.key.pem()))
        #expect(kept.cluster == 0x7F3A)
        #expect(try String(decoding: kept.key.pem(), as: UTF8.self).hasPrefix("-----BEGIN PRIVATE KEY-----\n"))
    }

    @Test("a node's certificate has its names and those of the machine itself, each once")
    func node() throws {
        let authority = try CertificateAuthority(cluster: 0x7F3A, now: Self.now)
        let names: [HostName] = [
            .address("10.0.0.1"), .dns("db1.example.com"), .dns("localhost"), .address("10.0.0.1"),
        ]
        let (certificate, key) = try authority.issue(.node(1), names: names, days: 365, now: Self.now)
        let summary = try CertificateSummary(pem: certificate.pem())
        #expect(summary.names == ["db1.example.com", "localhost", "10.0.0.1", "127.0.0.1", "::1"])
        #expect(summary.identity == CertificateIdentity(cluster: 0x7F3A, .node(1)))
        #expect((summary.subject, summary.issuer, summary.isAuthority) == ("node-1", "Flotilla CA 7f3a", false))
        #expect(summary.notAfter == time(days: 365))
        #expect(key.belongs(to: certificate))
        #expect(!authority.key.belongs(to: certificate))
        #expect(certificate.isSigned(by: authority.certificate))
        // Another authority with the same name has another key.
        #expect(try !certificate.isSigned(by: CertificateAuthority(cluster: 0x7F3A, now: Self.now).certificate))
    }

    @Test("a node's and a client's certificate pass OpenSSL's strictest check, as browsers and newer Pythons make it")
    func strict() async throws {
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        let files = CertificateFolder(directory)
        let authority = try CertificateAuthority(cluster: 0x7F3A, now: .now)
        let (node, nodeKey) = try authority.issue(.node(1), days: 365, now: .now)
        let (client, clientKey) = try authority.issue(.client(name: "ann", role: .reader), days: 365, now: .now)
        try files.write(
            [.init("ca.crt", try authority.certificate.pem())] + files.files("node", node, nodeKey)
                + files.files("client", client, clientKey), overwrites: false)
        let verify = "cd \(directory) && openssl verify -x509_strict -CAfile ca.crt"
        let answers = await offPool {
            run(
                "{ \(verify) -purpose sslserver -verify_ip 127.0.0.1 node.crt; \(verify) -purpose sslclient client.crt; } 2>&1"
            )
        }
        #expect(answers == "node.crt: OK\nclient.crt: OK\n")
    }

    @Test("a client's certificate has its role and no names")
    func client() throws {
        let authority = try CertificateAuthority(cluster: 1, now: Self.now)
        let (certificate, _) = try authority.issue(.client(name: "alice", role: .worker), days: 1, now: Self.now)
        let summary = CertificateSummary(certificate)
        #expect(summary.names.isEmpty)
        #expect(summary.uris == ["spiffe://1/role/worker/alice"])
        #expect(throws: CertificateError.self) {
            try authority.issue(.client(name: "a/b", role: .worker), days: 1, now: Self.now)
        }
    }

    @Test("nothing is signed for longer than the authority, and nothing after its end")
    func end() throws {
        let authority = try CertificateAuthority(cluster: 1, now: Self.now)
        let (certificate, _) = try authority.issue(.node(1), days: 365, now: time(days: 3_600))
        #expect(CertificateSummary(certificate).notAfter == time(days: 3_650))
        let error = #expect(throws: CertificateError.self) {
            try authority.issue(.node(1), days: 365, now: time(days: 3_650))
        }
        #expect(error?.description.contains("expired on 2036-12-29") == true, "\(error?.description ?? "")")
    }

    @Test("a certificate is to be renewed in its last thirty days")
    func renewal() throws {
        let authority = try CertificateAuthority(cluster: 1, now: Self.now)
        let summary = CertificateSummary(try authority.issue(.node(1), days: 365, now: Self.now).certificate)
        #expect(!summary.endsSoon(at: time(days: 334)))
        #expect(summary.endsSoon(at: time(days: 335)))
        #expect(summary.endsSoon(at: time(days: 400)))
    }

    @Test("only an authority of a cluster with its own key signs")
    func notAnAuthority() throws {
        let authority = try CertificateAuthority(cluster: 1, now: Self.now)
        let node = try authority.issue(.node(1), days: 365, now: Self.now)
        #expect(throws: CertificateError("node-1 may not sign certificates")) {
            try CertificateAuthority(certificate: node.certificate, key: node.key)
        }
        #expect(throws: CertificateError("the key does not match the certificate of Flotilla CA 1")) {
            try CertificateAuthority(certificate: authority.certificate, key: node.key)
        }
    }

    @Test("a certificate of somebody else is shown as it is, and stands for nobody here")
    func outsideCertificate() throws {
        let summary = try CertificateSummary(pem: Array(CertificateSamples.odd.utf8))
        #expect(summary.subject == #"CN=a\0Ab,O=Example\, Inc."#)
        #expect(summary.names == ["a.example.com", "fd00::1", "10.0.0.1"])
        #expect(summary.uris == ["spiffe://7f/node/1", "https://example.com"])
        #expect((summary.identity, summary.cluster) == (nil, nil))
        #expect(summary.notAfter == WallTime(nanoseconds: .max))
        #expect(!summary.endsSoon(at: Self.now))
    }

    @Test(
        "what is no certificate or no key is named, and a password is not asked for",
        arguments: ["", "x", "-----BEGIN"])
    func unreadable(text: String) throws {
        #expect(throws: CertificateError.self) { try Certificate(pem: Array(text.utf8)) }
        #expect(throws: CertificateError.self) { try PrivateKey(pem: Array(text.utf8)) }
        let error = #expect(throws: CertificateError.self) {
            try PrivateKey(pem: Array(CertificateSamples.encryptedKey.utf8))
        }
        #expect(error?.description.contains("has a password") == true, "\(error?.description ?? "")")
    }
}
