import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A recorded value whose type has lost a member since. `decoded` is that value, decoded and encoded again.

extension RunExecution {
    /// Whether a step's recorded result is known to have fitted the type of its time.
    func isComparable(_ call: StepCall, _ step: StepKey) -> Bool {
        // Earlier versions noted no misfit. In Python, where that is easy to write, their records have no fingerprint.
        guard call.arguments == nil || recorded.steps[step]?.fingerprint != 0 else { return false }
        return recorded.steps[Self.inexact(call.name).key] == nil
    }

    /// Call this before the result of a step is recorded, if decoding it does not give that result back.
    package func noteInexactResult(of name: String) {
        let marker = Self.inexact(name)
        guard followsRelease4, recorded.steps[marker.key] == nil, state.withLock({ $0.markers.insert(marker).inserted })
        else { return }
        record(marker)
    }

    private static func inexact(_ name: String) -> ReplayMarker {
        ReplayMarker(.inexact, RecordKey(.step, StepKey(name, 0)))
    }

    /// Call this when a replay has decoded a comparable result of a step.
    /// - Throws: `CancellationError` if the run is paused.
    package func checkResult(of step: String, recorded json: [UInt8], decoded: [UInt8]) throws {
        guard followsRelease4, !isExempt, let lost = LostMembers(recorded: json, decoded: decoded) else { return }
        let subject = "the result of step '\(step)'"
        if let (from, to) = lost.renamed { throw pause(renaming: from, to: to, in: subject) }
        try report(lost.paths[0], of: subject)
    }

    /// A value that the run has written itself, and whose reader may want only a part of it.
    package enum SavedValue: String {
        case error, condition, checkpoint, progress, transcript
    }

    /// Call this when such a value is decoded. Only a member that another one replaces counts.
    /// - Parameter isInStep: a step is the reader. It is not interrupted, because it can start over.
    /// - Throws: `CancellationError` if the run is paused.
    package func check(
        _ value: SavedValue, named name: String, recorded json: [UInt8], decoded: [UInt8], isInStep: Bool = false
    ) throws {
        guard followsRelease4, !isExempt, let lost = LostMembers(recorded: json, decoded: decoded),
            let path = lost.replaced
        else { return }
        let subject = value == .error || value == .progress ? "the \(value) of step '\(name)'" : "\(value) '\(name)'"
        guard !isInStep else { return warn(ofLossIn: subject) }
        // Unchanged code may read a checkpoint as another type than it wrote.
        if value != .checkpoint, value != .transcript, let (from, to) = lost.renamed {
            throw pause(renaming: from, to: to, in: subject)
        }
        try report(path, of: subject)
    }

    /// The same for a Swift value.
    func check(
        _ kind: SavedValue, named name: String, recorded json: [UInt8], as value: some Encodable, isInStep: Bool = false
    ) throws {
        guard !isForeign, LostMembers.arePossible(in: json), let decoded = try? JSONCoding.encode(value) else { return }
        try check(kind, named: name, recorded: json, decoded: decoded, isInStep: isInStep)
    }

    /// Pauses the run if an attempt has failed because its progress or a checkpoint does not decode.
    func pauseIfUndecodable(_ error: any Error, _ heart: StepHeart) async throws {
        guard let problem = heart.decodingProblem, followsRelease4, !isAccepted || !recorded.isBaselineOfOperator,
            WorkflowFailure(error).message.contains(problem.prefix(100))
        else { return }
        _ = Self.$holdsFunction.withValue(true) {
            pause(
                "step \(heart.step) cannot read a recorded value: \(problem.cut(600))",
                accepting: "lets the attempt fail")
        }
        throw await dropAttempt(of: heart.step)
    }

    /// Call this when the input is decoded. A client may send members that the code never had, so the first execution
    /// records which ones it ignores.
    package func checkInput(recorded json: [UInt8], decoded: [UInt8]) throws {
        guard followsRelease4, let lost = LostMembers(recorded: json, decoded: decoded) else { return }
        let digests = lost.paths.prefix(Self.ignoredMembersMax).map { BranchScope.digest(Array($0.utf8)) }
        let known: [String]? = try recorded.steps[.ignoredInput].map { try decode($0.value, "the ignored members") }
        if known == nil, state.withLock({ $0.claims.recordCount == 0 && !$0.claims.hadStartedCalls }) {
            if let (from, _) = lost.renamed, !isAccepted {
                // A run that has waited for its start may have met a deploy.
                let hasWaited = isDryRun || recorded.relations?.parent != nil || recorded.gate != nil
                if hasWaited { try report(from, of: "the input") } else { warn(ofLossIn: "the input") }
            }
            if !isDryRun { submit(Array(digests), as: .ignoredInput) }
        } else if !isExempt, let index = digests.firstIndex(where: { known?.contains($0) != true }) {
            try report(lost.paths[index], of: "the input")
        }
    }

    private static let ignoredMembersMax = 100

    package func pause(renaming old: String, to new: String, in subject: String) -> CancellationError {
        pause(
            "this code ignores the member '\(old.cut(200))' of \(subject), and has '\(new.cut(200))' without a value",
            remedy: "let the type read the old name", accepting: "drops that member")
    }

    private func report(_ path: String, of subject: String) throws {
        let text = "this code ignores the member '\(path.cut(200))' of \(subject)"
        guard !isStrict else {
            throw pause(
                "in strict mode, \(text)", remedy: "let the type read that member", accepting: "drops that member")
        }
        notes?.note(loss: text)
        warn(ofLossIn: subject)
    }

    private func warn(ofLossIn subject: String) {
        // A name is not encrypted, and the keys of a dictionary are data.
        warn(ReplayMarker(.ignoredMember, RecordKey(.step, StepKey(subject, 0))))
    }
}
