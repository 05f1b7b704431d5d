import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRouting
import FlotillaValues

// Tokens, which the management group keeps.

extension Node {
    func tokens() async throws -> [AccessToken] { try await running().directory.read { Array($0.tokens.values) } }

    /// - Throws: `NodeError` with `refused` also while the fleet has members that know no tokens.
    func createToken(
        _ role: CertificateRole, name: String, queues: [String], lifetime: Duration?
    ) async throws -> (token: AccessToken, secret: AccessSecret) {
        let services = try await running()
        let core = services.core
        // Such a member would stop at the command.
        guard core.featureLevel.agreed >= FeatureLevel.release2 else {
            throw NodeError(.refused, "some nodes do not support tokens: upgrade them, and try again")
        }
        let random = services.environment.random
        let secret = AccessSecret(random: (random(), random(), random(), random()))
        let end = lifetime.map { core.loop.wallNow.nanoseconds.addingReportingOverflow($0.clampedNanoseconds) }
        var token = AccessToken(
            id: random(), name: name, role: role, queues: queues, hash: AccessSecret.hash(of: secret.text),
            creator: CommandPrincipal.current, endsAt: end.map { $0.overflow ? .max : $0.partialValue })
        if let problem = token.problem {
            throw NodeError(.invalidConfiguration, StoredWording.management.display(problem))
        }
        try await services.manage([.createToken(token)])
        token.createdAt = services.directory.read { $0.tokens[token.hash]?.createdAt } ?? core.loop.wallNow.nanoseconds
        return (token, secret)
    }

    func revokeToken(_ id: UInt64) async throws -> Bool {
        let group = try await running().managementGroup
        let answer = try await group.propose([ManagementOperation.revokeToken(id).encoded], ownerEpoch: 0)
        switch ManagementStateMachine.Refusal(rawValue: answer.code) {
        case nil: return true
        case .unknownToken: return false
        default: throw NodeError(.refused, answer.refusalText)
        }
    }
}
