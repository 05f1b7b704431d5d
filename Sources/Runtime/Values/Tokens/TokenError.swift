/// Why a token is not accepted. It never has the token or a part of it: an error may be logged.
package enum TokenError: String, Error, CaseIterable, Sendable, CustomStringConvertible {
    case malformed
    case unsupportedAlgorithm
    case unknownKey
    case wrongSignature
    case wrongIssuer
    case wrongAudience
    case missingExpiry
    case expired
    case notYetValid
    case issuedInFuture

    package var description: String {
        switch self {
        case .malformed: "the token is not a JSON Web Token in compact form"
        case .unsupportedAlgorithm:
            "the token is not signed with RS256, ES256 or EdDSA, or has critical extensions"
        case .unknownKey: "the token's key is not among the issuer's keys; the issuer may have rotated them"
        case .wrongSignature: "the token's signature is invalid"
        case .wrongIssuer: "the token is from another issuer"
        case .wrongAudience: "the token is for another audience"
        case .missingExpiry: "the token has no expiry (exp)"
        case .expired: "the token has expired"
        case .notYetValid: "the token is not valid yet (nbf)"
        case .issuedInFuture:
            "the token was issued in the future (iat): compare the clocks of this machine and of the issuer"
        }
    }
}

/// A file of keys that cannot be used.
package struct TokenKeysError: Error, Hashable, Sendable, CustomStringConvertible {
    package var description: String
    /// The file is a JWK Set, and has no usable key.
    package var isEmptySet: Bool

    package init(_ description: String, isEmptySet: Bool = false) {
        (self.description, self.isEmptySet) = (description, isEmptySet)
    }
}
