import FlotillaActors
import FlotillaIO
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Tokens in the management state")
struct AccessTokenStateTests {
    private typealias Bench = ManagementBench

    private func token(
        _ id: UInt64, _ role: CertificateRole = .reader, name: String = "", queues: [String] = [], endsAt: Int64? = nil
    ) -> AccessToken {
        AccessToken(
            id: id, name: name, role: role, queues: queues, hash: AccessSecret.hash(of: "secret \(id)"),
            creator: "certificate:root", endsAt: endsAt)
    }

    /// A bench whose nodes know tokens.
    private func bench() throws -> Bench {
        var bench = try Bench()
        var node = Bench.node(1)
        node.featureLevel = FeatureLevel.release2
        try bench.apply(.registerNode(node), .raiseFeatureLevel(FeatureLevel.release2))
        return bench
    }

    @Test("a token is kept with the time of its making, found by its secret's hash, and gone once it is revoked")
    func life() throws {
        var bench = try bench()
        #expect(try bench.apply(.createToken(token(7, .admin, name: "alice"))) == nil)
        let known = try #require(bench.state.tokens[AccessSecret.hash(of: "secret 7")])
        #expect(known.createdAt == bench.time && known.name == "alice" && known.role == .admin)
        bench.time += 5
        #expect(try bench.apply(.createToken(token(7, .admin, name: "alice"))) == nil, "the same request again")
        #expect(bench.state.tokens.values.map(\.createdAt) == [known.createdAt])
        #expect(try bench.apply(.createToken(token(7, .reader, name: "alice"))) == .invalidToken)
        #expect(try bench.apply(.revokeToken(7)) == nil)
        #expect(bench.state.tokens.isEmpty)
        #expect(try bench.apply(.revokeToken(7)) == .unknownToken)
    }

    @Test("names, queues and roles that do not go together are refused")
    func problems() throws {
        var bench = try bench()
        let wrong = [
            token(1, name: "a b"), token(1, name: String(repeating: "x", count: 100)), token(1, .worker),
            token(1, .writer, queues: ["mail"]), token(1, .worker, queues: [""]),
            token(1, .worker, queues: (0...AccessToken.queuesMax).map { "\($0)" }),
        ]
        for token in wrong { #expect(try bench.apply(.createToken(token)) == .invalidToken, "\(token)") }
        #expect(try bench.apply(.createToken(token(1, .worker, queues: ["mail", "print"]))) == nil)
    }

    @Test("a token that has ended is refused from that moment on, and leaves when the next one is made")
    func ends() throws {
        var bench = try bench()
        let end = bench.time + 10
        try bench.apply(.createToken(token(1, endsAt: end)))
        let known = try #require(bench.state.tokens.values.first)
        #expect(!known.hasEnded(at: end - 1) && known.hasEnded(at: end))
        bench.time = end
        try bench.apply(.createToken(token(2)))
        #expect(bench.state.tokens.values.map(\.id) == [2])
    }

    @Test("a fleet with nodes that do not know tokens has none, and its snapshots are those of before")
    func olderFleet() throws {
        var bench = try Bench(nodes: 3)
        let before = bench.state.serialize()
        #expect(try bench.apply(.createToken(token(1))) == .featureLevelUnsupported)
        #expect(bench.state.serialize() == before)
        var reader = ProtobufReader(before)
        while let field = try reader.next() {
            #expect(field < 12, "a member of an earlier version stops at a field that it does not know")
            try reader.skip()
        }
    }

    @Test("tokens survive a snapshot and their commands' encoding, and one without a role stops the group")
    func encoding() throws {
        var bench = try bench()
        for role in CertificateRole.allCases {
            let made = token(
                UInt64(role.rawValue.count) << 50, role, name: role.rawValue,
                queues: role == .worker ? ["a", "b"] : [],
                endsAt: role == .admin ? nil : .max)
            #expect(try ManagementOperation(ManagementOperation.createToken(made).encoded) == .createToken(made))
            var other = made
            (other.id, other.hash) = (.random(in: 1 ... .max), AccessSecret.hash(of: role.rawValue))
            #expect(try bench.apply(.createToken(other)) == nil)
        }
        let revocation = ManagementOperation.revokeToken(.max)
        #expect(try ManagementOperation(revocation.encoded) == revocation)
        let bytes = bench.state.serialize()
        let restored = try ManagementState(decoding: bytes)
        #expect(restored.tokens == bench.state.tokens && restored.serialize() == bytes)
        var operation = ManagementOperation.createToken(token(1)).encoded
        operation.body = []
        #expect(throws: ApplyError.self) { try ManagementOperation(operation) }
    }

    @Test("a secret is 32 random bytes behind a prefix, and says nothing of itself where it is logged")
    func secrets() {
        let secret = AccessSecret(random: (1, 2, 3, .max))
        #expect(secret.text.hasPrefix("flt_"))
        #expect(Base64URL.decode(secret.text.dropFirst(4))?.count == 32)
        var dumped = ""
        dump(secret, to: &dumped)
        for text in ["\(secret)", String(reflecting: secret), dumped] {
            #expect(!text.contains(secret.text.dropFirst(4)))
        }
    }

    @Test("an id is written in one way")
    func ids() {
        for id in [1, 0xBEEF, UInt64.max] { #expect(AccessToken.id(AccessToken.text(of: id)) == id) }
        for text in ["", "1", "+00000000000beef", "000000000000BEEF", "zz"] { #expect(AccessToken.id(text) == nil) }
    }
}
