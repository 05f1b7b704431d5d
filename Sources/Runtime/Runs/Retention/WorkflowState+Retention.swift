import FlotillaRaft
import FlotillaValues

extension WorkflowState {
    /// A command stops removing runs once they had this many records together, because it is applied on a loop.
    private static let recordsMax = 20_000

    /// Removes up to `limit` runs that are due.
    /// - Parameters:
    ///   - expiry: nil frees their IDs.
    ///   - brief: the latest expiry of a `ClientID`.
    mutating func removeDue(
        limit: UInt32, rememberingUntil expiry: UInt32?, clientIDsUntil brief: UInt32? = nil, _ context: ApplyContext,
        next: (FinishedRuns) -> (sequence: UInt64, due: Int64)?
    ) -> OperationResult {
        transfers.departed.forget(at: context.time)
        var (pruned, records) = (UInt64(0), 0)
        while let (sequence, due) = next(finished), due <= context.time, let key = startOrder[sequence] {
            guard pruned < limit, records < Self.recordsMax else {
                return OperationResult(prunedCount: pruned, hasMore: true)
            }
            let limit = brief != nil && ClientID.names(key.workflowID.text) ? brief : nil
            records += remove(key, group: context.group, rememberingUntil: expiry.map { min($0, limit ?? $0) })
            pruned += 1
        }
        return OperationResult(prunedCount: pruned)
    }

    /// Remembers the ID of a run that was just removed, here or by its release.
    mutating func remember(_ run: Run, _ key: RunKey, until expiry: UInt32) {
        guard run.isIDWorthRemembering(key) else { return }
        let id = RememberedID(fingerprint: RememberedID.Fingerprint(key), expiry: expiry)
        if transfers.releases[run.runID] == nil {
            rememberedIDs.insert(id)
        } else {
            rememberedIDs.holdUndelivered(id, of: run.runID)
        }
    }

    /// Frees an ID that has no run in this group.
    /// - Throws: unless this group is its home and remembers it.
    mutating func freeRememberedID(_ key: RunKey, _ context: ApplyContext) throws(Refused) {
        guard rememberedIDs.contains(key, at: context.time) else { throw absence(of: key) }
        if let address = transfers.addresses[key], address.group != context.group { throw absence(of: key) }
        let fingerprint = RememberedID.Fingerprint(key)
        // A release or a handover that is on its way would bring the ID back. The router asks the home again.
        guard isHome(of: key, context.group), !rememberedIDs.isUndelivered(fingerprint) else { throw notHome(key) }
        rememberedIDs.remove(fingerprint)
    }

    /// The slots whose remembered IDs here are copies left by a handover, which a prune at their home does not reach.
    /// - Parameter groups: all groups at the same instant.
    func slotsWithStaleIDs(among groups: some Collection<WorkflowState>) -> Set<Int> {
        // A sealed group holds no slot, but may have been sealed between receiving a slot's IDs and opening it.
        guard transfers.sealEpoch == nil else { return Set(0..<RunKey.slotCount) }
        var stale: Set<Int> = []
        for (next, slots) in transfers.slots.closed {
            for slot in slots {
                let isOpened = groups.contains { other in
                    guard let known = other.transfers.slots[slot] else { return false }
                    return known.epoch > next.epoch || known.epoch == next.epoch && known.phase == .open
                }
                if isOpened { stale.insert(slot) }
            }
        }
        return stale
    }
}

extension Run {
    fileprivate func isIDWorthRemembering(_ key: RunKey) -> Bool {
        let id = key.workflowID.text
        // Schedules and objects are names, which may be created again. A recurring job is not.
        guard type.name != scheduleTypeName || id.utf8.starts(with: InternalID.jobPrefix.utf8), !isObject(key) else {
            return false
        }
        // No caller knew a generated ID in advance, and the ID of a former execution cannot be started.
        return !ExecutionID.isFormer(id) && (RunID(id) ?? GeneratedID(id)?.runID) != runID
    }
}

/// The workflow type of a schedule's own run.
package let scheduleTypeName = "$schedule"
