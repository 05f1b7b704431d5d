import FlotillaAPI
public import FlotillaActors
import FlotillaFeatures
public import FlotillaFleet
import FlotillaIO
public import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// What may be asked of a node, from any task, while it runs. Every node answers for the whole cluster.

extension Node {
    // MARK: The cluster

    /// Returns this node's local view of the fleet, without contacting other nodes.
    /// - Parameter withHashes: whether to include a hash of each group's state, which requires a scan of the whole
    ///   state.
    public func status(withHashes: Bool = false) async throws -> NodeStatus {
        try await running().status(withHashes: withHashes)
    }

    /// Returns a stream of a group's leader as this node sees it: first the current leader, then every change.
    ///
    /// The stream ends when the node or the group stops. A slow reader can miss older changes, but never the latest.
    /// - Parameter group: the group's number, as in `NodeStatus.Group`. The default is the group that runs workflows.
    /// - Throws: `NodeError` if the node has stopped or has no such group; `CancellationError`.
    public func leaderChanges(of group: UInt64 = 2) async throws -> AsyncStream<LeaderChange> {
        let hosted = try await running().core.hosted
        // A node that is new waits for the groups that every node begins with.
        let first = [NodeStart.managementGroup, NodeStart.executionGroup].map(\.group)
        let known = Set(first + hosted.all.map(\.identity.group)).sorted()
        guard known.contains(GroupID(group)) else {
            throw NodeError(
                .unknownGroup, "there is no group \(group) on this node; the groups are \(known.map(\.rawValue))")
        }
        do {
            return try await hosted.group(GroupID(group)).leaderChanges()
        } catch let error as GroupError {
            throw NodeError(.stopped, error.message)
        }
    }

    /// Waits until the node is ready: it has joined the fleet, knows the leaders of its execution clusters, and can be
    /// assigned workflows.
    public func untilReady() async throws {
        let services = try await running()
        while try await !services.status(withHashes: false).ready {
            try await services.core.loop.sleep(for: .milliseconds(10))
        }
    }

    /// Permanently removes a node from the fleet, and its replicas from all groups.
    ///
    /// The machine can rejoin as a new member with an empty data directory. If it was the only voter, keep it running
    /// until `status()` shows another.
    /// - Throws: `NodeError` if the node is unknown, is the last node, or has the only disk that is reachable.
    public func removeNode(_ node: NodeID) async throws {
        try await running().checkRemoval(of: node)
        let group = try await running().managementGroup
        let answer = try await group.propose(
            [ManagementOperation.removeNode(node, instance: nil).encoded], ownerEpoch: 0)
        switch ManagementStateMachine.Refusal(rawValue: answer.code) {
        case nil: try await running().awaitHandover(from: node)
        case .unknownNode: throw NodeError(.unknownNode, "\(node) is not a member of this fleet")
        case .lastNode: throw NodeError(.unknownNode, "\(node) is the last node of this fleet; it cannot be removed")
        default: throw NodeError(.invalidConfiguration, answer.refusalText)
        }
    }

    /// Returns the peer address and the HTTP address, with the ports that were actually bound.
    public func addresses() async throws -> (peers: String, http: String?) {
        let services = try await running()
        return (services.address, services.httpAddress)
    }

    /// Returns the address for `FlotillaClient`s, with the port that was actually bound, or nil if it is disabled.
    public func clientAddress() async throws -> String? { try await running().clientAddress }
}

extension NodeServices {
    func status(withHashes: Bool) async throws -> NodeStatus {
        let view = directory.state
        var status = NodeStatus(
            node: identity.node.rawValue, cluster: String(identity.cluster, radix: 16), boot: boot,
            featureLevel: machines.level.agreed, ready: false,
            nodes: view.nodes.values.sorted { $0.node < $1.node }.map {
                NodeStatus.Member(id: $0.node.rawValue, address: $0.address, http: $0.httpAddress)
            }, groups: [])
        var executing: Set<GroupID> = []
        for group in core.hosted.all {
            do {
                if try await add(group, to: &status, withHashes: withHashes) { executing.insert(group.identity.group) }
            } catch  where core.hosted[group.identity.group] !== group {
                // It has left this node meanwhile.
            }
        }
        if let mistake = directory.mistake { status.warnings.append(mistake) }
        if let warning = machines.checkpoints.warning { status.warnings.append(warning) }
        status.warnings += machines.migrationWarnings.withLock { $0.values.sorted() }
        if let warning = engines.context.gate.warning { status.warnings.append(warning) }
        if engines.context.isStalled.withLock({ $0 }) {
            status.warnings.append(
                "its program does not respond, so it executes no runs: look for a blocking call, or restart it")
        }
        if let warning = engines.payloadWarning { status.warnings.append(warning) }
        status.warnings += [view.policyWarning, await voterWarning(of: status.groups, view)].compactMap(\.self)
        if directory.mistake == nil, let call = await core.onLoop({ self.callOfSeed }) { status.warnings.append(call) }
        status.warnings += features.flatMap(\.warnings)
        if let security { status.warnings += security.warnings(at: core.loop.wallNow) }
        status.warnings += damagedFiles.map {
            "\($0) holds damaged entries and is no longer used: delete it when you no longer need it"
        }
        if case .memory = configuration.data {
            status.warnings.append("this node keeps its data in memory: the data is lost when it stops")
        }
        let expected = Set(view.clusters(on: identity.node).map(\.group))
        let led = Set(status.groups.filter { $0.leader != nil }.map { GroupID($0.group) })
        // Workflows go on without the management group.
        let needed = expected.isEmpty ? [NodeStart.managementGroup.group] : expected
        status.ready =
            directory.mistake == nil && view.nodes[identity.node] != nil && view.slots.hasHomes
            && expected.isSubset(of: executing) && needed.isSubset(of: led)
        if isNewlyCaughtUp(status.ready), awaitsVote(in: status.groups, view) { status.ready = false }
        return status
    }

