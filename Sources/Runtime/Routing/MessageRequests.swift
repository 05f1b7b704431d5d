import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

// What nodes tell and ask each other's runs. Each may be sent again: senders number what they send, and updates have
// ids.

package struct SendSignal: RunRequest {
    package typealias Reply = Nothing
    package static let name = "signal"
    package var id: String
    package var signal: String
    @Base64 package var value: [UInt8]
    package var sender: String
    package var number: UInt64
    package var headers: RunHeaders?

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        _ = try await engine.send(Mailbox(.signal, signal), to: id, value, sender, number, headers: headers)
        return Nothing()
    }
}

package struct SendUpdate: RunRequest {
    package static let name = "update"
    package var id: String
    package var update: String
    @Base64 package var input: [UInt8]
    package var updateID: String
    package var timeout: Duration
    /// True if the ID alone identifies the update. Older nodes compare the input anyway.
    package var isKnownByID: Bool?
    package var headers: RunHeaders?
    /// True if the sender can ask a validator first.
    var validates: Bool?

    /// Neither member while it is not answered.
    package struct Reply: Codable, Sendable {
        @Base64 package var output: [UInt8]?
        package var failure: WorkflowFailure?
        /// Set if nothing was sent, because that node has to validate the update.
        var validator: UpdateValidation.Place?

        package init(_ outcome: UpdateOutcome?) {
            output = if case .replied(let output)? = outcome { output } else { nil }
            if case .rejected(let failure)? = outcome { self.failure = failure }
        }

        package var outcome: UpdateOutcome? { failure.map(UpdateOutcome.rejected) ?? output.map(UpdateOutcome.replied) }
    }

    package var subject: String? { id }
    package var patience: Duration { timeout + .seconds(10) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        if validates == true, let node = try await engine.validatingNode(ofUpdate: updateID, name: update, of: id) {
            var reply = Reply(nil)
            reply.validator = UpdateValidation.Place(node: node, group: engine.environment.group)
            return reply
        }
        return Reply(
            try await engine.update(
                id, name: update, input: input, updateID: updateID, timeout: timeout,
                comparesInput: isKnownByID != true, headers: headers))
    }
}

package struct AwaitUpdate: RunRequest {
    package typealias Reply = SendUpdate.Reply
    package static let name = "awaitUpdate"
    package static let namesPart = true
    var id: String
    var update: String
    var updateID: String
    var timeout: Duration

    package var subject: String? { id }
    package var patience: Duration { timeout + .seconds(10) }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        Reply(try await engine.outcome(ofUpdate: updateID, name: update, of: id, timeout: timeout))
    }
}

package struct AskQuery: RunRequest {
    package static let name = "query"
    package var id: String
    package var query: String
    @Base64 package var input: [UInt8]

    package struct Reply: Codable, Sendable {
        @Base64 package var output: [UInt8]
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        Reply(output: try await engine.query(id, name: query, input: input))
    }
}

package struct CompleteAwakeable: RunRequest {
    package typealias Reply = Nothing
    package static let name = "completeAwakeable"
    /// Anybody may make up a token.
    package static let namesPart = true
    package var token: String
    /// Nil rejects it.
    @Base64 package var value: [UInt8]?
    package var reason: String
    /// Of the failure that it is rejected with; nil for what `Node.reject` says. Older nodes say that always.
    package var type: String?

    package var subject: String? { AwakeableToken(token)?.run.workflowID }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.complete(token, value: value, reason: reason, type: type)
        return Nothing()
    }
}

package struct BeatAwakeable: RunRequest {
    package typealias Reply = Nothing
    package static let name = "heartbeatAwakeable"
    package static let namesPart = true
    package var token: String

    package var subject: String? { AwakeableToken(token)?.run.workflowID }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.heartbeat(token)
        return Nothing()
    }
}

extension WorkflowRouter {
    package func signal(
        _ id: String, name: String, value: [UInt8], from sender: (name: String, number: UInt64)?,
        headers: RunHeaders? = nil
    ) async throws {
        if headers != nil { try core.featureLevel.requireRelease4(for: "headers") }
        // The same for every try.
        let (sender, number) = sender ?? (randomName(), 1)
        let request = SendSignal(id: id, signal: name, value: value, sender: sender, number: number, headers: headers)
        _ = try await perform(request, on: id)
    }

    /// Updates a workflow that begins with the first update.
    /// - Returns: nil when the time is over; the update stays with the workflow.
    package func update(
        _ shared: SharedWorkflow, name: String, input: [UInt8], updateID: String, timeout: Duration?,
        isKnownByID: Bool = false
    ) async throws -> UpdateOutcome? {
        let deadline = timeout.map { core.loop.now.advanced(by: $0) }
        while true {
            do {
                let left = deadline.map { max(.zero, core.loop.now.duration(to: $0)) }
                return try await update(
                    shared.id, name: name, input: input, updateID: updateID, timeout: left, isKnownByID: isKnownByID)
            } catch let error as WorkflowError where error.code == .notFound {
                // Another caller may be first, and a later execution has another input: any that is there will do.
                do {
                    _ = try await start(
                        WorkflowStart(shared.type, version: shared.version, input: shared.input), id: shared.id)
                } catch let error as WorkflowError where error.code == .conflict && !error.hasAlreadyRun {}
            }
        }
    }

