extension CertificateFolder {
    package static let revocationList = "ca.crl"

    /// The lists in ca.crl that a CA in ca.crt has signed. Empty if there is no ca.crl.
    package func revocationLists() throws(CertificateError) -> [RevocationList] {
        let file = path(of: Self.revocationList)
        guard FileStamp(file) != nil else { return [] }
        let authorities: [Certificate]
        do throws(TLSCredentialsError) {
            authorities = try PEMFile(path(of: Self.authorityCertificate)).certificates()
        } catch {
            throw CertificateError(error.message)
        }
        do throws(TLSCredentialsError) {
            return try Revocations.lists(in: file, of: authorities).trusted
        } catch {
            throw CertificateError(error.message)
        }
    }

    /// Adds a certificate of this folder's CA to ca.crl. The lists of CAs that are no longer in ca.crt are dropped.
    /// - Returns: false if it was already revoked.
    package func revoke(_ serial: SerialNumber, now: WallTime) throws(CertificateError) -> Bool {
        let authority = try authority()
        var lists = try revocationLists()
        let own = lists.lastIndex { (try? $0.isIssued(byOneOf: [authority.certificate])) == true }
        let former = own.map { lists.remove(at: $0) }
        if let former, former.revoked.contains(where: { $0.serial == serial }) { return false }
        lists.append(try RevocationList(revoking: serial, after: former, by: authority, now: now))
        var bytes: [UInt8] = []
        for list in lists { bytes += try list.pem() }
        try write([NewFile(Self.revocationList, bytes)], overwrites: true)
        return true
    }
}