    /// The groups themselves may have fewer voters than management wants.
    private func voterWarning(of groups: [NodeStatus.Group], _ view: ManagementState) async -> String? {
        if view.nodes.count == 2, Set(groups.filter { $0.voters.count == 1 }.flatMap(\.voters)).count > 1 {
            return "each of the two nodes is the only voter of a group, so the fleet needs both: add a third node"
        }
        guard view.voterWarning == nil, view.nodes.count >= 3, let group = groups.first(where: { $0.voters.count == 1 })
        else { return view.voterWarning }
        let observation = await core.observe(view)
        guard view.mayVote.count(where: { observation.isReachable($0) && view.nodes[$0]?.isDiskless == false }) < 3,
            !view.nodes.values.allSatisfy(\.isDiskless)
        else { return nil }
        return
            "only node \(group.voters[0]) votes in group \(group.group), so an acknowledged write may be on its disk "
            + "alone: start or add nodes until three with disks may vote"
    }

    /// Whether the node may still wait for its votes. That time starts over while it copies a further cluster.
    private func isNewlyCaughtUp(_ isCaughtUp: Bool) -> Bool {
        let now = core.loop.now
        return caughtUpAt.withLock { time in
            if let time, time.duration(to: now) >= Self.promotionTime { return false }
            time = isCaughtUp ? time ?? now : nil
            return isCaughtUp
        }
    }

    /// Whether a group that lacks voters is about to get this node's vote. Until then, the next stop may lose its quorum.
    private func awaitsVote(in groups: [NodeStatus.Group], _ view: ManagementState) -> Bool {
        let me = identity.node
        guard view.leastVoters > 1, view.mayVote.contains(me), view.nodes[me]?.isDiskless == false else { return false }
        if view.mode == .twoTier, view.policy.followsNodes {
            let (own, size) = (view.clusters(on: me), view.policy.targetClusterSize)
            if own.isEmpty || own.contains(where: { $0.voters.count < size && !$0.voters.contains(me) }) { return true }
        }
        return groups.contains { [$0.voters, $0.outgoingVoters].contains { $0.count == 1 && $0 != [me.rawValue] } }
    }

    /// - Returns: whether this node can be given runs of the group.
    private func add(_ group: RaftGroup, to status: inout NodeStatus, withHashes: Bool) async throws -> Bool {
        let report = try await group.report()
        var line = NodeStatus.Group(report)
        if withHashes {
            // The index that the hash stands for, which may have moved on since the report.
            let (index, hash) = try await group.stateHash()
            line.appliedIndex = index.rawValue
            line.stateHash = String(hash, radix: 16)
        }
        let (counts, isExecutor) =
            group.identity.kind == .workflow ? try await workflows(of: group) : (NodeStatus.Workflows(), false)
        status.groups.append(line)
        status.warnings += report.warnings
        if group.identity.kind == .workflow {
            let trapped = try await group.withState { ($0 as? WorkflowStateMachine)?.state.trapped(limit: 10) ?? [] }
            status.warnings += trapped.map { "workflow '\($0.id)' is paused: \($0.reason)" }
            let now = core.loop.wallNow
            let late = try await group.withState { ($0 as? WorkflowStateMachine)?.lateWakeWarning(at: now) }
            if let late { status.warnings.append(late) }
        }
        status.workflows.add(counts)
        return isExecutor && report.stopReason == nil && !report.isLeftBehind
    }

