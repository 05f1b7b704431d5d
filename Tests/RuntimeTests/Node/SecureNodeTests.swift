import FlotillaClients
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaActors
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Nodes with certificates, over loopback sockets.
@Suite("Nodes with certificates", .timeLimit(.minutes(10)))
struct SecureNodeTests {
    private static let cluster: UInt64 = 0x7f3a
    private static let doubling = Workflow("doubling", version: 1) { (number: Int, _) async throws in number * 2 }

    /// A folder as `flotilla certs` makes it, for nodes 1 to 3 and one administrator.
    private func withCertificates(
        _ body: (_ folder: String, _ authority: CertificateAuthority) async throws -> Void
    ) async throws {
        let folder = temporaryPath()
        defer { removeTree(folder) }
        let authority = try CertificateAuthority(cluster: Self.cluster, now: .now)
        let files = CertificateFolder(folder)
        try files.write([.init("ca.crt", try authority.certificate.pem())], overwrites: false)
        for subject in [1, 2, 3].map(CertificateIdentity.Subject.node) + [.client(name: "ann", role: .admin)] {
            try write(subject, authority, to: files)
        }
        try await body(folder, authority)
    }

    private func write(
        _ subject: CertificateIdentity.Subject, as name: String? = nil, _ authority: CertificateAuthority,
        to files: CertificateFolder, days: Int = 90
    ) throws {
        let (certificate, key) = try authority.issue(subject, days: days, now: .now)
        try files.write(try files.files(name ?? subject.name, certificate, key), overwrites: true)
    }

    private func configuration(
        _ id: UInt64, _ folder: String?, listen: String = "127.0.0.1:0", join: [String] = []
    ) -> NodeConfiguration {
        var configuration = NodeConfiguration(id: id, listen: listen, http: "127.0.0.1:0", data: .memory, join: join)
        configuration.certificates = folder.map { NodeCertificates(folder: $0, node: id) }
        configuration.clients = "127.0.0.1:0"
        return configuration
    }

    @Test("a fleet, a client and a tool work with TLS alone, in the cluster that the certificates name")
    func fleet() async throws {
        try await withCertificates { folder, _ in
            try await withNode(configuration(1, folder), workflows: [Self.doubling]) { first async throws in
                let address = try await first.addresses().peers
                try await withNode(configuration(2, folder, join: [address]), workflows: [Self.doubling]) {
                    second async throws in
                    #expect(try await second.status().cluster == "7f3a")
                    #expect(try await second.start(Self.doubling, id: "a", input: 4).result() == 8)
                    let clients = try #require(try await first.clientAddress())
                    let certificates = ClientCertificates(folder: folder, name: "ann")
                    try await withFlotillaClient([clients], certificates: certificates) { client async throws in
                        #expect(try await client.start(Self.doubling, id: "b", input: 5).result() == 10)
                    }
                    let http = try #require(try await first.addresses().http)
                    var trusted = HTTPClient.Certificates(authorities: "\(folder)/ca.crt")
                    trusted.own = ("\(folder)/client-ann.crt", "\(folder)/client-ann.key")
                    let answer = try HTTPClient.send(
                        method: "GET", url: "https://\(http)/health/ready", certificates: trusted, timeout: .seconds(30)
                    )
                    #expect(answer.status == 200)
                    let plain = try HTTPClient.send(method: "GET", url: "http://\(http)/health", timeout: .seconds(30))
                    #expect(plain.status == 400 && String(decoding: plain.body, as: UTF8.self).contains("https://"))
                }
            }
        }
    }

    @Test("a node that comes with another's certificate, a client's, or one of another cluster, is refused by name")
    func strangers() async throws {
        try await withCertificates { folder, _ in
            let files = CertificateFolder(folder)
            func refusal(_ id: UInt64, _ certificates: NodeCertificates) async -> String {
                var configuration = configuration(id, nil)
                configuration.certificates = certificates
                do {
                    try await Node(configuration, workflows: []).run()
                    return "it started"
                } catch {
                    return "\(error)"
                }
            }
            for name in ["node-1", "client-ann"] {
                let other = NodeCertificates(
                    certificate: files.path(of: "\(name).crt"), key: files.path(of: "\(name).key"),
                    authorities: files.path(of: "ca.crt"))
                #expect(await refusal(2, other).contains("is not the certificate of node 2"))
                #expect(await refusal(2, other).contains("without a leading zero"))
            }
            let missing = NodeCertificates(folder: "\(folder)/none", node: 2)
            #expect(await refusal(2, missing).contains("node-2.crt cannot be read"))
        }
    }

