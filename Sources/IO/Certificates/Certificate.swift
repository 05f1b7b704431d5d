import CCrypto

/// An X.509 certificate.
package struct Certificate: Sendable {
    let object: OpenSSLObject

    init(object: OpenSSLObject) { self.object = object }

    init(_ owned: OpaquePointer) { object = OpenSSLObject(owned: owned, free: X509_free) }

    var pointer: OpaquePointer { object.pointer }

    /// - Parameter pem: PEM text; of several certificates in it the first one counts, as TLS has it.
    package init(pem: [UInt8]) throws(CertificateError) {
        let pointer = OpenSSLObject.read(pem) { PEM_read_bio_X509($0, nil, nil, nil) }
        guard let object = OpenSSLObject(pointer, free: X509_free) else {
            throw CertificateError("no PEM certificate found: \(OpenSSLObject.lastFailure())")
        }
        self.object = object
    }

    package func pem() throws(CertificateError) -> [UInt8] {
        guard let bytes = OpenSSLObject.written({ PEM_write_bio_X509($0, object.pointer) }) else {
            throw CertificateError("the certificate cannot be written: \(OpenSSLObject.lastFailure())")
        }
        return bytes
    }

    /// Whether the key of `authority` has signed this certificate.
    package func isSigned(by authority: Certificate) -> Bool {
        defer { ERR_clear_error() }
        guard let key = X509_get0_pubkey(authority.object.pointer) else { return false }
        return X509_verify(object.pointer, key) == 1
    }
}
