import FlotillaIO

/// The TLS files with which a client verifies nodes and authenticates to them.
///
/// The files are in PEM format, as written by `flotilla certs` and other certificate authorities (CAs).
public struct ClientCertificates: Hashable, Sendable {
    /// The path of the CA certificates that node certificates must chain to.
    public var authorities: String
    /// The path of the client's certificate, or nil if the client has none.
    public var certificate: String?
    /// The path of the client's private key.
    public var key: String?

    /// Creates a TLS configuration from file paths.
    /// - Parameters:
    ///   - authorities: the path of the CA certificates.
    ///   - certificate: the path of the client's certificate, or nil.
    ///   - key: the path of that certificate's private key.
    public init(authorities: String, certificate: String? = nil, key: String? = nil) {
        self.authorities = authorities
        self.certificate = certificate
        self.key = key
    }

    /// Uses the files that `flotilla certs create-client NAME` wrote to a folder.
    public init(folder: String, name: String) {
        self.init(
            authorities: "\(folder)/ca.crt", certificate: "\(folder)/client-\(name).crt",
            key: "\(folder)/client-\(name).key")
    }

    var credentials: TLSCredentials {
        get throws(TLSCredentialsError) {
            guard let certificate, let key else { return try TLSCredentials(authorities: authorities) }
            return try TLSCredentials(certificate: certificate, key: key, authorities: authorities)
        }
    }
}
