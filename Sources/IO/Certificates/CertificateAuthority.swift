import CCrypto

/// Signs the certificates of one cluster's nodes and clients.
package struct CertificateAuthority: Sendable {
    /// How long an authority signs: a new one has to reach every machine.
    private static let authorityDays = 3_650

    package let certificate: Certificate
    package let key: PrivateKey
    package let cluster: UInt64
    private let notAfter: WallTime

    /// A new authority, whose certificate has to be brought to each machine.
    package init(cluster: UInt64, now: WallTime) throws(CertificateError) {
        let key = try PrivateKey.generate()
        let draft = CertificateDraft(
            subject: "Flotilla CA \(ClusterName.text(cluster))", now: now, days: Self.authorityDays,
            extensions: [
                (NID_basic_constraints, "critical,CA:TRUE,pathlen:0"), (NID_key_usage, "critical,keyCertSign,cRLSign"),
                (NID_subject_alt_name, "URI:\(CertificateIdentity.authorityURI(cluster: cluster))"),
            ])
        try self.init(certificate: try draft.signed(for: key, by: nil), key: key)
    }

    /// An authority that was kept.
    /// - Throws: if these are not an authority of a cluster and its key.
    package init(certificate: Certificate, key: PrivateKey) throws(CertificateError) {
        let summary = CertificateSummary(certificate)
        guard summary.isAuthority else { throw CertificateError("\(summary.subject) may not sign certificates") }
        guard let cluster = summary.cluster else {
            throw CertificateError(
                "\(summary.subject) contains no cluster ID: create the CA with 'flotilla certs create-ca'")
        }
        guard key.belongs(to: certificate) else {
            throw CertificateError("the key does not match the certificate of \(summary.subject)")
        }
        (self.certificate, self.key, self.cluster, notAfter) = (certificate, key, cluster, summary.notAfter)
    }

    /// A certificate with a new key of its own.
    /// - Parameters:
    ///   - names: by which a node is reached; it is always also good for the machine itself.
    ///   - days: how long it is good, unless the authority ends before.
    /// - Throws: also if the subject is none, or the authority has ended.
    package func issue(
        _ subject: CertificateIdentity.Subject, names: [HostName] = [], days: Int, now: WallTime
    ) throws(CertificateError) -> (certificate: Certificate, key: PrivateKey) {
        guard let identity = CertificateIdentity(cluster: cluster, subject) else {
            throw CertificateError("\(subject) cannot have a certificate")
        }
        let uri = "URI:\(identity.uri)"
        switch subject {
        case .node:
            return try issue(
                subject.name, [uri] + Self.alternatives(names), usage: "serverAuth,clientAuth", days: days, now: now)
        case .client: return try issue(subject.name, [uri], usage: "clientAuth", days: days, now: now)
        }
    }

    /// The same for a proxy: it proves by which names it is reached, and is nobody in the cluster.
    package func issueProxy(
        names: [HostName], days: Int, now: WallTime
    ) throws(CertificateError) -> (certificate: Certificate, key: PrivateKey) {
        try issue("proxy", Self.alternatives(names), usage: "serverAuth", days: days, now: now)
    }

    private func issue(
        _ subject: String, _ alternatives: [String], usage: String, days: Int, now: WallTime
    ) throws(CertificateError) -> (certificate: Certificate, key: PrivateKey) {
        guard now < notAfter else {
            throw CertificateError(
                "the CA expired on \(notAfter.rfc3339.prefix(10)): create a new one with 'flotilla certs create-ca'"
            )
        }
        let draft = CertificateDraft(
            subject: subject, now: now, days: days, end: notAfter,
            extensions: [
                (NID_basic_constraints, "critical,CA:FALSE"), (NID_key_usage, "critical,digitalSignature"),
                (NID_ext_key_usage, usage), (NID_subject_alt_name, alternatives.joined(separator: ",")),
            ])
        let key = try PrivateKey.generate()
        return (try draft.signed(for: key, by: self), key)
    }

    private static func alternatives(_ names: [HostName]) -> [String] {
        withLoopback(names).map { host in
            switch host {
            case .dns(let text): "DNS:\(text)"
            case .address(let text): "IP:\(text)"
            }
        }
    }

    /// Each name once, with those by which programs on the machine itself reach a node.
    private static func withLoopback(_ names: [HostName]) -> [HostName] {
        var known: Set<HostName> = []
        return (names + [.dns("localhost"), .address("127.0.0.1"), .address("::1")]).filter {
            known.insert($0).inserted
        }
    }
}

/// A certificate that is to be signed.
private struct CertificateDraft {
    var subject: String
    var now: WallTime
    var days: Int
    /// When the authority ends.
    var end = WallTime(nanoseconds: .max)
    /// As x509v3_config(5) writes them.
    var extensions: [(id: Int32, value: String)]

    /// - Parameter authority: nil for one that signs itself.
    func signed(for key: PrivateKey, by authority: CertificateAuthority?) throws(CertificateError) -> Certificate {
        guard let object = OpenSSLObject(X509_new(), free: X509_free),
            fill(object.pointer, key, issuer: authority?.certificate.object.pointer ?? object.pointer),
            X509_sign(object.pointer, (authority?.key ?? key).object.pointer, EVP_sha256()) > 0
        else { throw CertificateError("cannot create the certificate: \(OpenSSLObject.lastFailure())") }
        return Certificate(object: object)
    }

    private func fill(_ certificate: OpaquePointer, _ key: PrivateKey, issuer: OpaquePointer) -> Bool {
        // Clocks of machines differ: it begins an hour ago.
        let seconds = Int(now.nanoseconds / 1_000_000_000)
        let begin = seconds - 3_600
        let last = min(seconds + days * 86_400, Int(end.nanoseconds / 1_000_000_000))
        guard X509_set_version(certificate, Int(X509_VERSION_3)) == 1, setSerialNumber(certificate),
            ASN1_TIME_set(X509_getm_notBefore(certificate), begin) != nil,
            ASN1_TIME_set(X509_getm_notAfter(certificate), last) != nil,
            X509_NAME_add_entry_by_NID(
                X509_get_subject_name(certificate), NID_commonName, MBSTRING_UTF8, subject, -1, -1, 0) == 1,
            X509_set_issuer_name(certificate, X509_get_subject_name(issuer)) == 1,
            X509_set_pubkey(certificate, key.object.pointer) == 1
        else { return false }
        // The keys' ids let a reader find the right one of two authorities with one name.
        let ids = [(NID_subject_key_identifier, "hash"), (NID_authority_key_identifier, "keyid:always")]
        return (ids + extensions).allSatisfy { flotilla_add_extension(certificate, issuer, $0.0, $0.1) == 1 }
    }

    /// 127 random bits, of which the first is set: positive, and never the same twice.
    private func setSerialNumber(_ certificate: OpaquePointer) -> Bool {
        guard let number = BN_new() else { return false }
        defer { BN_free(number) }
        return BN_rand(number, 127, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1
            && BN_to_ASN1_INTEGER(number, X509_get_serialNumber(certificate)) != nil
    }
}
