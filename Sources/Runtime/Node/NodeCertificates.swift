import FlotillaIO

/// The TLS files with which a node authenticates itself and verifies peers and clients.
///
/// The files are in PEM format, as written by `flotilla certs` and other certificate authorities (CAs). The node
/// reloads them when they change.
public struct NodeCertificates: Hashable, Sendable {
    /// The path of the node's certificate, including any intermediate certificates.
    public var certificate: String
    /// The path of the node's private key. Only the node's user may have read access to it.
    public var key: String
    /// The path of the CA certificates that the certificates of peers and clients must chain to.
    public var authorities: String
    /// The path of the certificate revocation lists (CRLs) that apply to clients, in PEM or DER format.
    ///
    /// A file that you name here must exist. Nil uses ca.crl in the folder of `authorities`, whenever that file exists.
    public var revocationList: String?
    /// Whether the node also accepts plaintext connections.
    ///
    /// Use this only while you migrate a running fleet to TLS. During that time, a caller without a certificate has
    /// full access.
    public var acceptsPlain = false

    /// Creates a TLS configuration from file paths.
    /// - Parameters:
    ///   - certificate: the path of the node's certificate.
    ///   - key: the path of the node's private key.
    ///   - authorities: the path of the CA certificates.
    public init(certificate: String, key: String, authorities: String) {
        self.certificate = certificate
        self.key = key
        self.authorities = authorities
    }

    /// Uses a node's files in a folder.
    ///
    /// The files can have the names that `flotilla certs` gives them, or those of a Kubernetes TLS secret: tls.crt,
    /// tls.key and ca.crt.
    public init(folder: String, node: UInt64) {
        let own = ["node-\(node)", "tls"].first { FileStamp("\(folder)/\($0).crt") != nil } ?? "node-\(node)"
        self.init(certificate: "\(folder)/\(own).crt", key: "\(folder)/\(own).key", authorities: "\(folder)/ca.crt")
    }
}
