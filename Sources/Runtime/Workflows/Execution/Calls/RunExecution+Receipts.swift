import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A replay delivers the waiting messages before it checks its new calls. So code that has left records unclaimed holds
// its receipts back until something depends on them. If it pauses first, the messages stay for the code after a rollback.

struct NewReceipt {
    var ask: StepKey
    var message: UInt64
    /// Whether the time of its taking gets a marker.
    var isMarked: Bool
}

extension RunExecution {
    /// Only the next execution of the run waits for the record.
    func recordReceipt(_ receipt: MessageReceipt, for ask: StepKey, isEarly: Bool) {
        guard case .message(let number, _, _, _) = receipt, !isDryRun, recorded.messages?.receipt(of: ask) == nil
        else { return }
        let new = NewReceipt(
            ask: ask, message: number, isMarked: isStrict && !isEarly && recorded.messages?.asks[ask] == nil)
        let isHeld = state.withLock { state in
            guard recorded.messages != nil, !state.hasReplayed, state.unclaimed.hasUnclaimed(after: .min) else {
                state.receipts.open()
                return false
            }
            state.heldReceipts.append(new)
            return true
        }
        if !isHeld { submit(receipt: new) }
    }

    /// - Parameter hasReplayed: the function runs a step or is idle, so later receipts are not held.
    func releaseReceipts(hasReplayed: Bool = false) {
        guard recorded.messages != nil else { return }
        let held = state.withLock { state -> [NewReceipt] in
            guard state.lifecycle.mismatch == nil else { return [] }
            if hasReplayed { state.hasReplayed = true }
            for _ in 0..<state.heldReceipts.count { state.receipts.open() }
            return exchange(&state.heldReceipts, with: [])
        }
        for receipt in held { submit(receipt: receipt) }
    }

    private func submit(receipt: NewReceipt) {
        if receipt.isMarked { record(ReplayMarker(.received, RecordKey(.step, receipt.ask))) }
        let isKnownToAll = environment.context.featureLevel.agreed >= FeatureLevel.release2
        submit(
            .message(.take(address, ask: receipt.ask, number: isKnownToAll ? receipt.message : nil)),
            refused: { [self] _ in didRecordReceipt() }, done: { [self] _ in didRecordReceipt() })
    }

    private func didRecordReceipt() {
        for waiter in state.withLock({ $0.receipts.close() }) { waiter.fulfill(()) }
    }

    /// Waits until the receipts of all delivered messages are recorded.
    func receiptsAreRecorded() async throws {
        releaseReceipts()
        let waiter = Promise<Void>()
        if state.withLock({ $0.receipts.add(waiter) }) { try await waiter.wait() }
    }
}
