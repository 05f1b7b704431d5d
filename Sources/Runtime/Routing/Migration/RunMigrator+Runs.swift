import FlotillaActors
package import FlotillaFleet
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

// Runs that move; see `Transfers`.

extension RunMigrator {
    // MARK: On order

    /// Freezes the next portion of the runs that are to move.
    /// - Returns: whether the search continues.
    package func exportRuns(
        of group: GroupID, _ cluster: ExecutionCluster, _ view: ManagementState
    ) async throws -> Bool {
        let scan = scans.withLock { $0.removeValue(forKey: group) } ?? ExportScan()
        guard cluster.hasOrders,
            let (exports, next) = try await world.leading(group, { scan.advanced(in: $0.state, of: cluster, view) })
        else { return false }
        scans.withLock { $0[group] = next }
        _ = try await world.applyEach(exports, to: group)
        return next != nil
    }

    // MARK: On the way

    /// Takes frozen runs through the rest of their move. Each stage is pipelined for all of them.
    /// - Parameter ids: transfers to one target, in their order.
    package func deliver(_ ids: [Transfers.ID], of group: GroupID) async throws {
        let runs = try await frozen(ids, of: group)
        guard let target = runs.first?.id.target else { return }
        let view = world.view
        // From now on a home may be told that the run is gone: it knows of which one.
        let unlisted = runs.filter { !$0.isHome && !$0.run.isListed }
        try await tellHomes(of: unlisted, isFirst: true, view) { $0.addressBeforeMove(group) }
        _ = try await world.applyEach(unlisted.map { .listExport($0.id) }, to: group)
        if view.wasDestroyed(target) {
            for moving in runs {
                let isAccepted = try await wasTaken(moving, of: group, home: view.slots.home(of: moving.key)?.home)
                _ = try await world.apply(moving.completion(isAccepted: isAccepted, isKnownAtHome: true), to: group)
            }
            return
        }
        var verdicts: [(moving: Moving, isAccepted: Bool)] = []
        for (moving, result) in zip(runs, try await send(runs, of: group, to: target)) {
            let isAccepted = try await isAccepted(moving, by: result, of: group, view)
            verdicts.append((moving, isAccepted))
        }
        let away = verdicts.filter { $0.isAccepted && !$0.moving.isHome }.map(\.moving)
        try await tellHomes(of: away, isFirst: false, view) { $0.addressAfterMove(target) }
        _ = try await world.applyEach(
            verdicts.map { $0.completion(isAccepted: $1, isKnownAtHome: $1 && !$0.isHome) }, to: group)
    }

    private struct Moving: Sendable {
        let id: Transfers.ID
        let key: RunKey
        let run: Run
        let isHome: Bool
        /// It was frozen in an earlier incarnation of the group.
        let isOlder: Bool
        /// Numbers below were completed.
        let acknowledgedBelow: UInt64
        let checkpoints: CheckpointJournal

        func completion(isAccepted: Bool, isKnownAtHome: Bool) -> TransferOperation {
            .completeExport(
                TransferOperation.Completion(
                    target: id.target, number: id.number, isAccepted: isAccepted, isKnownAtHome: isKnownAtHome))
        }
    }

    private func frozen(_ ids: [Transfers.ID], of group: GroupID) async throws -> [Moving] {
        let found = try await world.leading(group) { machine -> [Moving] in
            let transfers = machine.state.transfers
            let least = transfers.outgoing.keys.filter { $0.target == ids.first?.target }.map(\.number).min()
            return ids.compactMap { id in
                guard let outgoing = transfers.outgoing[id] else { return nil }
                return Moving(
                    id: id, key: outgoing.key, run: outgoing.run,
                    isHome: transfers.slots.openEpoch(of: outgoing.key.slot) != nil,
                    isOlder: id.number <= transfers.outgoingBase, acknowledgedBelow: least ?? id.number,
                    checkpoints: machine.checkpoints)
            }
        }
        return found ?? []
    }

    /// Sends the runs in requests of about `TransferredRun.partBytes`.
    /// - Returns: the result of each run's last part.
    private func send(_ runs: [Moving], of group: GroupID, to target: GroupID) async throws -> [OperationResult] {
        var results: [OperationResult] = []
        var parts: [TransferOperation.ImportPart] = []
        var bytes = 0
        func flush() async throws {
            let answers = try await world.applyEach(parts.map { .importRun($0) }, to: target)
            results += zip(parts, answers).filter(\.0.isLast).map(\.1)
            (parts, bytes) = ([], 0)
        }
        for moving in runs {
            let owner = moving.run.checkpointRun(moving.key, in: group)
            let run = try await moving.checkpoints.withContent(moving.run, as: owner)
            var whole = TransferredRun(key: moving.key, run: run)
            whole.history = try await moving.checkpoints.transferredHistory(of: moving.run, owner)
            for part in whole.parts(from: group, number: moving.id.number, acknowledgedBelow: moving.acknowledgedBelow)
            {
                if bytes + part.bytes.count > TransferredRun.partBytes { try await flush() }
                parts.append(part)
                bytes += part.bytes.count
            }
        }
        try await flush()
        return results
    }

