/// The certificates that the trusted CAs have revoked, read from one file of revocation lists.
package struct Revocations: Sendable {
    package var certificates: Set<CertificateID> = []
    /// The issuers of the lists that were ignored because no trusted CA has signed them.
    package private(set) var unknownIssuers: [String] = []
    /// The earliest time by which a CA has promised a newer list. A list still applies after that time.
    package private(set) var nextUpdate: WallTime?

    /// Nothing is revoked.
    package init() {}

    /// - Parameter credentials: their CAs may sign lists, and so may the intermediate CAs of their own certificate.
    package init(file: String, trusting credentials: TLSCredentials) throws(TLSCredentialsError) {
        let (trusted, unknown) = try Self.lists(in: file, of: credentials.authorities + credentials.chain.dropFirst())
        certificates = Set(trusted.flatMap(\.revoked))
        unknownIssuers = unknown.map(\.issuer)
        nextUpdate = trusted.compactMap(\.nextUpdate).min()
    }

    static func lists(
        in file: String, of authorities: [Certificate]
    ) throws(TLSCredentialsError) -> (trusted: [RevocationList], unknown: [RevocationList]) {
        let bytes = try PEMFile(file).bytes
        var (trusted, unknown) = ([RevocationList](), [RevocationList]())
        do throws(CertificateError) {
            for list in try RevocationList.all(in: bytes) {
                if try list.isIssued(byOneOf: authorities) { trusted.append(list) } else { unknown.append(list) }
            }
        } catch {
            throw TLSCredentialsError(.notPEM, "\(file): \(error); restore it from a good copy")
        }
        return (trusted, unknown)
    }
}
