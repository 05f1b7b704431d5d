import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension HostedExecution {
    /// Waits for one message, and has the host run its handler as a scope.
    func handle(_ call: Frame) async throws {
        do {
            guard let message = try await nextMessage(for: call) else { return }
            try await execution.handle(message) {
                let enter = Frame(
                    kind: .enter, call: call.call, scope: call.call, name: message.sender, options: headerOptions,
                    payload: message.value.bytes)
                let exit = try await serve(scope: call.call, of: call.call, announcedBy: enter)
                return try encodeMessage(
                    exit.payload.isEmpty ? JSONText.null : try exit.value, "the answer to '\(call.name)'")
            }
        } catch let error
            where
            !(error is CancellationError || execution.isCancelled && (error as? WorkflowError)?.code == .cancelled)
        {
            // No code of the user's waits for this call, so the error would be lost.
            state.withLock { $0.handlerFailure = $0.handlerFailure ?? error }
            cancel(scope: CallTree.root)
        }
    }

    private var headerOptions: [UInt8] { headers.map { JSONValue.object(["headers": $0]).canonicalBytes } ?? [] }

    private func nextMessage(for call: Frame) async throws -> HandledMessage<JSONText>? {
        let options = try call.options("update", "type", "validates")
        try execution.checkName(call.name)
        let box = Mailbox(try options.flag("update") == true ? .update : .signal, call.name)
        var wait = HandlerWait()
        if box.kind == .update, try options.flag("validates") == true {
            wait = HandlerWait(
                validator: { [self] input in
                    let check = Frame(
                        kind: .check, flags: .validate, call: call.call, name: call.name, options: headerOptions,
                        payload: input)
                    return Self.refusal(try await ask(check))
                },
                earlyValidator: { [self] input in
                    Self.refusal(try await query(call.name, input, flags: .validate, options: headerOptions))
                })
        }
        return try await checking(call, options) { try await execution.nextMessage(in: box, as: JSONText.self, wait) }
    }

    private static func refusal(_ verdict: [UInt8]) -> WorkflowFailure? {
        verdict.isEmpty || verdict == JSONText.null.bytes ? nil : WorkflowFailure(ofValidator: ErrorJSON.error(verdict))
    }
}
