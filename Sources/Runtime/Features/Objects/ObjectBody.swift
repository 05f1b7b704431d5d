import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The workflow function of a durable object.
struct ObjectBody<State: Codable & Sendable> {
    let object: DurableObject<State>
    let context: WorkflowContext

    /// A batch of calls ends when its replies are this large.
    private static var batchBytesMax: Int { 1 << 20 }
    /// A larger state is refused, even if the limits allow it: one command holds the state and a batch of replies.
    private static var stateBytesMax: Int { 5 << 20 }

    private var execution: RunExecution { context.execution }

    /// Runs the calls that are waiting, then records the state and their replies in one command. No answered call runs
    /// again: replay starts from the recorded state.
    func serve(_ input: [UInt8]) async throws -> Never {
        var recorded = try execution.recorded.steps[.objectState].map { try execution.readable($0.value) }
        if recorded != nil { execution.claim(RecordKey(.step, .objectState)) }
        let stored = try recorded ?? JSONText(verbatim: input).members["state"]?.bytes
        var json = try stored ?? encodeValue(object.initial, "the initial state of object '\(object.name)'")
        let storedState = try stored.map(decodeRecorded)
        var kept = try await checkState(json, isInitial: stored == nil)
        var state = try storedState ?? decodeRecorded(json)
        // The engine answers this query itself once a state is recorded.
        execution.setQuery(ObjectNames.stateQuery) { [json] _ in json }
        var callsLeft = object.callsPerExecution
        while callsLeft > 0 {
            var (replies, replyBytes) = ([WorkflowOperation.CommitCalls.Reply](), 0)
            var lacksMethod = false
            repeat {
                let request = try await context.receive(ObjectCall.update)
                callsLeft -= 1
                guard needsReply(request.message) else { continue }
                lacksMethod = lacksMethod || object.methods[request.input.method] == nil
                if lacksMethod, isReferable { break }
                let answer = try await perform(request.input, on: &state, &json, &kept)
                let reply = try execution.environment.codec.encode(answer)
                replies.append(.init(message: request.message, value: reply))
                replyBytes += reply.count
            } while callsLeft > 0 && replyBytes < Self.batchBytesMax && hasWaitingCall
            if !replies.isEmpty {
                let changed = json == recorded ? nil : try execution.environment.codec.encode(json)
                _ = try await execution.propose(.commitCalls(execution.address, state: changed, replies: replies))
                recorded = json
            }
            if lacksMethod, isReferable { throw execution.mismatch("object '\(object.name)' lacks a called method") }
            if lacksMethod { leaveWorker() }
        }
        try await execution.continueAsNew(Self.input(with: json), version: nil, keeping: [])
    }

    private var isReferable: Bool { execution.remoteOwner?.refersObject == true }

    /// Another worker may have better code, and a busy object would never get there.
    private func leaveWorker() { if execution.remoteOwner != nil { execution.drain() } }

    /// Claims the reply of a call that has one.
    private func needsReply(_ call: StepKey) -> Bool {
        guard execution.recorded.messages?.messages[call]?.reply != nil else { return !execution.isDryRun }
        execution.claim(RecordKey(.reply, call))
        return false
    }

    /// Fails each call and records no state, so the key works as soon as a deploy corrects the initial state.
    private func refuseCalls(with error: WorkflowError) async throws -> Never {
        execution.setQuery(ObjectNames.stateQuery) { _ in throw error }
        let answer = try JSONCoding.encode(ObjectCall.Answer(failure: WorkflowFailure(error)))
        for _ in 0..<object.callsPerExecution {
            let call = try await context.receive(ObjectCall.update).message
            guard needsReply(call) else { continue }
            let reply = try execution.environment.codec.encode(answer)
            _ = try await execution.propose(
                .commitCalls(execution.address, state: nil, replies: [.init(message: call, value: reply)]))
            leaveWorker()
        }
        try await execution.continueAsNew(Array("{}".utf8), version: nil, keeping: [])
    }

    /// Pauses the object if this code cannot read its state, or if a member of it seems renamed.
    /// - Returns: nil if this code's type has all members, or if an operator has accepted their loss.
    private func checkState(_ json: [UInt8], isInitial: Bool) async throws -> KeptMembers? {
        let (recorded, subject) = (try JSONText(verbatim: json), "the state of object '\(object.name)'")
        let decoded: JSONText
        do {
            decoded = try await execution.withoutDeliveries { try await reencode(recorded) }
        } catch {
            try Task.checkCancellation()
            let problem = "does not decode: \(WorkflowFailure(error).message.cut(1_000))"
            guard isInitial, !isReferable else { throw execution.mismatch("\(subject) \(problem)") }
            try await refuseCalls(
                with: WorkflowError(.undecodableInput, "the initial state of object '\(object.name)' \(problem)"))
        }
        guard let lost = LostMembers(recorded: recorded.bytes, decoded: decoded.bytes) else { return nil }
        guard let (from, to) = lost.renamed else {
            execution.environment.logger.log(
                .warning,
                "this code ignores the member '\(lost.paths[0].cut(200))' of \(subject); if it was renamed, methods do "
                    + "not see its value", execution.metadata)
            return KeptMembers(recorded: recorded, decoded: decoded)
        }
        let run = execution.recorded
        guard run.replayBaseline < run.steps[.objectState]?.recordedAt ?? run.startedAt,
            execution.environment.context.featureLevel.agreed >= FeatureLevel.release4
        else { return nil }
        throw execution.pause(renaming: from, to: to, in: subject)
    }

