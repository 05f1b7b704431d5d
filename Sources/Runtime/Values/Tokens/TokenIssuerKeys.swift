package import FlotillaIO

/// The keys with which an outside issuer signs its JSON Web Tokens (RFC 7519), such as a company's sign-in service.
package struct TokenIssuerKeys: Sendable {
    /// A longer token is refused before it is read.
    package static let tokenBytesMax = 16 << 10

    /// How a token may be signed. Two ways are not there: `none`, by anybody, and HMAC, by whoever can verify.
    private enum Algorithm: String {
        case rs256 = "RS256"
        case es256 = "ES256"
        case edDSA = "EdDSA"
    }

    private struct Key {
        var id: String?
        var algorithm: Algorithm
        var key: PublicKey
    }

    private let keys: [Key]

    /// - Parameter jwks: a JWK Set (RFC 7517), as issuers publish it. Keys for anything but the ways
    ///   above are ignored.
    /// - Throws: if that leaves none.
    package init(jwks: [UInt8]) throws(TokenKeysError) {
        let document: JSONValue
        do throws(JSONError) {
            document = try JSONValue(parsing: jwks)
        } catch {
            throw TokenKeysError("the issuer's keys are not JSON: \(error.message)")
        }
        guard case .array(let members)? = document["keys"] else {
            throw TokenKeysError(
                "the issuer's keys are not a JWK Set: expected {\"keys\": [...]}, as served at the issuer's jwks_uri")
        }
        keys = members.compactMap(Self.key)
        guard !keys.isEmpty else {
            throw TokenKeysError(
                "none of the issuer's \(members.count) keys is for RS256 (2048 bits or more), ES256 or EdDSA (Ed25519)",
                isEmptySet: true)
        }
    }

    private static func key(_ member: JSONValue) -> Key? {
        func bytes(_ name: String) -> [UInt8]? { member[name]?.text.flatMap { Base64URL.decode($0) } }
        let (algorithm, key): (Algorithm, PublicKey?)
        switch (member["kty"]?.text, member["crv"]?.text) {
        case ("RSA", _):
            guard let modulus = bytes("n"), let exponent = bytes("e") else { return nil }
            (algorithm, key) = (.rs256, PublicKey(rsaModulus: modulus, exponent: exponent))
        case ("EC", "P-256"):
            guard let x = bytes("x"), let y = bytes("y") else { return nil }
            (algorithm, key) = (.es256, PublicKey(p256X: x, y: y))
        case ("OKP", "Ed25519"):
            guard let x = bytes("x") else { return nil }
            (algorithm, key) = (.edDSA, PublicKey(ed25519: x))
        default: return nil
        }
        // A key is used for what its owner says and for nothing else (RFC 7517, 4.2 to 4.4).
        if let use = member["use"], use != "sig" { return nil }
        if let name = member["alg"], name != .string(algorithm.rawValue) { return nil }
        if let operations = member["key_ops"], !operations.contains("verify") { return nil }
        return key.map { Key(id: member["kid"]?.text, algorithm: algorithm, key: $0) }
    }

    // MARK: Tokens

    /// - Parameters:
    ///   - token: as it stands behind `Bearer`.
    ///   - issuer: what its `iss` has to be, letter by letter.
    ///   - audience: what has to be among its `aud`.
    ///   - allowedSkew: by how much the clocks of the issuer and of this machine may differ.
    /// - Returns: the claims, an object.
    package func verify(
        _ token: String, issuer: String, audience: String, now: WallTime, allowedSkew: Duration = .seconds(60)
    ) throws(TokenError) -> JSONValue {
        let payload = try signedPayload(of: token)
        guard let claims = try? JSONValue(parsing: payload), case .object = claims else { throw .malformed }
        guard claims["iss"] == .string(issuer) else { throw .wrongIssuer }
        guard claims["aud"] == .string(audience) || claims["aud"]?.contains(audience) == true else {
            throw .wrongAudience
        }
        let (seconds, skew) = (Double(now.nanoseconds) / 1e9, allowedSkew / .seconds(1))
        guard let expiry = try Self.date("exp", of: claims) else { throw .missingExpiry }
        guard seconds - skew < expiry else { throw .expired }
        if let begin = try Self.date("nbf", of: claims), seconds + skew < begin { throw .notYetValid }
        if let issued = try Self.date("iat", of: claims), seconds + skew < issued { throw .issuedInFuture }
        return claims
    }

    /// The bytes that a JSON Web Signature (RFC 7515) in its compact form holds, if one of the keys has signed them.
    func signedPayload(of token: String) throws(TokenError) -> [UInt8] {
        guard token.utf8.count <= Self.tokenBytesMax else { throw .malformed }
        let parts = token.utf8.split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false).map(Substring.init)
        guard parts.count == 3,
            let headerBytes = Base64URL.decode(parts[0]), let payload = Base64URL.decode(parts[1]),
            let signature = Base64URL.decode(parts[2]),
            let header = try? JSONValue(parsing: headerBytes), let name = header["alg"]?.text
        else { throw .malformed }
        // What is critical must be understood, and no extension is (RFC 7515, 4.1.11).
        guard let algorithm = Algorithm(rawValue: name), header["crit"] == nil else { throw .unsupportedAlgorithm }
        var fitting = keys.filter { $0.algorithm == algorithm }
        if let id = header["kid"] { fitting.removeAll { $0.id == nil || id != .string($0.id!) } }
        guard !fitting.isEmpty else { throw .unknownKey }
        let message = Array("\(parts[0]).\(parts[1])".utf8)
        guard fitting.contains(where: { $0.key.verifies(signature, of: message) }) else { throw .wrongSignature }
        return payload
    }

    /// Seconds since 1970, with a fraction if the issuer likes (RFC 7519, 2).
    private static func date(_ name: String, of claims: JSONValue) throws(TokenError) -> Double? {
        switch claims[name] {
        case nil: nil
        case .integer(let value): Double(value)
        case .unsigned(let value): Double(value)
        case .number(let value): value
        default: throw .malformed
        }
    }
}

extension JSONValue {
    /// Whether it is a list with this text.
    fileprivate func contains(_ text: String) -> Bool {
        if case .array(let members) = self { members.contains(.string(text)) } else { false }
    }
}