    @Test("a peer of another cluster, or with another node's certificate, is refused, and both ends say why")
    func impostors() async throws {
        try await withCertificates { folder, authority in
            let files = CertificateFolder(folder)
            let other = try CertificateAuthority(cluster: 0xbeef, now: .now)
            try write(.node(2), as: "stranger", other, to: files)
            // Each trusts the other's authority, as where one signs for several fleets.
            try files.write(
                [.init("ca.crt", try authority.certificate.pem() + other.certificate.pem())], overwrites: true)
            let said = Lock("")
            var configuration = configuration(1, folder)
            configuration.logger = FlotillaLogger(level: .info) { _, message, metadata in
                said.withLock { $0 += "\(message) \(metadata)\n" }
            }
            try await withNode(configuration, workflows: []) { node async throws in
                let address = try await node.addresses().peers
                for (name, id, words) in [
                    ("node-2", 3, "node 3 presented the certificate of node 2: give it its own"),
                    ("stranger", 2, "the certificate of node 2 is for cluster beef, not for 7f3a"),
                    ("client-ann", 2, "role/admin/ann, which is not a node: create one"),
                ] as [(String, UInt64, String)] {
                    let credentials = try TLSCredentials(
                        certificate: files.path(of: "\(name).crt"), key: files.path(of: "\(name).key"),
                        authorities: files.path(of: "ca.crt"))
                    let refusal = try await Impostor.refusal(of: NodeID(id), by: address, credentials)
                    #expect(refusal.contains(words))
                    #expect(said.withLock { $0.contains(words) }, "\(said.withLock { $0 })")
                }
                let http = try #require(try await node.addresses().http)
                _ = try HTTPClient.send(method: "GET", url: "http://\(http)/health", timeout: .seconds(30))
                #expect(said.withLock { $0.contains("the client does not speak TLS") })
            }
        }
    }

