import Glibc

/// The places of the CA certificates that this machine trusts. Each is nil if the machine has none.
enum SystemCAs {
    /// A PEM file.
    static var bundle: String? {
        find(
            "SSL_CERT_FILE",
            [
                "/etc/ssl/certs/ca-certificates.crt",  // Debian, Ubuntu, Arch
                "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // Fedora, RHEL, Amazon Linux
                "/etc/pki/tls/certs/ca-bundle.crt",  // slim images of those
                "/etc/ssl/ca-bundle.pem",  // SUSE
                "/etc/ssl/cert.pem",
            ])
    }

    /// A folder of files with hashed names.
    static var folder: String? {
        find("SSL_CERT_DIR", ["/etc/pki/ca-trust/extracted/pem/directory-hash", "/etc/ssl/certs"])
    }

    private static func find(_ variable: String, _ paths: [String]) -> String? {
        if let chosen = Terminal.environment(variable), !chosen.isEmpty { return chosen }
        return paths.first { access($0, R_OK) == 0 }
    }
}
