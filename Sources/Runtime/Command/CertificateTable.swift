import FlotillaIO

/// The certificates of a folder, a row for each.
enum CertificateTable {
    static func text(of folder: CertificateFolder, now: WallTime) throws(CertificateError) -> String {
        let files = try folder.certificateNames()
        guard !files.isEmpty else {
            return "There is no certificate in \(folder.path). Start with 'flotilla certs create-ca'.\n"
        }
        let authority = try? Certificate(pem: folder.read(CertificateFolder.authorityCertificate))
        let revoked = Result { () throws(CertificateError) in Set(try folder.revocationLists().flatMap(\.revoked)) }
        var table = TextTable(["FILE", "FOR", "NAMES", "UNTIL", "SIGNED BY"])
        for file in files {
            do throws(CertificateError) {
                let certificate = try Certificate(pem: try folder.read(file))
                let summary = CertificateSummary(certificate)
                let isRevoked = (try? revoked.get())?.contains(summary.id) == true
                table.add([
                    file, owner(summary), summary.names.joined(separator: " "),
                    isRevoked ? "revoked" : end(summary, now),
                    signer(certificate, summary, authority),
                ])
            } catch {
                table.add([file, "\(error)", "", "", ""])
            }
        }
        if case .failure(let error) = revoked { return table.text + "\n\(error)\n" }
        return table.text
    }

    private static func owner(_ summary: CertificateSummary) -> String {
        switch (summary.cluster, summary.identity?.subject) {
        case (let cluster?, .node(let id)): "node \(id) of \(ClusterName.text(cluster))"
        case (let cluster?, .client(let name, let role)): "\(name), \(role.rawValue) of \(ClusterName.text(cluster))"
        case (let cluster?, nil): "CA of \(ClusterName.text(cluster))"
        case (nil, _): "\(summary.subject), not part of a fleet"
        }
    }

    private static func end(_ summary: CertificateSummary, _ now: WallTime) -> String {
        let day = String(summary.notAfter.rfc3339.prefix(10))
        if summary.notAfter <= now { return "\(day), expired" }
        return summary.endsSoon(at: now) ? "\(day), renew it" : day
    }

    private static func signer(
        _ certificate: Certificate, _ summary: CertificateSummary, _ authority: Certificate?
    ) -> String {
        if certificate.isSigned(by: certificate) { return "itself" }
        guard let authority, certificate.isSigned(by: authority) else {
            return "\(summary.issuer), not the ca.crt here"
        }
        return CertificateFolder.authorityCertificate
    }
}
