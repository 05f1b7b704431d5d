import Testing

@testable import FlotillaIO

@Suite struct TLSCredentialsTests {
    private func load(_ directory: String, _ certificate: String, _ key: String, _ ca: String = "ca.crt") throws
        -> TLSCredentials
    {
        try TLSCredentials(
            certificate: "\(directory)/\(certificate)", key: "\(directory)/\(key)", authorities: "\(directory)/\(ca)")
    }

    @Test("files that cannot be used are named, with what to do")
    func refused() throws {
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        let certificates = try TestCertificates.make()
        try certificates.write(to: directory)
        let node = try #require(certificates.files["node.crt"])
        try put(try #require(certificates.files["node.key"]), at: "\(directory)/open.key", mode: 0o640)
        try put(Array("nothing\n".utf8), at: "\(directory)/empty.crt")
        try put(Array(node.prefix(node.count / 2)), at: "\(directory)/cut.crt")
        run("openssl pkey -in \(directory)/node.key -aes128 -passout pass:abcd -out \(directory)/locked.key 2>&1")
        run(
            "openssl req -x509 -newkey rsa:1024 -nodes -subj /CN=weak -keyout \(directory)/weak.key "
                + "-out \(directory)/weak.crt 2>&1")
        let cases: [(certificate: String, key: String, ca: String, code: TLSCredentialsError.Code, says: String)] = [
            ("none.crt", "node.key", "ca.crt", .unreadable, "none.crt cannot be read: No such file or directory"),
            (".", "node.key", "ca.crt", .unreadable, "is not a file of certificates or keys"),
            ("empty.crt", "node.key", "ca.crt", .notPEM, "empty.crt contains no PEM certificate"),
            ("node.key", "node.key", "ca.crt", .notPEM, "node.key contains no PEM certificate"),
            ("cut.crt", "node.key", "ca.crt", .notPEM, "certificate 1 in \(directory)/cut.crt is damaged"),
            ("node.crt", "node.crt", "ca.crt", .notPEM, "node.crt contains no valid PEM key"),
            ("node.crt", "none.key", "ca.crt", .unreadable, "none.key cannot be read"),
            ("node.crt", "open.key", "ca.crt", .exposedKey, "chmod 600 \(directory)/open.key"),
            ("node.crt", "locked.key", "ca.crt", .encryptedKey, "locked.key has a password"),
            ("node.crt", "rsa.key", "ca.crt", .foreignKey, "rsa.key does not belong to the certificate"),
            ("node.crt", "node.key", "empty.crt", .notPEM, "empty.crt contains no PEM certificate"),
            ("weak.crt", "weak.key", "ca.crt", .refused, "key too small; use a key of 2048 bits"),
        ]
        for (certificate, key, ca, code, says) in cases {
            let error = #expect(throws: TLSCredentialsError.self) { try load(directory, certificate, key, ca) }
            #expect(
                error?.code == code && error?.message.contains(says) == true, "\(certificate), \(key): \(error as Any)")
        }
    }

    @Test("files of any CA and any editor are taken as they are")
    func taken() throws {
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        let files = try TestCertificates.make().files
        try TestCertificates.make().write(to: directory)
        func text(_ name: String) throws -> String { String(decoding: try #require(files[name]), as: UTF8.self) }
        let edited = "\u{FEFF}" + "Our node\n\(try text("node.crt"))\nIssuer\n\(try text("ca.crt"))"
        try put(Array(edited.replacing("\n", with: "\r\n").utf8), at: "\(directory)/edited.crt")
        try put(Array("\u{FEFF}\(try text("node.key"))".utf8), at: "\(directory)/edited.key")
        try put(Array((try text("between.crt") + text("deep.crt")).utf8), at: "\(directory)/reversed.crt")
        // As "openssl ecparam -genkey" writes it.
        let parameters = run("openssl ecparam -name prime256v1")
        #expect(parameters.hasPrefix("-----BEGIN EC PARAMETERS-----"))
        try put(Array((parameters + text("node.key")).utf8), at: "\(directory)/parameters.key")
        #expect(try load(directory, "edited.crt", "edited.key", "edited.crt").chain.count == 2)
        #expect(try load(directory, "node.crt", "parameters.key").chain.count == 1)
        #expect(try load(directory, "rsa.crt", "rsa.key").chain.count == 1)
        let reversed = try load(directory, "reversed.crt", "deep.key")
        #expect(PeerCertificate(try #require(reversed.chain.first).pointer).commonName == "deep")
        let expired = try load(directory, "expired.crt", "expired.key")
        #expect(expired.notBefore == WallTime(rfc3339: "2020-01-01"))
        #expect(expired.notAfter == WallTime(rfc3339: "2021-01-01"))
    }

    @Test("a certificate's names are read, each of its kind")
    func names() throws {
        let credentials = try TestCertificates.make().credentials("node")
        let certificate = PeerCertificate(try #require(credentials.chain.first).pointer)
        #expect(certificate.commonName == "node")
        #expect(certificate.dnsNames == ["localhost", "node.test"])
        #expect(certificate.ipAddresses == ["127.0.0.1", "::1"])
        #expect(certificate.uris == ["flotilla://node/n1"])
        #expect(certificate.notAfter == WallTime(rfc3339: "2099-01-01"))
    }
}