    /// - Returns: nil when the time is over.
    package func update(
        _ id: String, name: String, input: [UInt8], updateID: String, timeout: Duration?, isKnownByID: Bool = false,
        headers: RunHeaders? = nil, validates: Bool = false
    ) async throws -> UpdateOutcome? {
        if headers != nil { try core.featureLevel.requireRelease4(for: "headers") }
        var request = SendUpdate(
            id: id, update: name, input: input, updateID: updateID, timeout: .zero,
            isKnownByID: isKnownByID ? true : nil, headers: headers, validates: validates ? true : nil)
        return try await longPoll(for: timeout) { wait in
            request.timeout = wait
            let reply = try await perform(request, on: id)
            request.validates = nil
            guard let place = reply.validator else { return reply.outcome }
            if let refusal = try await UpdateValidation(router: self, update: request).refusal(at: place) {
                return .rejected(refusal)
            }
            return try await perform(request, on: id).outcome
        }
    }

    /// - Returns: nil if the timeout expires.
    package func outcome(ofUpdate updateID: String, name: String, of id: String, timeout: Duration?) async throws
        -> UpdateOutcome?
    {
        try core.featureLevel.requireRelease4(for: "waits for an earlier update")
        return try await longPoll(for: timeout) {
            try await perform(AwaitUpdate(id: id, update: name, updateID: updateID, timeout: $0), on: id).outcome
        }
    }

    /// - Returns: nil if the timeout expires.
    package func checkpoint(_ key: String, of id: String, timeout: Duration?) async throws -> CheckpointPage.Checkpoint?
    {
        try core.featureLevel.requireRelease4(for: "waits for a checkpoint")
        return try await longPoll(for: timeout) {
            try await perform(AwaitCheckpoint(id: id, key: key, timeout: $0), on: id).checkpoints.last
        }
    }

    private func longPoll<Value>(for timeout: Duration?, _ ask: (_ wait: Duration) async throws -> Value?) async throws
        -> Value?
    {
        let deadline = timeout.map { core.loop.now.advanced(by: $0) }
        while true {
            let left = deadline.map { max(.zero, core.loop.now.duration(to: $0)) }
            if let value = try await ask(min(left ?? Self.waitMax, Self.waitMax)) { return value }
            if let deadline, core.loop.now >= deadline { return nil }
        }
    }

    package func query(_ id: String, name: String, input: [UInt8]) async throws -> [UInt8] {
        let request = AskQuery(id: id, query: name, input: input)
        do {
            return try await perform(request, on: id).output
        } catch let error as WorkflowError where error.code == .unknownWorkflow {
            return try await askOtherMembers(request).output
        }
    }

    /// Passes a query to the members of its run's cluster until one has the code.
    private func askOtherMembers(_ request: AskQuery) async throws -> AskQuery.Reply {
        let group = try await perform(LocateRun(id: request.id), on: request.id).group
        var obstacle: String?
        for node in directory.members(of: group, draw: random) where node != core.node {
            switch try await ask(request, node, group: group) {
            case .value(let reply): return AskQuery.typed(reply)
            case .failed(let error as WorkflowError) where error.isUnreadableRun: obstacle = error.message
            case .failed(let error): if (error as? WorkflowError)?.code != .unknownWorkflow { throw error }
            case .elsewhere: obstacle = "it is moving to another cluster"
            case .unknown(let reason), .refused(_, let reason), .notHere(let reason), .unknownOutcome(let reason):
                obstacle = reason
            }
        }
        if let obstacle {
            throw WorkflowError(.unavailable, "no node that responds has the code of '\(request.id)': \(obstacle)")
        }
        throw WorkflowError(
            .unknownWorkflow,
            "no node of its cluster has the code of '\(request.id)'; start a node or a worker that has it")
    }

    package func complete(_ token: String, value: [UInt8]?, reason: String = "", type: String? = nil) async throws {
        let id = try AwakeableToken(checking: token).run.workflowID
        _ = try await perform(CompleteAwakeable(token: token, value: value, reason: reason, type: type), on: id)
    }

    package func heartbeat(_ token: String) async throws {
        _ = try await perform(BeatAwakeable(token: token), on: try AwakeableToken(checking: token).run.workflowID)
    }

    /// A name for a sender that sends once.
    package func randomName() -> String {
        RunMessages.Sender.singlePrefix + uuidText(high: random(), low: random())
    }
}
