import FlotillaActors
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

// A validator runs twice. A query asks it before the update is sent, so that a refusal leaves no record. It runs again
// at the receipt, because the state may have changed. A replay follows the record, so a deploy may change a validator.

/// Returns the reason to refuse an update, or nil. The update's headers are in the current `BranchScope`.
package typealias UpdateValidator = @Sendable (_ input: [UInt8]) async throws -> WorkflowFailure?

/// The input of the query that asks a validator. The answer is a `WorkflowFailure`, or null.
package struct ValidationQuery: Codable, Sendable {
    @Base64 private(set) var input: [UInt8]
    let headers: RunHeaders?

    package init(input: [UInt8], headers: RunHeaders?) {
        self.input = input
        self.headers = headers
    }

    package static func name(of update: String) -> String { "$validate/" + update }
}

extension ReplayMarker {
    init(validatorOf update: String) { self.init(.validated, RecordKey(.step, StepKey(update, 0))) }
}

extension RunExecution {
    /// Lets senders ask a validator before they send.
    func offer(_ validator: @escaping UpdateValidator, for update: String) {
        let inherited = BranchScope.current.headers
        setQuery(ValidationQuery.name(of: update)) { bytes in
            let query = try JSONCoding.decode(ValidationQuery.self, from: bytes)
            let headers = inherited.merging(try query.headers?.texts() ?? [:]) { $1 }
            return try JSONCoding.encode(
                try await BranchScope.with({ $0.headers = headers }, { try await validator(query.input) }))
        }
        if followsRelease4 { recordOnce(ReplayMarker(validatorOf: update)) }
    }

    /// Validates an update that no execution has received yet.
    func refusal(of receipt: MessageReceipt, in box: Mailbox, by validator: UpdateValidator?) async throws
        -> WorkflowFailure?
    {
        guard let validator, case .message(let number, .value(let input), _, let own) = try readable(receipt) else {
            return nil
        }
        let known = recorded.messages?.messages[StepKey(box.text.text, number)]
        guard known?.takenAt == nil, known?.reply == nil else { return nil }
        let headers = try texts(of: own)
        return try await BranchScope.with({ $0.headers.merge(headers) { $1 } }, { try await validator(input) })
    }
}
