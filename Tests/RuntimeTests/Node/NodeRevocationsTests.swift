import Dispatch
import FlotillaClients
import FlotillaIO
import FlotillaRaft
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Revoked certificates at a node", .timeLimit(.minutes(10)))
struct NodeRevocationsTests {
    private static let doubling = Workflow("doubling", version: 1) { (number: Int, _) async throws in number * 2 }

    private static func issue(_ name: String, in folder: CertificateFolder) throws -> SerialNumber {
        let (certificate, key) = try folder.authority().issue(.client(name: name, role: .admin), days: 2, now: .now)
        try folder.write(try folder.files("client-\(name)", certificate, key), overwrites: false)
        return CertificateSummary(certificate).id.serial
    }

    private static func configuration(_ folder: CertificateFolder, list: String? = nil) -> NodeConfiguration {
        var configuration = NodeConfiguration(listen: "127.0.0.1:0", http: "127.0.0.1:0", data: .memory)
        configuration.clients = "127.0.0.1:0"
        configuration.certificates = NodeCertificates(folder: folder.path, node: 1)
        configuration.certificates?.revocationList = list
        return configuration
    }

    private static func status(of name: String, at node: Node, _ folder: CertificateFolder) async throws -> Int {
        let http = try #require(try await node.addresses().http)
        var own = HTTPClient.Certificates(authorities: folder.path(of: "ca.crt"))
        own.own = (folder.path(of: "client-\(name).crt"), folder.path(of: "client-\(name).key"))
        // The client blocks, and the node needs the threads of Swift's pool to answer.
        return try await withCheckedThrowingContinuation { [own] continuation in
            DispatchQueue.global().async {
                continuation.resume(
                    with: Result {
                        try HTTPClient.send(
                            method: "GET", url: "https://\(http)/v1/nodes", certificates: own, timeout: .seconds(30)
                        ).status
                    })
            }
        }
    }

    @Test("a revoked client is refused over HTTP and on its open binary connection, and others are not")
    func revoked() async throws {
        let certificates = try TestCertificates(nodes: 1...1)
        defer { withExtendedLifetime(certificates) {} }
        let folder = certificates.folder
        let ann = try Self.issue("ann", in: folder)
        _ = try Self.issue("bob", in: folder)
        try await withNode(Self.configuration(folder), workflows: [Self.doubling]) { node async throws in
            let address = try #require(try await node.clientAddress())
            let own = ClientCertificates(folder: folder.path, name: "ann")
            try await withFlotillaClient([address], certificates: own) { client async throws in
                #expect(try await client.start(Self.doubling, id: "a", input: 4).result() == 8)
                #expect(try folder.revoke(ann, now: .now))
                node.renewCertificates()
                let error = await #expect(throws: WorkflowError.self) {
                    _ = try await client.result(of: "a", as: Int.self)
                }
                #expect(error?.code == .rejected && error?.message.contains("was revoked") == true)
            }
            #expect(try await Self.status(of: "ann", at: node, folder) == 401)
            #expect(try await Self.status(of: "bob", at: node, folder) == 200)
        }
    }

    @Test("a damaged list, or another CA's, leaves the previous one in force and gives a warning")
    func unusable() async throws {
        let certificates = try TestCertificates(nodes: 1...1)
        defer { withExtendedLifetime(certificates) {} }
        let folder = certificates.folder
        let ann = try Self.issue("ann", in: folder)
        #expect(try folder.revoke(ann, now: .now))
        let good = try folder.read("ca.crl")
        let foreign = try RevocationList(
            revoking: ann, after: nil, by: try CertificateAuthority(cluster: 0xBAD, now: .now), now: .now
        ).pem()
        try await withNode(Self.configuration(folder), workflows: []) { node async throws in
            for bytes in [Array(good.dropLast(60)), foreign, good] {
                try folder.write([.init("ca.crl", bytes)], overwrites: true)
                node.renewCertificates()
                let isWarned = try await node.status().warnings.contains { $0.contains("revocation list") }
                #expect(isWarned == (bytes != good))
                #expect(try await Self.status(of: "ann", at: node, folder) == 401)
            }
        }
    }

    @Test("a list at a configured path applies, and a node does not start without it")
    func configuredPath() async throws {
        let certificates = try TestCertificates(nodes: 1...1)
        defer { withExtendedLifetime(certificates) {} }
        let folder = certificates.folder
        #expect(try folder.revoke(try Self.issue("ann", in: folder), now: .now))
        let configuration = Self.configuration(folder, list: folder.path(of: "other.crl"))
        let error = await #expect(throws: NodeError.self) { try await Node(configuration, workflows: []).run() }
        #expect(error?.message.contains("other.crl cannot be read") == true)
        try FileManager.default.moveItem(atPath: folder.path(of: "ca.crl"), toPath: folder.path(of: "other.crl"))
        try await withNode(configuration, workflows: []) { node async throws in
            #expect(try await Self.status(of: "ann", at: node, folder) == 401)
        }
    }
}
