import FlotillaIO
import Testing

@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite struct TokenIssuerKeysTests {
    private static let issuer = "https://id.example.com"

    private func keys(_ jwks: String = TokenSamples.jwks) throws -> TokenIssuerKeys {
        try TokenIssuerKeys(jwks: Array(jwks.utf8))
    }

    /// - Parameter seconds: after the moment for which the samples were made.
    private func verify(
        _ token: String, issuer: String = issuer, audience: String = "flotilla", after seconds: Double = 0
    ) throws -> JSONValue {
        let now = WallTime(nanoseconds: TokenSamples.now * 1_000_000_000 + Int64(seconds * 1e9))
        return try keys().verify(token, issuer: issuer, audience: audience, now: now)
    }

    // MARK: Signatures

    @Test(
        "the examples of RFC 7515 and RFC 8037 are read, and no longer once a letter is another",
        arguments: [TokenSamples.rfc7515RS256, TokenSamples.rfc7515ES256, TokenSamples.rfc8037EdDSA])
    func examples(token: String) throws {
        let keys = try keys(TokenSamples.rfcKeys)
        let text = String(decoding: try keys.signedPayload(of: token), as: UTF8.self)
        #expect(text == "Example of Ed25519 signing" || text.contains(#""http://example.com/is_root":true"#))
        let parts = token.split(separator: ".")
        let payload = (parts[1].first == "A" ? "B" : "A") + parts[1].dropFirst()
        #expect(throws: TokenError.wrongSignature) { try keys.signedPayload(of: "\(parts[0]).\(payload).\(parts[2])") }
        let signature = (parts[2].first == "A" ? "B" : "A") + parts[2].dropFirst()
        #expect(throws: TokenError.wrongSignature) {
            try keys.signedPayload(of: "\(parts[0]).\(parts[1]).\(signature)")
        }
        #expect(throws: TokenError.wrongSignature) { try keys.signedPayload(of: "\(parts[0]).\(parts[1]).") }
    }

    @Test(
        "a token that nobody signed, or anybody who has a shared secret, is refused",
        arguments: [TokenSamples.rfc7515None, TokenSamples.rfc7515HS256])
    func weakAlgorithms(token: String) throws {
        let keys = try keys(TokenSamples.rfcKeys)
        #expect(throws: TokenError.unsupportedAlgorithm) { try keys.signedPayload(of: token) }
    }

    @Test("critical extensions are refused, also by a good signature")
    func criticalExtension() {
        #expect(throws: TokenError.unsupportedAlgorithm) { try verify(TokenSamples.withCriticalExtension) }
    }

    @Test("a token names its key; without a name each fitting key is tried")
    func keyNames() throws {
        let renamed = try keys(TokenSamples.jwks.replacing("\"e1\"", with: "\"e2\""))
        #expect(throws: TokenError.unknownKey) { try renamed.signedPayload(of: TokenSamples.es256) }
        let others = try keys(TokenSamples.rfcKeys)
        #expect(throws: TokenError.wrongSignature) { try others.signedPayload(of: TokenSamples.rs256) }
        // Of both sets in one the second RSA key is the right one.
        let members = TokenSamples.rfcKeys.dropLast(2) + "," + TokenSamples.jwks.dropFirst(#"{"keys":["#.count)
        #expect(try !keys(String(members)).signedPayload(of: TokenSamples.rs256).isEmpty)
    }

    // MARK: Claims

    @Test(
        "a token of the issuer for this audience gives its claims",
        arguments: [TokenSamples.es256, TokenSamples.rs256, TokenSamples.edDSA])
    func claims(token: String) throws {
        let claims = try verify(token)
        #expect(claims["sub"] == "alice")
        #expect(claims["exp"] == .integer(TokenSamples.now + 600))
        #expect(throws: TokenError.wrongIssuer) { try verify(token, issuer: "https://id.example.com/") }
        #expect(throws: TokenError.wrongAudience) { try verify(token, audience: "flotill") }
    }

    @Test("a token is good between its times, with a minute for clocks that differ")
    func times() throws {
        for second in [-659.0, 0, 659] { _ = try verify(TokenSamples.es256, after: second) }
        #expect(throws: TokenError.expired) { try verify(TokenSamples.es256, after: 660) }
        #expect(throws: TokenError.notYetValid) { try verify(TokenSamples.es256, after: -661) }
        for second in [-60.5, 60.25] { _ = try verify(TokenSamples.withFractions, after: second) }
        #expect(throws: TokenError.expired) { try verify(TokenSamples.withFractions, after: 60.5) }
        #expect(throws: TokenError.notYetValid) { try verify(TokenSamples.withFractions, after: -60.75) }
        #expect(throws: TokenError.issuedInFuture) { try verify(TokenSamples.fromFuture) }
        _ = try verify(TokenSamples.fromFuture, after: 240)
    }

    @Test("a token without an end, or with claims that are none, is refused")
    func oddClaims() {
        #expect(throws: TokenError.missingExpiry) { try verify(TokenSamples.withoutExpiry) }
        #expect(throws: TokenError.malformed) { try verify(TokenSamples.withTextAsExpiry) }
        #expect(throws: TokenError.malformed) { try verify(TokenSamples.withoutObject) }
    }

    @Test(
        "what is no token is refused",
        arguments: [
            "", ".", "..", "...", "a.b.c", "e30.e30.e30", "{}.{}.{}", "é.é.é", TokenSamples.es256 + ".",
            TokenSamples.es256 + "=", " " + TokenSamples.es256, String(repeating: "a", count: 1 << 20),
        ])
    func malformed(token: String) {
        #expect(throws: TokenError.malformed) { try verify(token) }
    }

    // MARK: Keys

    @Test(
        "keys that cannot be used are ignored, and a set without others is refused",
        arguments: [
            "", "[]", "{}", #"{"keys":{}}"#, #"{"keys":[]}"#, #"{"keys":[1,null,{}]}"#, TokenSamples.weakKey,
            #"{"keys":[{"kty":"oct","k":"AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ"}]}"#,
            // Not on the curve.
            #"{"keys":[{"kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","#
                + #""y":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU"}]}"#,
        ])
    func unusableKeys(jwks: String) {
        #expect(throws: TokenKeysError.self) { try keys(jwks) }
    }

    @Test("a key is used for what its owner says, and for nothing else")
    func purposes() throws {
        func keys(_ member: String) throws -> TokenIssuerKeys {
            let key = #""kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo""#
            return try self.keys(#"{"keys":[{\#(member),\#(key)}]}"#)
        }
        for member in [#""use":"sig""#, #""alg":"EdDSA""#, #""key_ops":["sign","verify"]"#] {
            #expect(try !keys(member).signedPayload(of: TokenSamples.rfc8037EdDSA).isEmpty, "\(member)")
        }
        for member in [#""use":"enc""#, #""alg":"HS256""#, #""key_ops":["sign"]"#] {
            #expect(throws: TokenKeysError.self, "\(member)") { try keys(member) }
        }
    }
}