    /// Returns a state as this code's type sees it.
    private func reencode(_ state: JSONText) async throws -> JSONText {
        if let reencode = object.reencode { return try await reencode(state) }
        return try JSONText(verbatim: encodeValue(JSONCoding.decode(State.self, from: state.bytes), "the state"))
    }

    /// Adds the members to a method's new state, unless the decoder migrates them. It would do that again at each call.
    private func keep(_ members: inout KeptMembers?, in json: [UInt8]) async throws -> [UInt8] {
        guard let kept = members else { return json }
        let state = try JSONText(verbatim: json)
        let restored = kept.added(to: state)
        var isKept = false
        if restored != state, let seen = try? await reencode(restored) {
            isKept = try await seen.canonical == reencode(state).canonical
        }
        try Task.checkCancellation()
        if !isKept, restored != state {
            execution.environment.logger.log(
                .warning,
                "the state of \(execution.key) loses the members that this code's type lacks, because its decoder "
                    + "migrates or refuses them", execution.metadata)
        }
        members = isKept ? KeptMembers(recorded: restored, decoded: state) : nil
        return isKept ? restored.bytes : json
    }

    /// A message that is no call is rejected and the wait goes on, so such a message must end the batch.
    private var hasWaitingCall: Bool {
        guard let payload = execution.nextPayload(in: Mailbox(.update, ObjectCall.update.name)),
            let bytes = try? execution.environment.codec.decode(payload)
        else { return false }
        return (try? JSONCoding.decode(ObjectCall.self, from: bytes)) != nil
    }

    /// Runs one call, and returns its reply. The state changes only if the call succeeds and the state can be recorded.
    private func perform(
        _ call: ObjectCall, on state: inout State, _ json: inout [UInt8], _ kept: inout KeptMembers?
    ) async throws -> [UInt8] {
        do {
            let output = try await method(call.method)(&state, call.input)
            let reply = try encodeMessage(ObjectCall.Answer(output: output), "the answer of method '\(call.method)'")
            var members = kept
            let changed = try await keep(&members, in: try encodeValue(state, "the state of object '\(object.name)'"))
            let limits = execution.environment.limits
            let limit = min(
                limits.resultBytesMax, limits.inputBytesMax - Self.input(with: []).count, Self.stateBytesMax)
            guard changed.count <= limit else {
                throw WorkflowError(
                    .resultTooLarge,
                    "the state of object '\(object.name)' would take \(changed.count) bytes, the limit is \(limit)")
            }
            // The next call must see what it would see after a failover.
            (state, json, kept) = (try JSONCoding.decode(State.self, from: changed), changed, members)
            return reply
        } catch {
            // A method in another language may have been interrupted, which is not its answer.
            try Task.checkCancellation()
            state = try decodeRecorded(json)
            return try JSONCoding.encode(ObjectCall.Answer(failure: WorkflowFailure(withCauseOf: error)))
        }
    }

    private func method(_ name: String) throws -> DurableObject<State>.Method {
        guard let method = object.methods[name] else {
            throw WorkflowError(.unknownMethod, "object '\(object.name)' has no method '\(name)'")
        }
        return method
    }

    private static func input(with state: [UInt8]) -> [UInt8] { Array(#"{"state":"#.utf8) + state + Array("}".utf8) }

    private func decodeRecorded(_ json: [UInt8]) throws -> State {
        do {
            return try JSONCoding.decode(State.self, from: json)
        } catch {
            throw execution.mismatch("the recorded state of object '\(object.name)' is not a \(State.self): \(error)")
        }
    }
}

// MARK: Objects that began under `SemanticsVersion.v1`

extension ObjectBody {
    /// Rebuilds the state by running the recorded calls again. At its next new call, the object continues as an execution
    /// that records its state, if the fleet supports that.
    func replayCalls(_ input: [UInt8]) async throws -> Never {
        let start: ObjectState<State>
        do {
            start = try JSONCoding.decode(ObjectState<State>.self, from: input)
        } catch {
            throw WorkflowError(
                .undecodableInput, "the state of object '\(object.name)' is not a \(State.self): \(error)")
        }
        let (state, name) = (context.variable(start.state ?? object.initial), object.name)
        context.answer(ObjectCall.read) { _ in try ObjectCall.value(state.value, "the state of object '\(name)'") }
        for _ in 0..<object.callsPerExecution {
            let request = try await context.receive(ObjectCall.update)
            let before = state.value
            let isNew = execution.recorded.messages?.messages[request.message]?.reply == nil
            // The unanswered call carries over.
            if isNew, mayUpgrade(before) { break }
            var changed = before
            do {
                let output = try await method(request.input.method)(&changed, request.input.input)
                state.set(changed)
                try await request.reply(.init(output: output))
            } catch let error as WorkflowError where error.code == .cancelled || error.code == .contextEnded {
                throw error
            } catch let error as CancellationError {
                throw error
            } catch {
                state.set(before)
                try await request.reply(.init(failure: WorkflowFailure(error)))
            }
        }
        try await context.continueAsNew(ObjectState(state: state.value))
    }

    private func mayUpgrade(_ state: State) -> Bool {
        let environment = execution.environment
        guard environment.context.featureLevel.agreed >= FeatureLevel.release3,
            let input = try? JSONCoding.encode(ObjectState(state: state))
        else { return false }
        return input.count <= environment.limits.inputBytesMax
    }
}
