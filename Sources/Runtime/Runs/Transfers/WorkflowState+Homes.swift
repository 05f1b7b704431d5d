import FlotillaActors
package import FlotillaRaft
package import FlotillaValues

// The homes of workflow ids: which ids this group decides about, and what it knows of their runs. Each function checks
// everything before it changes anything.

extension WorkflowState {
    // MARK: Starts

    /// Whether a start may take its id here. A run that the id has here already was found before.
    /// - Returns: why the run will never begin here, or `conflict` if the ID has already run and is remembered.
    package mutating func admit(
        _ start: WorkflowOperation.StartRun, _ key: RunKey, _ context: ApplyContext
    ) throws(Refused) -> WorkflowRefusal? {
        try checkSeal()
        guard transfers.frozen[key] == nil else { throw absence(of: key) }
        if start.placement != .generated, rememberedIDs.contains(key, at: context.time) { return .conflict }
        let slot = transfers.slots[key.slot]
        let isHome = slot?.phase == .open
        let address = isHome || start.placement == .alone ? transfers.addresses[key] : nil
        switch start.placement {
        case .alone, .atHome:
            guard isHome || (start.placement == .alone && slot == nil) || mutated(.startsAwayFromHome) else {
                throw notHome(key)
            }
            if address != nil { throw absence(of: key) }
        case .reserved(let epoch):
            if let slot, slot.epoch > epoch {
                throw Refused(.notHome, "'\(key.workflowID)' has another home than this start knows; ask that one")
            }
            if let address, address.runID != start.runID || address.group != context.group { throw absence(of: key) }
            try checkBeginning(start.runID, context)
        case .generated:
            if address != nil { throw absence(of: key) }
            try checkBeginning(start.runID, context)
        }
        // Not for good: where the id is reserved it stays so, and the same start may come again.
        try checkLimits(start, context)
        guard let problem = capacityProblem(start) else {
            if address != nil { transfers.addresses.remove(key) }
            return nil
        }
        guard case .reserved = start.placement else { throw problem }
        // Its home may give the id to a run elsewhere from now on.
        depart(start.runID)
        return problem.code
    }

    private func capacityProblem(_ start: WorkflowOperation.StartRun) -> Refused? {
        guard knownTypes.contains(start.type) else {
            return Refused(
                .unknownWorkflow,
                "no node ever registered \(start.type); check the name, or start a node that has it")
        }
        if let name = start.options?.queue, queue(named: name) == nil {
            return Refused(.full, "queue '\(name)' is not in this group")
        }
        guard start.admitBelow == 0 || unfinishedCount < start.admitBelow else {
            return Refused(.full, "\(unfinishedCount) runs of this group have not ended; start it in another group")
        }
        return nil
    }

    /// A start that comes late must not begin a run again that has been here, and may be elsewhere by now.
    private func checkBeginning(_ run: RunID, _ context: ApplyContext) throws(Refused) {
        guard !mutated(.startsDepartedRuns) else { return }
        if transfers.departed.contains(run) {
            throw Refused(.notReserved, "run \(run) does not begin here any more; ask the home of its id")
        }
        if DepartedRuns.isTooOld(run, at: context.time) {
            throw Refused(
                .notReserved,
                "run \(run) was named more than \(DepartedRuns.horizon / 60_000) minutes ago and has not begun; "
                    + "reserve its id anew (and compare the nodes' clocks)")
        }
    }

    /// - Throws: unless the group decides about the workflow id.
    func openEpoch(of key: RunKey) throws(Refused) -> UInt64 {
        guard let epoch = transfers.slots.openEpoch(of: key.slot) else { throw notHome(key) }
        return epoch
    }

    /// A slot may come back before this group has released it. Its outdated addresses would then hide the new ones, and the
    /// late release would drop what the slot has brought.
    func checkReleased(_ slot: Int, before epoch: UInt64) throws(Refused) {
        guard let known = transfers.slots[slot], known.epoch < epoch, case .closed = known.phase else { return }
        throw Refused(.notHome, "slot \(slot) has not been released here yet; try again")
    }

    func notHome(_ key: RunKey) -> Refused {
        Refused(.notHome, "this group is not the home of '\(key.workflowID)', or not yet; ask the one that is")
    }

    // MARK: Where runs are

    /// - Returns: why nothing is known of a run that somebody asks for.
    package func absence(of key: RunKey) -> Refused {
        if let id = transfers.frozen[key] {
            return Refused(.moved, "workflow '\(key.workflowID)' is on its way to \(id.target); ask again in a moment")
        }
        if let address = transfers.addresses[key] {
            return Refused(.moved, "workflow '\(key.workflowID)' is in \(address.group); ask there")
        }
        return Refused(.noSuchRun, "there is no workflow '\(key.workflowID)'")
    }

    /// The group that has a run, as far as this one knows.
    package func location(of key: RunKey, in group: GroupID) -> RunLocation {
        if runs.contains(key) { return .here }
        if let id = transfers.frozen[key] { return .moving(id.target) }
        // An id that is reserved for a run that is to begin here has none yet.
        if let address = transfers.addresses[key], address.group != group { return .elsewhere(address.group) }
        return .unknown(isHome: isHome(of: key, group))
    }

    package func isHome(of key: RunKey, _ group: GroupID) -> Bool {
        // The first cluster of a fleet is the home of everything before it says so.
        group == GroupID.common && transfers.slots.isEmpty || transfers.slots.openEpoch(of: key.slot) != nil
    }

    // MARK: Runs that leave

    /// For a run that was removed: its home is to forget it, unless that is here or never heard of it.
    package mutating func leaveRelease(_ run: Run, _ key: RunKey) {
        let slot = transfers.slots[key.slot]
        guard slot?.phase != .open, run.isListed || slot != nil else { return }
        transfers.releases.insert(key, for: run.runID)
        depart(run.runID)
        changes.deliveries = true
    }

    mutating func depart(_ run: RunID) { transfers.departed.insert(run) }
}
