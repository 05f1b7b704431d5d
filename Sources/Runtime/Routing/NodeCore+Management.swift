package import FlotillaActors
package import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaValues

extension NodeCore {
    /// What this node sees of the fleet.
    package func observe(_ state: ManagementState) async -> FleetObservation {
        await onLoop { [self] in
            var observation = FleetObservation(now: loop.wallNow.nanoseconds)
            for other in state.nodes.keys where other != node {
                observation.silence[other] = silence(of: other)?.clampedNanoseconds
            }
            return observation
        }
    }

    /// Lets management decide; together or not at all.
    /// - Throws: `NodeError` with `refused` and the reason.
    package func manage(_ operations: [ManagementOperation]) async throws {
        let answer: Answer
        do {
            answer = try await hosted.group(ManagementState.group).propose(
                operations.map(\.encoded), ownerEpoch: 0)
        } catch let error as GroupError where error.code == .stopped {
            throw NodeError(.stopped, error.message)
        }
        guard answer.code != 0 else { return }
        let message = answer.refusalText
        switch ManagementStateMachine.Refusal(rawValue: answer.code) {
        case .unknownCluster: throw NodeError(.unknownCluster, message)
        case .unknownNode: throw NodeError(.unknownNode, message)
        default: throw NodeError(.refused, message)
        }
    }
}
