import FlotillaActors
import FlotillaFeatures
public import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Node {
    /// Puts the fleet on hold, so that it runs no steps, jobs, schedules or services until `resumeFleet()`.
    ///
    /// The fleet still answers reads, and stores starts and signals. Running steps get
    /// `WorkflowLimits.stepGracePeriod` to finish. The hold is durable on return; `holdStatus()` shows when they have.
    /// - Throws: `NodeError` with `refused` if a node of the fleet has an older version.
    public func holdFleet() async throws { try await running().setHold(true) }

    /// Ends a hold. A restored fleet starts on hold.
    public func resumeFleet() async throws { try await running().setHold(false) }

    /// Asks all nodes whether the hold has taken effect.
    public func holdStatus() async throws -> HoldStatus {
        let services = try await running()
        let view = try await services.groupAccess.freshView()
        var status = HoldStatus(isHeld: view.isHeld)
        guard view.isHeld else { return status }
        for (node, reply) in await services.askEach(view.nodes.keys.sorted(), { _ in InspectHold() }) {
            switch try? reply.get() {
            case nil: status.unreachableNodes.append(node.rawValue)
            case false?: status.busyNodes.append(node.rawValue)
            case true?: break
            }
        }
        guard view.featureLevel >= FeatureLevel.release4 else { return status }
        let reachable = view.nodes.keys.filter { !status.unreachableNodes.contains($0.rawValue) }
        var interrupted = InterruptedRuns()
        for (node, reply) in await services.askEach(reachable, { _ in ListInterruptedRuns() }) {
            switch reply {
            case .success(let runs): interrupted.formUnion(runs)
            case .failure: status.unreachableNodes.append(node.rawValue)
            }
        }
        if !interrupted.ids.isEmpty { status.interruptedRuns = interrupted.ids }
        if interrupted.isIncomplete { status.omitsRuns = true }
        return status
    }
}

private struct ListInterruptedRuns: RemoteRequest {
    typealias Reply = InterruptedRuns
    static let name = "listInterruptedRuns"
    var patience: Duration { .seconds(1) }
}

/// Asks whether a node is on hold and runs nothing any more.
private struct InspectHold: RemoteRequest {
    typealias Reply = Bool
    static let name = "inspectHold"
    var patience: Duration { .seconds(1) }
}

extension NodeServices {
    fileprivate func setHold(_ isHeld: Bool) async throws {
        try await requireOperationsLevel(for: "a hold")
        try await core.manage([.setHold(isHeld)])
    }

    /// - Throws: `NodeError` with `refused` while the fleet has older nodes.
    func requireOperationsLevel(for what: String) async throws {
        guard try await groupAccess.freshView().featureLevel < FeatureLevel.release3 else { return }
        throw NodeError(.refused, "\(what) needs feature level \(FeatureLevel.release3): upgrade all nodes first")
    }

    /// Stops and resumes the engines for a hold of the fleet or a drain of this node, until the task is cancelled.
    func followHold() async {
        var wasAnnounced = false
        var drain = (isWanted: false, isSettled: true)
        machines.holdChanges.ring()
        for await _ in machines.holdChanges.rings {
            let isDraining = machines.isDraining
            engines.setHeld(
                machines.isHeld || isDraining || hasStoppedSteps.withLock { $0 }, keepsLeases: !machines.isHeld)
            if drain != (isDraining, true) { drain = (isDraining, await engines.setDrained(isDraining)) }
            if !drain.isSettled {
                do { try await core.loop.sleep(for: Self.drainInterval) } catch { return }
                machines.holdChanges.ring()
            }
            let isHeld = directory.read { $0.isHeld }
            guard exchange(&wasAnnounced, with: isHeld) != isHeld else { continue }
            if isHeld {
                logger.warning("the fleet is on hold, and runs nothing until 'flotilla fleet resume'")
            } else {
                logger.info("the fleet has resumed")
            }
        }
    }

    var interruptedRunsAnswer: NodeAnswer {
        NodeAnswer(to: ListInterruptedRuns.self) { [engines, features] _ in
            var runs = engines.context.interruptedRuns.withLock { $0 }
            let continuing = engines.unresponsiveRuns + features.flatMap(\.continuingRuns)
            for id in engines.context.abandonedSteps.workflowIDs + continuing.sorted() { runs.insert(id) }
            return runs
        }
    }

    var holdAnswer: NodeAnswer {
        NodeAnswer(to: InspectHold.self) { [core, engines, features] _ in
            guard engines.haveStoppedForHold, features.allSatisfy(\.isIdle) else { return false }
            guard core.featureLevel.agreed >= FeatureLevel.release4 else { return true }
            return await core.onLoop {
                core.hosted.all.allSatisfy { group in
                    group.assumeIsolatedOnLeader { machine, _ in
                        ([], (machine as? WorkflowStateMachine)?.state.timeoutClock.isHeld != false)
                    }?.result ?? true
                }
            }
        }
    }

    /// Asks nodes at the same time.
    /// - Returns: the outcomes, by ascending node ID.
    func askEach<Request: RemoteRequest>(
        _ nodes: [NodeID], _ request: (NodeID) -> Request
    ) async -> [(node: NodeID, reply: Result<Request.Reply, any Error>)] {
        let nodes = nodes.sorted()
        let replies = await concurrently(nodes.map { Keyed($0, request($0)) }) {
            question -> Result<Request.Reply, any Error> in
            do { return .success(try await self.ask(question.value, of: question.key)) } catch {
                return .failure(error)
            }
        }
        return zip(nodes, replies).map { ($0, $1) }
    }
}
