import FlotillaFleet
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

// A queue and its open runs follow the slot of the queue's ID, whatever management has ordered.

extension RunMigrator {
    /// Freezes the next portion of the queues that are at home elsewhere.
    /// - Returns: whether there were any runs to freeze.
    /// - Throws: also if some have to move and cannot yet, because nothing announces when they can.
    func exportQueues(of group: GroupID, _ view: ManagementState) async throws -> Bool {
        guard let found = try await world.leading(group, { $0.state.queueExports(of: group, view) }) else {
            return false
        }
        _ = try await world.applyEach(found.exports, to: group)
        guard found.exports.isEmpty, found.isWaiting else { return !found.exports.isEmpty }
        throw Refused(.notHome, "a queue is waiting for its new home")
    }
}

extension WorkflowState {
    fileprivate func queueExports(
        of group: GroupID, _ view: ManagementState
    ) -> (exports: [TransferOperation], isWaiting: Bool) {
        var (exports, isWaiting) = ([TransferOperation](), false)
        let away = queues.lines.filter { !isHome(of: $0.value.record, group) }
        guard !away.isEmpty else { return ([], false) }
        var room = ExportScan.frozenMax - transfers.outgoing.count
        // A target that has not taken its last portion may be down, and gets no further one.
        let busy = Set(transfers.outgoing.keys.map(\.target))
        for (_, line) in away.sorted(by: { $0.key < $1.key }) {
            // Until the new home has opened the slot, it would send the runs back.
            if case .closed? = transfers.slots[line.record.slot]?.phase { continue }
            guard room > 0, let home = view.slots.home(of: line.record)?.home, home != group, !busy.contains(home),
                view.cluster(of: home)?.isActive == true
            else {
                isWaiting = true
                continue
            }
            // The record goes first, so that new runs start where the others are going.
            let members = line.bound.elements(after: 0, limit: room).compactMap { startOrder[$0.key] }
            for key in [line.record] + members.filter({ $0 != line.record }) where room > 0 {
                guard let run = runs.outline(key) else { continue }
                exports.append(.exportRun(RunAddress(workflowID: key.workflowID.text, runID: run.runID), to: home))
                room -= ExportScan.weight(of: run, key, in: self)
            }
        }
        return (exports, isWaiting)
    }
}
