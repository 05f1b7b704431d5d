import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

// What the management leader's node does for the fleet beside its part in the groups.

extension NodeServices {
    /// Calls `step` every `interval` while this node leads the management group, and waits otherwise.
    /// - Parameter step: gets what the group's leader knows of its members. What it throws is logged.
    func whileManaging(
        every interval: Duration, _ what: String, _ step: @Sendable (GroupMembership) async throws -> Void
    ) async {
        guard let group = try? await managementGroup, let changes = try? await group.leaderChanges() else { return }
        for await change in changes where change.isLocal {
            while let membership = try? await group.membership(), membership.isLeader {
                do {
                    try await step(membership)
                } catch let error where !Task.isCancelled {
                    logger.warning("could not \(what); retrying", ["error": "\(error)"])
                } catch {
                    return
                }
                do { try await core.loop.sleep(for: interval) } catch { return }
            }
        }
    }

    // MARK: Voters

    /// How often the management leader looks at its voters: so much later than it could a lost one is replaced.
    static let voterCheckInterval: Duration = .milliseconds(250)

    /// Replaces voters of the management group that are lost, and has as many as the policy wants.
    func keepVoters() async {
        await whileManaging(every: Self.voterCheckInterval, "change the voters of the management group") { members in
            let state = self.directory.state
            let voters = ManagementVoters(
                state: state, observation: await self.core.observe(state), caughtUp: Set(members.caughtUp),
                leader: self.core.node)
            let changes = voters.changes
            guard !changes.isEmpty else { return }
            self.logger.info(
                "changing the voters of the management group",
                ["changes": changes.map(\.summary).joined(separator: "; ")])
            try await self.manage(changes)
        }
    }

    // MARK: Features

    /// How often the management leader looks whether all nodes of the fleet have been upgraded.
    static let featureLevelInterval: Duration = .seconds(1)

    /// Lets the fleet use what all of its nodes have come to support.
    func keepFeatureLevel() async {
        await whileManaging(every: Self.featureLevelInterval, "raise the fleet's feature level") { _ in
            let state = self.directory.state
            // What is on record of this node may be of a newer binary than the one that runs.
            let level = min(state.supportedLevel, self.machines.level.supported)
            guard level > state.featureLevel else { return }
            try await self.manage([.raiseFeatureLevel(level)])
            self.logger.info("raising the fleet's feature level, which all nodes now support", ["level": "\(level)"])
        }
    }
}