    /// - Returns: what the group has, and whether this node can be given some of it.
    private func workflows(of group: RaftGroup) async throws -> (NodeStatus.Workflows, Bool) {
        let me = core.node
        let myBoot = boot
        return try await group.withState { machine in
            guard let machine = machine as? WorkflowStateMachine else { return (.init(), false) }
            let mine = machine.executors.first { $0.node == me && $0.isAlive }
            let counts = NodeStatus.Workflows(
                running: machine.count(of: .running), parked: machine.count(of: .parked),
                completed: machine.count(of: .completed), failed: machine.count(of: .failed),
                terminated: machine.count(of: .terminated), cancelled: machine.count(of: .cancelled),
                paused: machine.count(of: .paused), continued: machine.count(of: .continued),
                owned: mine?.ownedRuns ?? 0)
            return (counts, mine?.boot == myBoot)
        }
    }
}

extension NodeStatus.Group {
    fileprivate init(_ report: GroupReport) {
        self.init(
            group: report.group.rawValue, kind: report.kind.description, replica: report.replica.rawValue,
            role: report.status.role.rawValue, term: report.status.term.rawValue, leader: report.leader?.rawValue,
            commitIndex: report.commitIndex.rawValue, appliedIndex: report.appliedIndex.rawValue,
            lastIndex: report.lastIndex.rawValue, quiet: report.isQuiet, voters: report.voters.map(\.rawValue),
            outgoingVoters: report.outgoingVoters.map(\.rawValue), learners: report.learners.map(\.rawValue))
    }
}

extension GroupReport {
    fileprivate var warnings: [String] {
        var warnings: [String] = []
        if let stopReason { warnings.append("\(group) has stopped on this node: \(stopReason.message)") }
        if let proposalRefusal = proposalRefusal ?? stall {
            let effect = isOnlyShort ? "is running out of disk space" : "rejects writes"
            warnings.append("\(group) \(effect) on this node: \(proposalRefusal.message)")
        }
        if isLeftBehind, kind == .workflow {
            warnings.append(
                "\(group) continues without this node, so a prune does not reach it, and it keeps its old runs until it has "
                    + "fetched the new ones: give it more space, or empty its data directory and start it with --join while "
                    + "all other nodes are healthy (with a new node ID during an upgrade)")
        }
        if isRecovering { warnings.append("\(group) is recovering from damage in its log: it has no vote here") }
        if voters.count == 2 { warnings.append("\(group) has two voters: it tolerates no failure") }
        return warnings
    }
}

// MARK: For the HTTP interface

extension NodeServices {
    func counters() async -> [NodeCounter] {
        let (scheduler, transport) = await core.counters()
        var counters = [
            NodeCounter(
                name: "scheduler_passes", help: "Scheduler passes over groups with pending work.",
                value: scheduler.passes),
            NodeCounter(
                name: "frames_dropped", help: "Frames dropped because a write queue was full.",
                value: scheduler.framesDropped),
            NodeCounter(
                name: "unknown_group_messages", help: "Messages for a group that this node does not host.",
                value: scheduler.unknownGroups),
            NodeCounter(
                name: "unknown_group_answers", help: "Replies from peers that do not host a group.",
                value: scheduler.unknownGroupAnswers),
            NodeCounter(name: "log_writes", help: "Batches written and fsynced.", value: scheduler.logBatches),
            NodeCounter(name: "log_entries", help: "Entries written and fsynced.", value: scheduler.logEntries),
            NodeCounter(name: "frames_received", help: "Frames received from peers.", value: transport.framesIn),
            NodeCounter(name: "frames_sent", help: "Frames sent to peers.", value: transport.framesOut),
            NodeCounter(name: "heartbeats_sent", help: "Heartbeats sent to peers.", value: transport.heartbeatsOut),
            NodeCounter(
                name: "requests_sent", help: "Requests and responses sent to other nodes.",
                value: transport.requestsOut),
            NodeCounter(name: "frame_bytes_received", help: "Bytes received from peers.", value: transport.bytesIn),
            NodeCounter(name: "frame_bytes_sent", help: "Bytes sent to peers.", value: transport.bytesOut),
            NodeCounter(
                name: "frames_unreadable", help: "Frames that could not be decoded.",
                value: transport.framesUnreadable),
            NodeCounter(
                name: "connections_refused", help: "Connections that either side refused.",
                value: transport.connectionsRefused),
            NodeCounter(
                name: "log_damages", help: "Writes whose entries were found damaged when the log was opened.",
                value: UInt64(damagedWrites)),
        ]
        let load = gate.load
        counters += [
            NodeCounter(
                name: "requests_refused", help: "Starts and messages rejected by admission control.",
                value: load.refused)
        ]
        if let network = (environment.network as? TCPNetwork)?.metrics {
            counters += [
                NodeCounter(
                    name: "frames_too_long", help: "Frames above the size limit.", value: network.framesTooLong),
                NodeCounter(
                    name: "frames_damaged", help: "Frames with a wrong checksum.", value: network.framesDamaged),
                NodeCounter(
                    name: "frames_cut", help: "Connections that ended within a frame.", value: network.framesCut),
            ]
        }
        return await counters + runStoreGauges()
    }
}
