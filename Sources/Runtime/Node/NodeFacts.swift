import FlotillaActors
import FlotillaFeatures
package import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting

// Gathers the facts from which problems are derived. Nothing here waits for a quorum.

extension Node {
    package func facts(maxAge: Duration) async throws -> FleetFacts {
        let running = try await running()
        let start = running.core.loop.now
        if let last = running.lastFacts.withLock({ $0 }), last.time.duration(to: start) < maxAge { return last.facts }
        let facts = await running.gatherFacts()
        // A cancelled request has gathered nothing, which would look like a lost majority.
        try Task.checkCancellation()
        running.lastFacts.withLock { [facts] in $0 = (start, facts) }
        return facts
    }
}

extension NodeServices {
    /// One node's answers. A node of an earlier version may lack some.
    private struct Answers: Sendable {
        var inspections: [GroupInspection]?
        var machine: MachineStatus?
    }

    /// How often an open request checks whether its node has gone silent.
    private static let silenceCheckInterval: Duration = .milliseconds(200)

    fileprivate func gatherFacts() async -> FleetFacts {
        let state = directory.state
        let asked = Set(state.nodes.keys).union([core.node] + state.leavingNodes).sorted()
        let replies = await concurrently(asked) {
            await self.answers(of: $0, about: state.clusters(on: $0).map(\.group) + state.clustersLeft(by: $0))
        }
        let answers = zip(asked, replies).compactMap { node, reply in reply.map { (key: node, value: $0) } }
        // Observed afterwards: nodes that share no group exchange heartbeats rarely, and would appear silent.
        var view = FleetView(state: state, observation: await core.observe(state))
        view.management = try? await core.hosted[ManagementState.group]?.membership()
        for (node, answer) in answers {
            if let inspections = answer.inspections { view.add(inspections, of: node) }
        }
        let members = answers.filter { state.nodes[$0.key] != nil || $0.key == core.node }
        var facts = FleetFacts(view: view, machines: members.compactMap(\.value.machine), queues: [])
        facts.fullNodes = Set(core.nodesShortOfSpace.map(\.rawValue))
        facts.exclusion = core.removal.value.map { ("\(core.node)", $0) }
        let nodes = members.filter { $0.value.machine != nil || $0.value.inspections != nil }.map(\.key)
        for feature in features { await feature.addFacts(to: &facts, asking: nodes) }
        return facts
    }

    /// - Returns: nil as soon as the node is silent. A frozen node keeps its connections open, so its requests would
    ///   otherwise run into their timeouts.
    private func answers(of node: NodeID, about groups: [GroupID]) async -> Answers? {
        await withTaskGroup(of: Answers?.self) { group in
            group.addTask {
                async let inspections = try? self.ask(InspectGroups(groups: groups), of: node)
                async let machine = try? self.ask(InspectMachine(), of: node)
                return await Answers(inspections: inspections, machine: machine)
            }
            group.addTask { [core] in
                while (try? await core.loop.sleep(for: Self.silenceCheckInterval)) != nil {
                    let silence = await core.onLoop { core.silence(of: node) }
                    if let silence, silence > FleetStatus.silenceLimit { break }
                }
                return nil
            }
            defer { group.cancelAll() }
            return await group.next() ?? nil
        }
    }
}
