import FlotillaIO
import Testing

@Suite("Revocation lists")
struct RevocationListTests {
    /// A folder with a CA, node 1 and the clients ann and bob.
    private func withFolder(_ body: (CertificateFolder) throws -> Void) throws {
        let folder = CertificateFolder(try temporaryDirectory())
        defer { removeDirectory(folder.path) }
        let authority = try CertificateAuthority(cluster: 0x7F3A, now: .now)
        var files = try folder.files("ca", authority.certificate, authority.key)
        let subjects: [CertificateIdentity.Subject] = [
            .node(1), .client(name: "ann", role: .admin), .client(name: "bob", role: .admin),
        ]
        for subject in subjects {
            let (certificate, key) = try authority.issue(subject, days: 2, now: .now)
            files += try folder.files(subject.name, certificate, key)
        }
        try folder.write(files, overwrites: false)
        try body(folder)
    }

    private func id(_ client: String, in folder: CertificateFolder) throws -> CertificateID {
        try CertificateSummary(pem: folder.read("client-\(client).crt")).id
    }

    private func revocations(_ file: String = "ca.crl", in folder: CertificateFolder) throws -> Revocations {
        let credentials = try TLSCredentials(
            certificate: folder.path(of: "node-1.crt"), key: folder.path(of: "node-1.key"),
            authorities: folder.path(of: "ca.crt"))
        return try Revocations(file: folder.path(of: file), trusting: credentials)
    }

    @Test("openssl verifies our list, and refuses only the certificates in it")
    func ours() throws {
        try withFolder { folder in
            let ann = try id("ann", in: folder)
            #expect(try folder.revoke(ann.serial, now: .now))
            #expect(try !folder.revoke(ann.serial, now: .now))
            #expect(try folder.revoke(try #require(SerialNumber("80")), now: .now))
            let found = try revocations(in: folder).certificates
            #expect(found.count == 2 && found.contains(ann))
            let verify = "cd \(folder.path); openssl verify -crl_check -CAfile ca.crt -CRLfile ca.crl"
            #expect(run("\(verify) client-ann.crt 2>&1").contains("certificate revoked"))
            #expect(run("\(verify) client-bob.crt 2>&1").contains("OK"))
            #expect(run("openssl crl -noout -crlnumber -in \(folder.path(of: "ca.crl"))") == "crlNumber=0x02\n")
        }
    }

    @Test("a list from openssl is read in PEM and in DER, and can be extended")
    func theirs() throws {
        try withFolder { folder in
            let settings = "[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\n"
            try put(Array(settings.utf8), at: folder.path(of: "ca.cnf"))
            let ca = "openssl ca -config ca.cnf -cert ca.crt -keyfile ca.key"
            let output = run(
                """
                exec 2>&1; cd \(folder.path); : > index
                \(ca) -revoke client-ann.crt; \(ca) -gencrl -crldays 1 -out ca.crl
                openssl crl -in ca.crl -outform DER -out der.crl
                """)
            let (ann, bob) = (try id("ann", in: folder), try id("bob", in: folder))
            for file in ["ca.crl", "der.crl"] {
                #expect(try revocations(file, in: folder).certificates == [ann], "\(output)")
            }
            #expect(try folder.revoke(bob.serial, now: .now))
            #expect(try revocations(in: folder).certificates == [ann, bob])
        }
    }

    @Test("a list that is empty, cut off or altered is neither used nor overwritten")
    func damaged() throws {
        try withFolder { folder in
            let serial = try id("ann", in: folder).serial
            #expect(try folder.revoke(serial, now: .now))
            let good = try folder.read("ca.crl")
            run("cd \(folder.path); openssl crl -in ca.crl -outform DER -out der.crl")
            var altered = try folder.read("der.crl")
            altered[altered.count - 1] ^= 1
            let cut = Array(good.dropLast(60))
            let versions: [[UInt8]] = [[], cut, good + cut, good + Array(good.dropFirst(8)), altered]
            for bytes in versions {
                try put(bytes, at: folder.path(of: "ca.crl"))
                #expect(throws: TLSCredentialsError.self) { try revocations(in: folder) }
                #expect(throws: CertificateError.self) { try folder.revoke(serial, now: .now) }
                #expect(try folder.read("ca.crl") == bytes)
            }
        }
    }

    @Test("the list of an untrusted CA with the same name is ignored and reported")
    func foreign() throws {
        try withFolder { folder in
            let ann = try id("ann", in: folder)
            let other = try CertificateAuthority(cluster: 0x7F3A, now: .now)
            let list = try RevocationList(revoking: ann.serial, after: nil, by: other, now: .now)
            try put(try list.pem(), at: folder.path(of: "ca.crl"))
            let found = try revocations(in: folder)
            #expect(found.certificates.isEmpty && found.unknownIssuers == ["Flotilla CA 7f3a"])
        }
    }

    @Test("a serial number is read as openssl prints it, with or without colons")
    func serialNumbers() {
        for text in ["0A1F", "a1f", "00:0a:1f"] { #expect(SerialNumber(text)?.description == "0A1F") }
        for text in ["", "0", "-1", "0x1f", "g", String(repeating: "f", count: 41)] {
            #expect(SerialNumber(text) == nil, "\(text)")
        }
    }
}
