import CCrypto

/// The secret half of a pair of keys.
package struct PrivateKey: Sendable {
    let object: OpenSSLObject

    /// A new one on the curve P-256, which all TLS libraries have.
    package static func generate() throws(CertificateError) -> PrivateKey {
        guard let object = OpenSSLObject(flotilla_new_p256_key(), free: EVP_PKEY_free) else {
            throw CertificateError("cannot generate a key: \(OpenSSLObject.lastFailure())")
        }
        return PrivateKey(object: object)
    }

    private init(object: OpenSSLObject) { self.object = object }

    init(_ owned: OpaquePointer) { object = OpenSSLObject(owned: owned, free: EVP_PKEY_free) }

    var pointer: OpaquePointer { object.pointer }

    /// - Parameter pem: a key of any type in PEM, without a password.
    package init(pem: [UInt8]) throws(CertificateError) {
        // An empty password, as C has it, keeps OpenSSL from asking for one at the terminal.
        var password: CChar = 0
        let pointer = OpenSSLObject.read(pem) { PEM_read_bio_PrivateKey($0, nil, nil, &password) }
        guard let object = OpenSSLObject(pointer, free: EVP_PKEY_free) else {
            let isEncrypted = String(decoding: pem, as: UTF8.self).contains("ENCRYPTED")
            let reason = OpenSSLObject.lastFailure()
            throw CertificateError(
                isEncrypted
                    ? "the key has a password: remove it with 'openssl pkey -in KEY -out NEW'"
                    : "no PEM private key found: \(reason)")
        }
        self.object = object
    }

    /// PKCS #8 in PEM, without a password.
    package func pem() throws(CertificateError) -> [UInt8] {
        let bytes = OpenSSLObject.written { PEM_write_bio_PKCS8PrivateKey($0, object.pointer, nil, nil, 0, nil, nil) }
        guard let bytes else { throw CertificateError("the key cannot be written: \(OpenSSLObject.lastFailure())") }
        return bytes
    }

    /// Whether the certificate is for this key.
    package func belongs(to certificate: Certificate) -> Bool {
        defer { ERR_clear_error() }
        return X509_check_private_key(certificate.object.pointer, object.pointer) == 1
    }
}
