import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension RunExecution {
    /// The notes stay in the run's state, so an execution keeps this many of retried attempts, and as many again of final ones.
    private static let errorNotesMax = 20

    /// Keeps the error of an attempt and its stack for the history, which otherwise has only a step's outcome.
    func keepError(_ failed: StepFailure, of heart: StepHeart) {
        let (attempt, lastSlot, isFinal) = (
            Int(failed.effort.attempt), StepKey.errorSlots.upperBound, failed.delay == nil
        )
        guard isFinal ? heart.errorStack != nil : attempt < lastSlot, followsRelease4 else { return }
        let isKept = state.withLock { state in
            var count = state.errorNoteCount ?? 0
            if state.errorNoteCount == nil { recorded.steps.visit { key, _ in if key.isNote { count += 1 } } }
            let isKept = count < Self.errorNotesMax * (isFinal ? 2 : 1)
            state.errorNoteCount = count + (isKept ? 1 : 0)
            return isKept
        }
        guard isKept else { return }
        var note: [String: JSONValue] = [
            "attempt": .integer(Int64(attempt)), "type": .string(failed.failure.type),
            "message": .string(failed.failure.message.cut(600)),
            "durationNanoseconds": .integer(failed.effort.duration),
        ]
        note["stack"] = heart.errorStack.map { .string($0.cut(4_000)) }
        // An operator's retry counts the attempts from 1 again, and takes the next free slot.
        let slot = (min(attempt, lastSlot)...lastSlot).first { recorded.steps[heart.step.errorNote($0)] == nil }
        guard let slot, let value = try? environment.codec.encode(JSONValue.object(note).canonicalBytes) else { return }
        submit(.recordStep(address, heart.step.errorNote(slot), value: value))
    }
}
