import FlotillaIO
import Foundation

/// A folder with an authority and the certificates of nodes, as `flotilla certs` makes it; removed with the last
/// reference.
final class TestCertificates: Sendable {
    let folder: CertificateFolder

    init(nodes: ClosedRange<UInt64>) throws {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("certs-\(UUID().uuidString)").path
        folder = CertificateFolder(path)
        let authority = try CertificateAuthority(cluster: 0xC0FFEE, now: .now)
        var files = try folder.files("ca", authority.certificate, authority.key)
        for node in nodes {
            let (certificate, key) = try authority.issue(
                .node(node), names: [try HostName("127.0.0.1")], days: 2, now: .now)
            files += try folder.files("node-\(node)", certificate, key)
        }
        try folder.write(files, overwrites: false)
    }

    deinit { try? FileManager.default.removeItem(atPath: folder.path) }
}
