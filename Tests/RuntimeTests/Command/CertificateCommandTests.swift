import FlotillaIO
import Foundation
import Testing

@testable import FlotillaCommands

@Suite struct CertificateCommandTests {
    /// Runs `body` with the name of a folder that is not there yet.
    private func withFolder(_ body: (CertificateFolder) async throws -> Void) async throws {
        let parent = FileManager.default.temporaryDirectory.appendingPathComponent("flotilla-certs-\(UUID())")
        defer { try? FileManager.default.removeItem(at: parent) }
        try await body(CertificateFolder(parent.path + "/certs"))
    }

    private func run(_ words: String, in folder: CertificateFolder) async -> Int32 {
        let words = words.split(separator: " ").map(String.init)
        return await FlotillaCommand.run(["certs"] + words + ["--certs", folder.path], workflows: [])
    }

    private func summary(_ name: String, in folder: CertificateFolder) throws -> CertificateSummary {
        try CertificateSummary(pem: folder.read(name))
    }

    @Test("three commands secure a node and two people")
    func newcomer() async throws {
        try await withFolder { folder in
            #expect(await run("create-ca --cluster 7f3a", in: folder) == 0)
            #expect(await run("create-node 1 10.0.0.1 db1.example.com", in: folder) == 0)
            #expect(await run("create-client alice --role operator --days 20", in: folder) == 0)

            let authority = try folder.authority()
            #expect(authority.cluster == 0x7F3A)
            let identities: [(String, CertificateIdentity.Subject)] = [
                ("node-1", .node(1)), ("client-admin", .client(name: "admin", role: .admin)),
                ("client-alice", .client(name: "alice", role: .operator)),
            ]
            for (name, subject) in identities {
                let certificate = try Certificate(pem: folder.read("\(name).crt"))
                #expect(CertificateSummary(certificate).identity == CertificateIdentity(cluster: 0x7F3A, subject))
                #expect(certificate.isSigned(by: authority.certificate))
                #expect(try PrivateKey(pem: folder.read("\(name).key")).belongs(to: certificate))
            }
            #expect(try summary("node-1.crt", in: folder).names.contains("10.0.0.1"))
            #expect(try summary("node-1.crt", in: folder).names.contains("db1.example.com"))
        }
    }

