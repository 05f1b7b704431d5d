import CCrypto

/// Identifies a certificate as a revocation list does: by its issuer's name and its serial number.
package struct CertificateID: Hashable, Sendable {
    package let issuer: String
    package let serial: SerialNumber

    package init(issuer: String, serial: SerialNumber) { (self.issuer, self.serial) = (issuer, serial) }

    init(certificate: OpaquePointer) {
        issuer = CertificateSummary.text(X509_get_issuer_name(certificate))
        serial = SerialNumber(asn1: X509_get0_serialNumber(certificate))
    }
}

/// The number that a CA gives to a certificate.
package struct SerialNumber: Hashable, Sendable, CustomStringConvertible {
    /// Uppercase hexadecimal digits, two for each byte, as `openssl x509 -serial` prints them.
    package let description: String

    /// - Parameter text: hexadecimal, with or without colons between the bytes.
    /// - Returns: nil unless it is a positive number of at most 20 bytes (RFC 5280, 4.1.2.2).
    package init?(_ text: String) {
        let digits = text.uppercased().filter { $0 != ":" }.drop { $0 == "0" }
        guard (1...40).contains(digits.count), digits.allSatisfy({ $0.isASCII && $0.isHexDigit }) else { return nil }
        description = (digits.count.isMultiple(of: 2) ? "" : "0") + digits
    }

    init(asn1 number: UnsafePointer<ASN1_INTEGER>?) {
        let bytes = UnsafeBufferPointer(start: ASN1_STRING_get0_data(number), count: Int(ASN1_STRING_length(number)))
        description = bytes.map { ($0 < 16 ? "0" : "") + String($0, radix: 16, uppercase: true) }.joined()
    }
}
