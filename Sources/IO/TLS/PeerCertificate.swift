import CCrypto
import FlotillaPOSIX

/// The identity of a connection's peer, as certified by a trusted CA.
public struct PeerCertificate: Hashable, Sendable {
    /// The subject's common name.
    public var commonName: String?
    /// The DNS names, such as "node1.example.org" or "*.example.org".
    public var dnsNames: [String] = []
    /// The IP addresses, such as "10.0.0.1" or "fd00::1".
    public var ipAddresses: [String] = []
    /// The URIs, such as "spiffe://example.org/worker".
    public var uris: [String] = []
    /// When it expires.
    public var notAfter: WallTime
    /// Nil unless it comes from a handshake.
    package var id: CertificateID?

    /// For tests and simulations; a connection's own comes from its handshake.
    public init(commonName: String?, notAfter: WallTime) {
        self.commonName = commonName
        self.notAfter = notAfter
    }

    init(_ certificate: OpaquePointer) {
        notAfter = WallTime(asn1: X509_get0_notAfter(certificate))
        id = CertificateID(certificate: certificate)
        if let subject = X509_get_subject_name(certificate) {
            let index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1)
            if index >= 0 { commonName = Self.text(X509_NAME_ENTRY_get_data(X509_NAME_get_entry(subject, index))) }
        }
        guard let names = X509_get_ext_d2i(certificate, NID_subject_alt_name, nil, nil) else { return }
        let list = OpaquePointer(names)
        defer { GENERAL_NAMES_free(list) }
        for index in 0..<OPENSSL_sk_num(list) {
            let name = OPENSSL_sk_value(list, index).assumingMemoryBound(to: GENERAL_NAME.self)
            switch name.pointee.type {
            case GEN_DNS: Self.text(name.pointee.d.dNSName).map { dnsNames.append($0) }
            // One that cannot be read still counts: an identity has to be the only one.
            case GEN_URI: uris.append(Self.text(name.pointee.d.uniformResourceIdentifier) ?? "")
            case GEN_IPADD: Self.address(name.pointee.d.iPAddress).map { ipAddresses.append($0) }
            default: break
            }
        }
    }

    /// The first names, for messages. Anybody may have written them into a certificate that is refused.
    var names: String {
        let all = dnsNames + ipAddresses + uris
        let shown = all.isEmpty ? commonName ?? "nobody" : all.prefix(5).joined(separator: ", ")
        let clean = shown.unicodeScalars.prefix(200).map { $0.properties.generalCategory == .control ? "?" : $0 }
        return String(String.UnicodeScalarView(clean))
            + (all.count > 5 || shown.unicodeScalars.count > 200 ? "..." : "")
    }

    /// Nil where there is a zero byte: such a name is made to be taken for another.
    private static func text(_ string: UnsafePointer<ASN1_STRING>?) -> String? {
        var bytes: UnsafeMutablePointer<UInt8>?
        let count = ASN1_STRING_to_UTF8(&bytes, string)
        guard count >= 0, let bytes else { return nil }
        defer { CRYPTO_free(bytes, nil, 0) }
        let text = UnsafeBufferPointer(start: bytes, count: Int(count))
        return text.contains(0) ? nil : String(validating: text, as: UTF8.self)
    }

    private static func address(_ string: UnsafePointer<ASN1_STRING>?) -> String? {
        let family: Int32
        switch ASN1_STRING_length(string) {
        case 4: family = AF_INET
        case 16: family = AF_INET6
        default: return nil
        }
        return withUnsafeTemporaryAllocation(of: CChar.self, capacity: Int(INET6_ADDRSTRLEN)) { buffer in
            inet_ntop(family, ASN1_STRING_get0_data(string), buffer.baseAddress, socklen_t(buffer.count))
                .map { String(cString: $0) }
        }
    }
}

extension WallTime {
    /// A certificate's date. Those beyond the reach of `WallTime`, as in certificates that never expire, are its last.
    init(asn1 time: UnsafePointer<ASN1_TIME>?) {
        var parts = tm()
        guard let time, ASN1_TIME_to_tm(time, &parts) == 1 else {
            self.init(nanoseconds: 0)
            return
        }
        let (nanoseconds, isBeyond) = Int64(timegm(&parts)).multipliedReportingOverflow(by: 1_000_000_000)
        self.init(nanoseconds: isBeyond ? (parts.tm_year > 70 ? .max : .min) : nanoseconds)
    }

    /// To the second, for messages.
    package var secondText: String { rfc3339.prefix(19) + "Z" }
}
