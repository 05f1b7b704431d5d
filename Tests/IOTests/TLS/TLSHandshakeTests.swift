import Testing

@testable import FlotillaIO

@Suite struct TLSHandshakeTests {
    /// A handshake that must fail.
    struct Failure: Sendable, CustomTestStringConvertible {
        var testDescription: String
        var server: String? = "node"
        var serverTrusts = "ca"
        var serverOptions = TLSSettings.Options.frames
        var client: String? = "node"
        var clientTrusts = "ca"
        var clientOptions = TLSSettings.Options.frames
        var address = "127.0.0.1"
        /// Parts of what each end says.
        var clientSays: String
        var serverSays: String
    }

    static let failures = [
        Failure(
            testDescription: "the server's certificate expired", server: "expired",
            clientSays:
                "the server's certificate (localhost, node.test, 127.0.0.1, ::1, flotilla://node/n1) expired on "
                + "2021-01-01T00:00:00Z; renew it",
            serverSays: "it expired on 2021-01-01T00:00:00Z; renew it"),
        Failure(
            testDescription: "the client's certificate expired", client: "expired",
            clientSays: "it expired on 2021-01-01T00:00:00Z; renew it",
            serverSays:
                "the client's certificate (localhost, node.test, 127.0.0.1, ::1, flotilla://node/n1) expired on "
                + "2021-01-01T00:00:00Z; renew it"),
        Failure(
            testDescription: "the server's certificate is not valid yet", server: "future",
            clientSays: "is not valid yet; check the clocks",
            serverSays: "it is not valid before 2098-01-01T00:00:00Z; check the clocks"),
        Failure(
            testDescription: "the client's certificate is not valid yet", client: "future",
            clientSays: "it is not valid before 2098-01-01T00:00:00Z; check the clocks",
            serverSays: "is not valid yet; check the clocks"),
        Failure(
            testDescription: "the client does not know the server's CA", server: "foreign",
            clientSays: "comes from a CA that is not trusted here",
            serverSays: "the client does not trust the CA of this end's certificate"),
        Failure(
            testDescription: "the server does not know the client's CA", client: "foreign",
            clientSays: "the server does not trust the CA of this end's certificate",
            serverSays: "comes from a CA that is not trusted here"),
        Failure(
            testDescription: "the server has another IP address", server: "elsewhere",
            clientSays:
                "the server's certificate is for elsewhere.test, 192.0.2.1, not for 127.0.0.1; connect to a name",
            serverSays: "the client probably connected to a name or an address that is not in it"),
        Failure(
            testDescription: "the server has another name", server: "elsewhere", address: "localhost",
            clientSays:
                "the server's certificate is for elsewhere.test, 192.0.2.1, not for localhost; connect to a name",
            serverSays: "the client probably connected to a name or an address that is not in it"),
        Failure(
            testDescription: "the client has no certificate", client: nil,
            clientSays: "the server asks for a certificate, and this end has none",
            serverSays: "the client has no certificate, and this port requires one"),
        Failure(
            testDescription: "the client's certificate is for servers", client: "server-only",
            clientSays: "the server refused this end's certificate",
            serverSays: "may not be used for a client; issue it for server and client authentication"),
    ]

    @Test("a client that looks at the names itself takes a server with any")
    func chainOnly() async throws {
        let certificates = try TestCertificates.make()
        var options = TLSSettings.Options.frames
        options.serverCheck = .chainOnly
        let client = TLSSettings(try certificates.credentials("node"), options: options)
        let server = TLSSettings(try certificates.credentials("elsewhere"), options: .frames)
        try await withLoop { loop in
            let (near, far) = (StreamEnd(), StreamEnd())
            let listener = try await listen(loop, server) { far }
            await connect(near, to: listener.address, loop, client)
            #expect(await near.events.wait(for: 1) == [.opened])
            #expect(await loop.run { near.stream?.peerCertificate?.dnsNames } == ["elsewhere.test"])
        }
    }

    @Test("a handshake that fails says at both ends which check failed and what to do", arguments: failures)
    func failure(_ failure: Failure) async throws {
        let certificates = try TestCertificates.make()
        let server = TLSSettings(
            try certificates.credentials(failure.server, trusting: failure.serverTrusts), options: failure.serverOptions
        )
        let client = TLSSettings(
            try certificates.credentials(failure.client, trusting: failure.clientTrusts), options: failure.clientOptions
        )
        try await withLoop { loop in
            let (near, far) = (StreamEnd(), StreamEnd())
            let listener = try await listen(loop, server) { far }
            let port = listener.address.split(separator: ":")[1]
            await connect(near, to: "\(failure.address):\(port)", loop, client)
            let nearError = try #require(await near.closed.wait(for: 1)[0])
            let farError = try #require(await far.closed.wait(for: 1)[0])
            #expect(nearError.code == .connectFailed && nearError.message.contains(failure.clientSays), "\(nearError)")
            #expect(farError.code == .connectFailed && farError.message.contains(failure.serverSays), "\(farError)")
            #expect(far.events.values.count == 1, "\(far.events.values)")
        }
    }
}
