import FlotillaIO
import FlotillaRuns
import FlotillaValues

// These queries find the patches that a run has taken and the code lacks.

extension UnclaimedRecords {
    /// A patch that is still unclaimed, and the call that has taken the record after it.
    var replacedPatch: (patch: StepKey, call: RecordKey)? {
        replacements.filter { patches[RecordKey(.step, $0.key)] != nil }.min { $0.key < $1.key }.map { ($0, $1) }
    }

    /// Returns the earliest patch before a position that the code has not asked for, if a step after that position is unclaimed.
    func firstPatch(before call: RecordKey, at position: Int64) -> StepKey? {
        guard let patch = Self.earliest(of: patches.filter { $0.value <= position }) else { return nil }
        // Without the patch, steps or waits of one name may also have taken each other's records.
        let mayBeShifted = call.key.occurrence > 0 || waits(after: position).contains { $0.occurrence > 0 }
        return firstEffect(after: position) != nil || mayBeShifted && recentPatches.contains(patch) ? patch.key : nil
    }

    /// The user's taken patches before a position that the code has not asked for.
    func missingPatches(until position: Int64) -> [RecordKey] {
        patches.filter { $0.value <= position && recentPatches.contains($0.key) }.keys.sorted()
    }

    /// Returns a patch that may contain a record. Code that has claimed a patch's first step has only dropped `patched`.
    func patch(around record: RecordKey, at time: Int64) -> StepKey? {
        Self.earliest(
            of: patches.filter { patch, takenAt in
                // An earlier call of this name may have claimed that first step by position.
                let mayBeShifted = record.key.occurrence > 0 && recentPatches.contains(patch)
                return takenAt <= time && (mayBeShifted || followers[patch].map { $0 == record || has($0) } != false)
            })?.key
    }

    /// Returns a patch that the position has passed together with its first step.
    var skippedPatch: StepKey? {
        followers.filter { patches[$0.key] != nil && passed[$0.value] != nil }.keys.min()?.key ?? patchBeforeDroppedStep
    }

    /// The record right after a patch may be that of another branch, so any later one may be on its new side.
    var patchBeforeDroppedStep: StepKey? {
        guard !patches.isEmpty else { return nil }
        let dropped = passed.filter { $0.key.isEffectOrSignal || $0.key.kind == .sleep || $0.key.key.isValue }
        guard let time = dropped.values.max() else { return nil }
        return Self.earliest(of: patches.filter { $0.value < time && recentPatches.contains($0.key) })?.key
    }

    /// Returns a patch that the run may still be inside of: the history goes further, or a later wait has not ended.
    func unfinishedPatch(in run: Run) -> StepKey? {
        guard let patch = Self.earliest(of: patches.filter { recentPatches.contains($0.key) }),
            let time = patches[patch]
        else { return nil }
        func isOpen(_ record: RecordKey) -> Bool {
            let key = record.key
            return switch record.kind {
            case .sleep:
                run.timers[key].map { $0.firedAt == nil && !Run.Timer.isTimeout($0.fingerprint, name: key.name) }
                    == true
            case .receipt: run.messages?.receipt(of: key) == nil
            default: ConditionKey(step: key) != nil && run.steps[key] == nil
            }
        }
        return !times.isEmpty || passed.contains { $0.value > time && isOpen($0.key) } ? patch.key : nil
    }

    /// Returns a patch that the run took before its next wait. A rollback may have removed it with the calls before it.
    func patch(soonAfter position: Int64) -> StepKey? {
        guard let patch = Self.earliest(of: patches.filter { $0.value > position && recentPatches.contains($0.key) }),
            let time = patches[patch],
            !times.contains(where: {
                ($0.key.kind == .receipt || $0.key.kind == .sleep || ConditionKey(step: $0.key.key) != nil)
                    && position < $0.value && $0.value < time
            })
        else { return nil }
        return patch.key
    }

    /// Returns the patch marker that a call has passed over, if the call was made at `position`.
    ///
    /// A marker is not passed yet while a record before it is still to be claimed. Receipts do not count, because they
    /// have the time of their message.
    func passedPatch(at position: Int64) -> StepKey? {
        guard let (marker, time) = patches.filter({ $0.value > position }).min(by: { $0.value < $1.value }),
            !times.contains(where: { $0.key.kind != .receipt && position < $0.value && $0.value < time })
        else { return nil }
        return marker.key
    }

    /// Returns the user's patches that the run took at a position, before it recorded anything else.
    func takenPatches(at position: Int64, in run: Run) -> [StepKey] {
        let later = patches.filter { $0.value > position && recentPatches.contains($0.key) }
        guard !later.isEmpty else { return [] }
        var next = Int64.max
        for (record, time) in times where time > position && !record.key.isPatchMarker {
            next = min(next, record.kind == .receipt ? run.messages?.timeOfTaking(record.key) ?? .max : time)
        }
        return later.filter { $0.value <= next }.map(\.key.key)
    }

    /// Returns a patch that the code lacks together with a later step, wherever the position is.
    var patchBeforeUnclaimedStep: StepKey? {
        guard let patch = Self.earliest(of: patches.filter { recentPatches.contains($0.key) }),
            let time = patches[patch]
        else { return nil }
        return firstEffect(after: time) == nil ? nil : patch.key
    }
}
