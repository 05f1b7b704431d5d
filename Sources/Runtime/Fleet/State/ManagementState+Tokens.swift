import FlotillaActors
import FlotillaIO
import FlotillaValues

extension ManagementState {
    /// More tokens are refused: all nodes hold all of them.
    package static let tokensMax = 10_000

    /// Those that have ended leave with it.
    package mutating func create(_ token: AccessToken, time: Int64) throws(ManagementRefused) -> Bool {
        guard featureLevel >= FeatureLevel.release2 else {
            throw ManagementRefused(
                .featureLevelUnsupported,
                "the fleet has nodes that do not know tokens: upgrade them, and try again")
        }
        if let problem = token.problem { throw ManagementRefused(.invalidToken, problem) }
        var token = token
        if let known = tokens.values.first(where: { $0.id == token.id || $0.hash == token.hash }) {
            token.createdAt = known.createdAt
            guard token == known else {
                throw ManagementRefused(.invalidToken, "there is a token \(known.idText) already; make another one")
            }
            return false
        }
        let living = tokens.filter { !$0.value.hasEnded(at: time) }
        guard living.count < Self.tokensMax else {
            throw ManagementRefused(
                .invalidToken, "the fleet has \(Self.tokensMax) tokens; revoke some that nobody needs")
        }
        tokens = living
        token.createdAt = time
        tokens[token.hash] = token
        return true
    }

    package mutating func revokeToken(_ id: UInt64) throws(ManagementRefused) -> Bool {
        guard let token = tokens.values.first(where: { $0.id == id }) else {
            throw ManagementRefused(
                .unknownToken,
                "there is no token \(AccessToken.text(of: id)); flotilla token list shows those that there are")
        }
        tokens[token.hash] = nil
        return true
    }

    var tokenViolation: String? {
        if tokens.count > Self.tokensMax { return "there are \(tokens.count) tokens" }
        if Set(tokens.values.map(\.id)).count != tokens.count { return "two tokens have one id" }
        for (hash, token) in tokens {
            if hash != token.hash { return "token \(token.idText) stands under another hash" }
            if let problem = token.problem { return "token \(token.idText): \(problem)" }
        }
        return nil
    }
}
