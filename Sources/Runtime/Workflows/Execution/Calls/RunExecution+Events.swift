import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// The one of several awaited things that a body goes on by.
package enum RunEvent: String, Codable, Sendable {
    case message
    case time
    case childEnd
}

extension RunExecution {
    /// Waits until there is a message in a mailbox, a child has ended, or the time has come. What it was is recorded.
    package func nextEvent(_ box: Mailbox, child: StepKey?, until deadline: Int64?) async throws -> RunEvent {
        let step = count("$event", counter: .steps)
        let record = RecordKey(.step, step)
        let isFound = Lock(false)
        let find: @Sendable (RunEvent) -> Void = { [self] event in
            let isFirst = isFound.withLock { isFound in
                defer { isFound = true }
                return !isFound
            }
            guard isFirst else { return }
            guard environment.context.isFleetHeld.withLock({ $0 }) else { return submit(event, as: step) }
            // During a hold, a schedule only answers commands. Its next execution finds the other events.
            if state.withLock({ $0.scheduler.inbox.hasNext(in: box.text) }) {
                return submit(RunEvent.message, as: step)
            }
            state.withLock { _ = $0.lifecycle.beginDrain() }
            _ = halt(.drained)
        }
        let look: @Sendable (Run) -> Void = { [self] run in
            if state.withLock({ $0.scheduler.inbox.hasNext(in: box.text) }) {
                find(.message)
            } else if child.flatMap({ run.relations?.children[$0]?.end }) != nil {
                find(.childEnd)
            }
        }
        let reply = try await schedule(record, .wait, watcher: PendingCall.Watcher(check: look)) { [self] in
            wait(record, until: deadline) { [self] in
                // An overdue deadline must not overtake what was stored before this execution.
                look(recorded)
                find(.time)
            }
            inspect(about: child, look)
        }
        switch reply {
        case .outcome(.value(let value)): return try decode(value, "\(step)")
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }

    /// Looks at the run as it stands on its owner; on the loop.
    /// - Parameter part: the child or the ask that `body` looks at, beside attributes: a worker is sent no more.
    package func inspect(about part: StepKey?, _ body: @escaping @Sendable (Run) -> Void) {
        if let remoteOwner { return remoteOwner.inspect(about: part, body) }
        let key = key
        environment.client.inspect { machine in
            if let run = (machine as? WorkflowStateMachine)?.state.runs.resident(key) { body(run.value) }
        }
    }

    /// Asks a child to end.
    package func closeChild(_ id: String, by policy: ParentClosePolicy = .cancel) async throws {
        let step = count("$close/\(id)", counter: .steps)
        let message = OutboxMessage(workflowID: id, content: .closeChild(policy), step: step, createdAt: 0)
        _ = try await outcome(of: message, step)
    }
}
