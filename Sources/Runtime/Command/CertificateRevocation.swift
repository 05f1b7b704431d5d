import FlotillaIO

/// What `flotilla certs revoke` does.
enum CertificateRevocation {
    static func revoke(_ options: ParsedOptions, in folder: CertificateFolder, now: WallTime) throws -> String {
        let serial: SerialNumber
        switch (options.arguments.first, options.string("serial")) {
        case (let client?, nil): serial = try self.serial(of: client, in: folder)
        case (nil, let text?):
            guard let number = SerialNumber(text) else {
                throw options.fail("--serial \(text): expected up to 40 hexadecimal digits")
            }
            serial = number
        default: throw options.fail("specify either a client's name or certificate file, or --serial")
        }
        let file = folder.path(of: CertificateFolder.revocationList)
        let outcome = try folder.revoke(serial, now: now) ? "Revoked" : "Already revoked:"
        return """
            \(outcome) the certificate with the serial number \(serial), in \(file).
            Copy ca.crl next to ca.crt on every node. Each node applies it within ten seconds.

            """
    }

    /// - Parameter client: a client's name, or the path of its certificate.
    private static func serial(
        of client: String, in folder: CertificateFolder
    ) throws(CertificateError) -> SerialNumber {
        let isPath = client.contains("/") || client.hasSuffix(".crt") || client.hasSuffix(".pem")
        let authority = try folder.authority()
        let place = isPath ? CertificateFolder(client.hasPrefix("/") ? "/" : ".") : folder
        let name = isPath ? String(client.drop { $0 == "/" }) : "client-\(client).crt"
        let certificate = try Certificate(pem: try place.read(name))
        let summary = CertificateSummary(certificate)
        guard case .client = summary.identity?.subject else {
            throw CertificateError(
                "\(place.path(of: name)) is not a client certificate, and only those can be revoked: replace the CA "
                    + "if a node's key was stolen")
        }
        guard certificate.isSigned(by: authority.certificate) else {
            throw CertificateError(
                "\(place.path(of: name)) was not issued by the CA in \(folder.path): specify its CA's directory with "
                    + "--certs")
        }
        return summary.id.serial
    }
}