    @Test("a certificate that is replaced is used without a restart, and one that cannot be is refused and reported")
    func renewal() async throws {
        try await withCertificates { folder, authority in
            try await withNode(configuration(1, folder), workflows: []) { node async throws in
                let files = CertificateFolder(folder)
                #expect(try await node.status().warnings.allSatisfy { !$0.contains("certificate") })
                try write(.node(1), authority, to: files, days: 10)
                node.renewCertificates()
                #expect(try await node.status().warnings.contains { $0.contains("expires on") })
                try write(.node(2), as: "node-1", authority, to: files)
                node.renewCertificates()
                let warnings = try await node.status().warnings
                #expect(
                    warnings.contains {
                        $0.contains("the old one") && $0.contains("not the certificate of node 1")
                    })
                #expect(warnings.contains { $0.contains("expires on") })
            }
        }
    }

    @Test("a fleet without TLS changes over one node after the other, and answers all the time")
    func changeOver() async throws {
        try await withCertificates { folder, _ in
            let data = temporaryPath()
            defer { removeTree(data) }
            var addresses: [UInt64: String] = [:]
            func start(_ id: UInt64, _ certificates: NodeCertificates?) async throws -> (Node, Task<Void, any Error>) {
                let others = addresses.filter { $0.key != id }.values.sorted()
                var configuration = configuration(id, nil, listen: addresses[id] ?? "127.0.0.1:0", join: others)
                configuration.certificates = certificates
                configuration.data = .directory("\(data)/\(id)")
                let node = Node(configuration, workflows: [Self.doubling])
                let running = Task { try await node.run() }
                do {
                    try await node.untilReady()
                } catch {
                    // Another test may listen there for a moment.
                    guard case .failure(let cause as NodeError) = await running.result, cause.code == .listenFailed
                    else {
                        throw error
                    }
                    try await Task.sleep(for: .milliseconds(200))
                    return try await start(id, certificates)
                }
                addresses[id] = try await node.addresses().peers
                return (node, running)
            }
            var nodes: [UInt64: (node: Node, running: Task<Void, any Error>)] = [:]
            for id in 1...3 as ClosedRange<UInt64> { nodes[id] = try await start(id, nil) }
            // The data has a cluster by now, which the certificates are made for.
            let cluster = try #require(UInt64(try await nodes[1]!.node.status().cluster, radix: 16))
            let authority = try CertificateAuthority(cluster: cluster, now: .now)
            let files = CertificateFolder(folder)
            try files.write([.init("ca.crt", try authority.certificate.pem())], overwrites: true)
            for id in 1...3 as ClosedRange<UInt64> { try write(.node(id), authority, to: files) }
            var count = 0
            for acceptsPlain in [true, false] {
                for id in 1...3 as ClosedRange<UInt64> {
                    // Two of three go on alone once all three vote.
                    for node in nodes.values.map(\.node) {
                        while try await !node.isFormed(of: 3) { try await Task.sleep(for: .milliseconds(10)) }
                    }
                    nodes[id]!.running.cancel()
                    try await nodes[id]!.running.value
                    for other in 1...3 as ClosedRange<UInt64> where other != id {
                        count += 1
                        let run = try await nodes[other]!.node.start(Self.doubling, id: "run-\(count)", input: count)
                        #expect(try await run.result() == 2 * count)
                    }
                    var certificates = NodeCertificates(folder: folder, node: id)
                    certificates.acceptsPlain = acceptsPlain
                    nodes[id] = try await start(id, certificates)
                }
            }
            #expect(try await nodes[2]!.node.count().total == count)
            for id in 1...3 as ClosedRange<UInt64> { nodes[id]!.running.cancel() }
            for id in 1...3 as ClosedRange<UInt64> { try await nodes[id]!.running.value }
        }
    }

    /// Calls `body` with the configuration of a first node that has stopped and lost its data, and its peer's address.
    private func withWipedFirstNode(
        isSecure: Bool, _ body: @Sendable (NodeConfiguration, String) async throws -> Void
    ) async throws {
        try await withCertificates { folder, _ in
            let folder = isSecure ? folder : nil
            let first = Node(configuration(1, folder), workflows: [])
            let running = Task { try await first.run() }
            defer { running.cancel() }
            let address = try await first.addresses().peers
            try await withNode(configuration(2, folder, join: [address]), workflows: []) { second in
                running.cancel()
                try await running.value
                try await body(configuration(1, folder, listen: address), second.addresses().peers)
            }
        }
    }

    @Test("a wiped first node creates no second fleet, and names a node to join", arguments: [false, true])
    func wipedFirstNode(isSecure: Bool) async throws {
        try await withWipedFirstNode(isSecure: isSecure) { configuration, peer in
            var configuration = configuration
            configuration.bootstrapDelay = .seconds(60)
            let error = await #expect(throws: NodeError.self) {
                try await withNode(configuration, workflows: []) { _ in }
            }
            #expect(error?.code == .joinRefused && error?.message.contains("--join \(peer)") == true)
        }
    }

    @Test("a second fleet with the first one's certificates stops being ready when that fleet connects")
    func secondFleet() async throws {
        try await withWipedFirstNode(isSecure: true) { configuration, peer in
            var configuration = configuration
            configuration.bootstrapDelay = .zero
            let node = Node(configuration, workflows: [Self.doubling])
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await node.run() }
                defer { group.cancelAll() }
                while try await !node.status().warnings.contains(where: { $0.contains("--join \(peer)") }) {
                    try await Task.sleep(for: .milliseconds(20))
                }
                #expect(try await !node.status().ready)
                let error = await #expect(throws: WorkflowError.self) {
                    _ = try await node.start(Self.doubling, id: "a", input: 1)
                }
                #expect(error?.message.contains("considers this node a member of its fleet") == true)
            }
        }
    }
}

/// Says hello as some node, whatever its certificate says.
private final class Impostor: FrameConnectionDelegate {
    private let node: NodeID
    private let answer = Promise<String>()

    private init(_ node: NodeID) { self.node = node }

    static func refusal(of node: NodeID, by address: String, _ credentials: TLSCredentials) async throws -> String {
        var options = TLSSettings.Options.frames
        options.serverCheck = .chainOnly
        let network = TCPNetwork(tls: TLSSettings(credentials, options: options))
        let loop = EventLoop(name: "impostor")
        try loop.start()
        let impostor = Impostor(node)
        let connection = Promise<any FrameConnection>()
        loop.execute { connection.fulfill(network.connect(to: address, loop: loop, delegate: impostor)) }
        let answer = try await impostor.answer.wait()
        let open = try await connection.wait()
        loop.execute { open.close() }
        await loop.shutdown()
        return answer
    }

    func connectionDidOpen(_ connection: any FrameConnection) {
        var writer = PeerFrameWriter()
        writer.add(
            .hello(
                Hello(
                    cluster: 0, node: node, instance: 1, boot: 1, featureLevel: 1, address: "", purpose: .join,
                    capabilities: [])))
        _ = connection.send(writer.payload)
    }

    func connection(_ connection: any FrameConnection, didReceive payload: [UInt8]) {
        try? PeerFrameReader.read(payload) { item in
            if case .refusal(let refusal) = item { answer.fulfill(refusal.message) }
        }
    }

    func connectionIsWritable(_ connection: any FrameConnection) {}
    func connectionDidClose(_ connection: any FrameConnection, error: NetworkError?) {
        answer.fulfill("closed: \(error?.description ?? "without a word")")
    }
}
