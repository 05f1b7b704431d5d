import CCrypto

/// What one end of a connection proves itself with, and whom it believes; read once from PEM files of any CA.
package struct TLSCredentials: Sendable {
    /// The end's own first, then those between it and its CA; empty for a client that has none.
    let chain: [Certificate]
    let key: PrivateKey?
    let authorities: [Certificate]
    /// When the own certificate begins and ceases to be valid; nil without one. Outside that time the credentials can
    /// be read, and others refuse them.
    package let notBefore: WallTime?
    package let notAfter: WallTime?

    /// The end's own certificate, as others see it; nil for a client that has none.
    package var own: CertificateSummary? { chain.first.map(CertificateSummary.init) }

    /// - Parameters:
    ///   - certificate: path to the end's own certificate and, in the same file, those between it and its CA.
    ///   - key: path to its key, RSA or ECDSA.
    ///   - authorities: path to the certificates of the CAs that other ends' certificates must come from.
    package init(certificate: String, key: String, authorities: String) throws(TLSCredentialsError) {
        let found = try PEMFile(certificate).certificates()
        let privateKey = try PEMFile(key, isSecret: true).privateKey()
        // Some tools write the CA first.
        let own = found.firstIndex { X509_check_private_key($0.pointer, privateKey.pointer) == 1 }
        ERR_clear_error()
        guard let own else {
            throw TLSCredentialsError(
                .foreignKey,
                "the key \(key) does not belong to the certificate \(certificate); use a matching pair"
            )
        }
        var rest = found
        self.chain = [rest.remove(at: own)] + rest
        self.key = privateKey
        self.authorities = try PEMFile(authorities).certificates()
        notBefore = WallTime(asn1: X509_get0_notBefore(found[own].pointer))
        notAfter = WallTime(asn1: X509_get0_notAfter(found[own].pointer))
        if let why = TLSContext.objection(to: self) {
            throw TLSCredentialsError(
                .refused, "\(certificate) and \(key) cannot be used: \(why); use a key of 2048 bits (RSA) or P-256")
        }
    }

    /// For a client that has no certificate of its own.
    package init(authorities: String) throws(TLSCredentialsError) {
        (chain, key, notBefore, notAfter) = ([], nil, nil, nil)
        self.authorities = try PEMFile(authorities).certificates()
        if let why = TLSContext.objection(to: self) {
            throw TLSCredentialsError(.refused, "OpenSSL cannot be used: \(why); check its configuration, openssl.cnf")
        }
    }
}
