import Testing

@testable import FlotillaIO

/// Says hello, and writes down frames, names and the end.
private final class Peer: FrameConnectionDelegate, Sendable {
    let names = Collector<String?>()
    let closed = Collector<NetworkError?>()

    func connectionDidOpen(_ connection: any FrameConnection) { _ = connection.send([1, 2, 3]) }
    func connection(_ connection: any FrameConnection, didReceive payload: [UInt8]) {
        if names.values.isEmpty { _ = connection.send(payload) }
        names.append(connection.peerCertificate?.commonName)
    }
    func connectionIsWritable(_ connection: any FrameConnection) {}
    func connectionDidClose(_ connection: any FrameConnection, error: NetworkError?) { closed.append(error) }
}

@Suite struct TLSFrameTests {
    private func meet(_ server: TLSSettings?, _ client: TLSSettings?, _ body: (Peer, Peer) async throws -> Void)
        async throws
    {
        try await withLoop { loop in
            let (near, far) = (Peer(), Peer())
            let accepting = TCPNetwork(idleTimeout: .seconds(3_600), tls: server)
            let connecting = TCPNetwork(idleTimeout: .seconds(3_600), tls: client)
            let listener = try await loop.run { () throws(NetworkError) in
                try accepting.listen(on: "127.0.0.1:0", loop: loop) { $0.delegate = far }
            }
            let connection = await loop.run { connecting.connect(to: listener.address, loop: loop, delegate: near) }
            try await body(near, far)
            await loop.run { connection.close() }
            _ = await far.closed.wait(for: 1)
        }
    }

    private func settings(_ name: String) throws -> TLSSettings {
        TLSSettings(try TestCertificates.make().credentials(name), options: .frames)
    }

    @Test("peers know each other by their certificates from the first frame on")
    func names() async throws {
        try await meet(settings("node"), settings("deep")) { near, far in
            #expect(await far.names.wait(for: 1).first == "deep")
            #expect(await near.names.wait(for: 1).first == "node")
        }
    }

    @Test("a peer without TLS and one with it tell each other")
    func plainClient() async throws {
        try await meet(settings("node"), nil) { near, far in
            let nearError = try #require(await near.closed.wait(for: 1)[0])
            #expect(nearError.message.contains("the peer uses TLS, but this end does not"), "\(nearError)")
            let farError = try #require(await far.closed.wait(for: 1)[0])
            #expect(farError.message.contains("the client does not speak TLS"), "\(farError)")
        }
    }

    @Test("a peer with TLS and one without it tell each other")
    func plainServer() async throws {
        try await meet(nil, settings("node")) { near, far in
            let nearError = try #require(await near.closed.wait(for: 1)[0])
            #expect(nearError.message.contains("it does not speak TLS, or is too busy"), "\(nearError)")
            let farError = try #require(await far.closed.wait(for: 1)[0])
            #expect(farError.message.contains("the peer uses TLS, but this port does not"), "\(farError)")
        }
    }
}
