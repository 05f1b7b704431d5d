import CCrypto

/// An X.509 certificate revocation list (CRL) of one CA (RFC 5280, section 5).
package struct RevocationList: Sendable {
    private let object: OpenSSLObject

    private init(_ owned: OpaquePointer) { object = OpenSSLObject(owned: owned, free: X509_CRL_free) }

    /// - Parameter bytes: one or more lists in PEM, or one in DER.
    /// - Throws: unless there is at least one list, and all are complete.
    package static func all(in bytes: [UInt8]) throws(CertificateError) -> [RevocationList] {
        defer { ERR_clear_error() }
        if let list = OpenSSLObject.read(bytes, { d2i_X509_CRL_bio($0, nil) }) { return [RevocationList(list)] }
        ERR_clear_error()
        var lists: [RevocationList] = []
        _ = OpenSSLObject.read(bytes) { source in
            while let list = PEM_read_bio_X509_CRL(source, nil, nil, nil) { lists.append(RevocationList(list)) }
            return nil
        }
        // OpenSSL skips a block whose first line is damaged, so the first and last lines are counted.
        let lines = bytes.split(separator: UInt8(ascii: "\n")).map { String(decoding: $0, as: UTF8.self) }
        let blocks = ["-----BEGIN X", "-----END X"].map { mark in lines.count { $0.contains(mark) } }.max() ?? 0
        guard lists.count >= blocks else { throw CertificateError("a revocation list in it is damaged") }
        guard !lists.isEmpty else { throw CertificateError("it contains no revocation list in PEM or DER") }
        return lists
    }

    package func pem() throws(CertificateError) -> [UInt8] {
        guard let bytes = OpenSSLObject.written({ PEM_write_bio_X509_CRL($0, object.pointer) }) else {
            throw CertificateError("the revocation list cannot be written: \(OpenSSLObject.lastFailure())")
        }
        return bytes
    }

    package var issuer: String { CertificateSummary.text(X509_CRL_get_issuer(object.pointer)) }

    /// The time by which the CA has promised a newer list.
    package var nextUpdate: WallTime? { X509_CRL_get0_nextUpdate(object.pointer).map { WallTime(asn1: $0) } }

    package var revoked: [CertificateID] {
        guard let entries = X509_CRL_get_REVOKED(object.pointer) else { return [] }
        let issuer = issuer
        return (0..<OPENSSL_sk_num(entries)).map { index in
            let entry = OpaquePointer(OPENSSL_sk_value(entries, index))
            return CertificateID(issuer: issuer, serial: SerialNumber(asn1: X509_REVOKED_get0_serialNumber(entry)))
        }
    }

    /// Whether one of these CAs has signed the list.
    /// - Throws: if the list names one of them as its issuer, but the signature is wrong.
    package func isIssued(byOneOf authorities: [Certificate]) throws(CertificateError) -> Bool {
        defer { ERR_clear_error() }
        let named = authorities.filter { flotilla_crl_names_issuer(object.pointer, $0.pointer) == 1 }
        guard !named.isEmpty else { return false }
        guard named.contains(where: { X509_CRL_verify(object.pointer, X509_get0_pubkey($0.pointer)) == 1 }) else {
            throw CertificateError("the revocation list of \(issuer) has an invalid signature")
        }
        return true
    }

    /// Signs a list with one more certificate.
    /// - Parameter former: the CA's current list, whose entries are kept.
    package init(
        revoking serial: SerialNumber, after former: RevocationList?, by authority: CertificateAuthority, now: WallTime
    ) throws(CertificateError) {
        let issuer = authority.certificate.pointer
        let time = ASN1_TIME_set(nil, Int(now.nanoseconds / 1_000_000_000))
        defer { ASN1_TIME_free(time) }
        let draft = if let former { X509_CRL_dup(former.object.pointer) } else { X509_CRL_new() }
        // Nothing reissues the list on a schedule, so it lasts as long as its CA.
        guard let list = OpenSSLObject(draft, free: X509_CRL_free), time != nil,
            X509_CRL_set_version(list.pointer, Int(X509_CRL_VERSION_2)) == 1,
            X509_CRL_set_issuer_name(list.pointer, X509_get_subject_name(issuer)) == 1,
            X509_CRL_set1_lastUpdate(list.pointer, time) == 1,
            X509_CRL_set1_nextUpdate(list.pointer, X509_get0_notAfter(issuer)) == 1,
            Self.add(serial, revokedAt: time, to: list.pointer), X509_CRL_sort(list.pointer) == 1,
            flotilla_crl_set_extensions(list.pointer, issuer) == 1,
            X509_CRL_sign(list.pointer, authority.key.pointer, EVP_sha256()) > 0
        else { throw CertificateError("cannot create the revocation list: \(OpenSSLObject.lastFailure())") }
        object = list
    }

    private static func add(
        _ serial: SerialNumber, revokedAt time: UnsafeMutablePointer<ASN1_TIME>?, to list: OpaquePointer
    ) -> Bool {
        guard let number = s2i_ASN1_INTEGER(nil, "0x\(serial)") else { return false }
        defer { ASN1_INTEGER_free(number) }
        guard let entry = X509_REVOKED_new() else { return false }
        guard X509_REVOKED_set_serialNumber(entry, number) == 1, X509_REVOKED_set_revocationDate(entry, time) == 1,
            X509_CRL_add0_revoked(list, entry) == 1
        else {
            X509_REVOKED_free(entry)
            return false
        }
        return true
    }
}
