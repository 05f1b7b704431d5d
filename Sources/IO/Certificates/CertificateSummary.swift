import CCrypto

/// What people and programs want to know of a certificate.
package struct CertificateSummary: Hashable, Sendable {
    /// The name of whom it is for, such as "node-1". Only for people: `identity` counts.
    package let subject: String
    package let id: CertificateID
    /// The DNS names and IP addresses that it is good for.
    package let names: [String]
    package let uris: [String]
    /// Whether it may sign others.
    package let isAuthority: Bool
    package let notBefore: WallTime
    package let notAfter: WallTime

    /// The name of who has signed it.
    package var issuer: String { id.issuer }

    /// The node or client of a cluster; nil for an authority, and for a certificate that is not of this kind.
    package var identity: CertificateIdentity? { isAuthority ? nil : CertificateIdentity(uris: uris) }

    /// The cluster that it is for, or signs for.
    package var cluster: UInt64? {
        isAuthority ? CertificateIdentity.cluster(authorityURIs: uris) : identity?.cluster
    }

    /// How long before its end a certificate is to be renewed.
    package static let warningTime = Duration.seconds(30 * 86_400)

    /// Whether it has ended, or does within `warningTime`.
    package func endsSoon(at now: WallTime) -> Bool {
        .nanoseconds(notAfter.nanoseconds) - .nanoseconds(now.nanoseconds) <= Self.warningTime
    }

    /// - Parameter pem: PEM text; the first certificate in it counts.
    package init(pem: [UInt8]) throws(CertificateError) { self.init(try Certificate(pem: pem)) }

    package init(_ certificate: Certificate) {
        let pointer = certificate.object.pointer
        subject = Self.text(X509_get_subject_name(pointer))
        id = CertificateID(certificate: pointer)
        // 1 is an authority of X.509 version 3; other values stand for what old certificates leave open.
        isAuthority = X509_check_ca(pointer) == 1
        notBefore = WallTime(asn1: X509_get0_notBefore(pointer))
        notAfter = WallTime(asn1: X509_get0_notAfter(pointer))
        let alternative = PeerCertificate(pointer)
        (names, uris) = (alternative.dnsNames + alternative.ipAddresses, alternative.uris)
        ERR_clear_error()
    }

    static func text(_ name: OpaquePointer?) -> String {
        let bytes = OpenSSLObject.written { flotilla_write_name($0, name) } ?? []
        let text = String(decoding: bytes, as: UTF8.self)
        // A common name alone needs no "CN=".
        return text.hasPrefix("CN=") && text.count(where: { $0 == "=" }) == 1 ? String(text.dropFirst(3)) : text
    }
}