    @Test("a proxy's certificate proves its names, and makes it nobody in the cluster")
    func proxy() async throws {
        try await withFolder { folder in
            #expect(await run("create-ca", in: folder) == 0)
            #expect(await run("create-proxy jobs.example.com", in: folder) == 0)
            let summary = try summary("proxy.crt", in: folder)
            #expect(summary.names.first == "jobs.example.com" && summary.identity == nil && summary.cluster == nil)
            #expect(
                try PrivateKey(pem: folder.read("proxy.key")).belongs(to: Certificate(pem: folder.read("proxy.crt"))))
        }
    }

    @Test("what is there is replaced only with --overwrite, and a new authority is of the same cluster")
    func overwriting() async throws {
        try await withFolder { folder in
            #expect(await run("create-ca", in: folder) == 0)
            let first = try summary("ca.crt", in: folder)
            #expect(await run("create-ca", in: folder) == 1)
            #expect(await run("create-node 1", in: folder) == 0)
            #expect(await run("create-node 1", in: folder) == 1)
            #expect(await run("create-node 1 db1 --overwrite", in: folder) == 0)
            #expect(try summary("node-1.crt", in: folder).names.first == "db1")
            #expect(await run("create-ca --overwrite", in: folder) == 0)
            #expect(try summary("ca.crt", in: folder).cluster == first.cluster)
            #expect(try !Certificate(pem: folder.read("node-1.crt")).isSigned(by: folder.authority().certificate))
        }
    }

    @Test(
        "words that cannot be understood end with 64 and make nothing",
        arguments: [
            "create-ca --cluster 0", "create-ca --cluster 07f", "create-ca --cluster 7F", "create-ca --cluster x",
            "create-ca more", "create-node", "create-node 0", "create-node 01", "create-node +1", "create-node one",
            "create-node 1 db1:7001", "create-node 1 https://db1", "create-node 1 --days 0",
            "create-node 1 --days 3651",
            "create-client", "create-client alice", "create-client alice --role boss", "create-client a/b --role admin",
            "create-client alice bob --role admin", "list more", "create-client w --role worker", "revoke",
            "revoke alice --serial 1f", "revoke --serial xyz", "revoke --serial 0",
        ])
    func usage(words: String) async throws {
        try await withFolder { folder in
            #expect(await run(words, in: folder) == 64)
            #expect(!PosixFileSystem().exists(folder.path))
        }
    }

    @Test("a client is revoked by its name, its file or its serial number, and the list shows it")
    func revocation() async throws {
        try await withFolder { folder in
            #expect(await run("create-ca", in: folder) == 0)
            var ids: [CertificateID] = []
            for name in ["ann", "bob", "eve"] {
                #expect(await run("create-client \(name) --role reader", in: folder) == 0)
                ids.append(try summary("client-\(name).crt", in: folder).id)
            }
            for words in ["ann", "ann", folder.path(of: "client-bob.crt"), "--serial \(ids[2].serial)"] {
                #expect(await run("revoke \(words)", in: folder) == 0, "\(words)")
            }
            let revoked = try folder.revocationLists().flatMap(\.revoked)
            #expect(revoked.count == 3 && Set(revoked) == Set(ids))
            let rows = try CertificateTable.text(of: folder, now: .now).split(separator: "\n")
            #expect(rows.filter { $0.contains("  revoked  ") }.count == 3)
        }
    }

    @Test("a node, an unknown client and a client of a former CA cannot be revoked")
    func irrevocable() async throws {
        try await withFolder { folder in
            for words in ["create-ca", "create-client ann --role reader", "create-ca --overwrite", "create-node 1"] {
                #expect(await run(words, in: folder) == 0)
            }
            for client in [folder.path(of: "node-1.crt"), "nobody", "ann"] {
                #expect(await run("revoke \(client)", in: folder) == 1, "\(client)")
            }
            #expect(!PosixFileSystem().exists(folder.path(of: "ca.crl")))
        }
    }

    @Test("a folder without a name is refused")
    func emptyFolder() async {
        #expect(await FlotillaCommand.run(["certs", "list", "--certs", ""], workflows: []) == 64)
    }

    @Test("without an authority nothing is signed or listed, which ends with 1")
    func noAuthority() async throws {
        try await withFolder { folder in
            for words in ["create-node 1", "create-client alice --role reader", "list"] {
                #expect(await run(words, in: folder) == 1, "\(words)")
            }
        }
    }

    @Test("a list shows for whom a certificate is, until when, and who has signed it")
    func list() async throws {
        try await withFolder { folder in
            let start = WallTime(nanoseconds: 1_798_761_600 * 1_000_000_000)
            let authority = try CertificateAuthority(cluster: 0x7F3A, now: start)
            let node = try authority.issue(.node(1), names: [.dns("db1")], days: 365, now: start)
            let client = try authority.issue(.client(name: "alice", role: .operator), days: 30, now: start)
            let other = try CertificateAuthority(cluster: 0xB, now: start).issue(.node(2), days: 365, now: start)
            let files: [CertificateFolder.NewFile] = [
                .init("ca.crt", try authority.certificate.pem()), .init("node-1.crt", try node.certificate.pem()),
                .init("client-alice.crt", try client.certificate.pem()), .init("x.crt", Array("nonsense".utf8)),
                .init("node-2.crt", try other.certificate.pem()), .init("ca.key", try authority.key.pem()),
            ]
            try folder.write(files, overwrites: false)
            #expect(
                try CertificateTable.text(of: folder, now: start) == """
                    FILE              FOR                                      NAMES                        \
                    UNTIL                 SIGNED BY
                    ca.crt            CA of 7f3a                                                            \
                    2036-12-29            itself
                    client-alice.crt  alice, operator of 7f3a                                               \
                    2027-01-31, renew it  ca.crt
                    node-1.crt        node 1 of 7f3a                           db1 localhost 127.0.0.1 ::1  \
                    2028-01-01            ca.crt
                    node-2.crt        node 2 of b                              localhost 127.0.0.1 ::1      \
                    2028-01-01            Flotilla CA b, not the ca.crt here
                    x.crt             no PEM certificate found: no start line

                    """)
            let later = WallTime(nanoseconds: start.nanoseconds + 31 * 86_400 * 1_000_000_000)
            #expect(try CertificateTable.text(of: folder, now: later).contains("2027-01-31, expired"))
        }
    }
}