    /// - Returns: whether the target has taken the run; otherwise it has refused it permanently.
    private func isAccepted(
        _ moving: Moving, by result: OperationResult, of group: GroupID, _ view: ManagementState
    ) async throws -> Bool {
        if let reason = result.turnedDown {
            world.log(
                "\(moving.id.target) rejected run \(moving.run.runID) of '\(moving.key.workflowID)': \(reason)",
                group: group, isError: false)
            return false
        }
        guard moving.isOlder, result.wasDone else { return true }
        return try await wasTakenBefore(moving, of: group, home: view.slots.home(of: moving.key)?.home)
    }

    /// The target has dealt with a transfer of an earlier incarnation. Why it turned one down it forgets once it hears that
    /// the source knows: that may have been told by members which are lost since. In doubt the run goes on: better in two
    /// places, of which the other one's tokens are stale, than in none.
    private func wasTakenBefore(_ moving: Moving, of group: GroupID, home: GroupID?) async throws -> Bool {
        let question = RunQuestion(workflowID: moving.key.workflowID.text, runID: moving.run.runID)
        switch try await world.ask(question, of: moving.id.target) {
        case .taken: return true
        case .conflict: return false
        case .unknown: return try await wasTaken(moving, of: group, home: home)
        }
    }

    private func tellHomes(
        of runs: [Moving], isFirst: Bool, _ view: ManagementState, address: (Run) -> Transfers.Address
    ) async throws {
        var operations: [GroupID: [TransferOperation]] = [:]
        for moving in runs {
            guard let home = view.slots.home(of: moving.key)?.home else {
                throw Refused(.notHome, "'\(moving.key.workflowID)' has no home yet")
            }
            operations[home, default: []].append(
                .setAddress(workflowID: moving.key.workflowID.text, address(moving.run), isFirst: isFirst))
        }
        for (home, operations) in operations.sorted(by: { $0.key < $1.key }) {
            _ = try await world.applyEach(operations, to: home)
        }
    }

    /// The target is no more, or knows nothing of the run, and nobody can say whether it had taken it but the home of its
    /// id: a run does not leave a group, and is not removed from it, before its home has heard of that.
    private func wasTaken(_ moving: Moving, of group: GroupID, home: GroupID?) async throws -> Bool {
        // A home does not listen to others while a run is frozen in it.
        if moving.isHome { return false }
        guard let home else { throw Refused(.notHome, "'\(moving.key.workflowID)' has no home yet") }
        let (id, run) = (moving.key.workflowID.text, moving.run.runID)
        let known = try await world.apply(
            .reserveRun(TransferOperation.Reservation(workflowID: id, runID: run, group: group)), to: home)
        guard known.wasDone else {
            _ = try await world.apply(.clearAddress(workflowID: id, run), to: home)
            return true
        }
        return known.runID != run || known.group != group
    }
}

extension Transfers {
    /// Up to so many, the first ones.
    package func someReleases(_ limit: Int) -> [(run: RunID, key: RunKey)] {
        guard releases.count > 0 else { return [] }
        return releases.elements(after: RunID(high: 0, low: 0), limit: limit).map { (run: $0.key, key: $0.value) }
    }
}

extension CheckpointJournal {
    /// Returns the whole history of a run that moves. Replay reads every step, and every value of a checkpoint or stream.
    package func transferredHistory(of run: Run, _ owner: CheckpointRun) async throws -> [TransferredRun.Record] {
        var history: [TransferredRun.Record] = []
        for (name, archive) in run.archives?.sorted() ?? [] {
            try await visitSteps(name, archive, of: owner) { record in
                history.append(TransferredRun.Record(name: StepArchive.series(of: name), record: record))
                return true
            }
        }
        for (name, checkpoint) in run.checkpoints.sorted() {
            let key = CheckpointKey(run: owner, name: name)
            var next = checkpoint.first
            // The last value is in the run.
            while next < checkpoint.count - 1 {
                let page = try await page(of: key, from: next, limit: 1_000, until: checkpoint.count - 1)
                history += page.map { TransferredRun.Record(name: name, record: $0) }
                next += UInt64(page.count)
            }
        }
        return history
    }
}
